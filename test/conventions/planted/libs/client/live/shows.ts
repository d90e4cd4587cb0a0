export const shows = true;

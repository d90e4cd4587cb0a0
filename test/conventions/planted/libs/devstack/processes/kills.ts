export const kills = 1;

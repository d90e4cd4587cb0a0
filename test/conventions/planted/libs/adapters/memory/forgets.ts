export const forgets = true;

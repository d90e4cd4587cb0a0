// @ts-nocheck
export const shards = 16;

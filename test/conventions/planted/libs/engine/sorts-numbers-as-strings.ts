export const sorted = (shards: number[]): number[] => shards.sort();

export const nameOf = (region) => region.nmae;

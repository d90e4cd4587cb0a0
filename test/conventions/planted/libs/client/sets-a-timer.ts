export const timer = setTimeout(() => undefined, 1);
export const signal = AbortSignal.timeout(1);

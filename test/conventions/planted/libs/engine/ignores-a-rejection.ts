export const ignored = Promise.resolve().catch(() => {});

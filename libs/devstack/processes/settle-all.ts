/** Like `Promise.all`, but it also waits for the others if one rejects. So a clean-up after the error finds all that has started. */
export async function settleAll<T>(promises: readonly Promise<T>[]): Promise<T[]> {
  await Promise.allSettled(promises);
  return Promise.all(promises);
}

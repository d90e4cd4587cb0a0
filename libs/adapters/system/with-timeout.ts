/** The operation did not finish in time. It may still have an effect. */
class TimeoutError extends Error {
  override readonly name = 'TimeoutError';
}

/**
 * Returns the result of `work`. The work is not cancelled when the time is over; its result is then ignored.
 *
 * @throws TimeoutError when `work` has not settled after `millis`
 */
export async function withTimeout<T>(millis: number, operation: string, work: Promise<T>): Promise<T> {
  let timer: NodeJS.Timeout | undefined;
  const timeout = new Promise<never>((_, reject) => {
    timer = setTimeout(() => reject(new TimeoutError(`${operation} took longer than ${millis} ms`)), millis);
  });
  try {
    return await Promise.race([work, timeout]);
  } finally {
    clearTimeout(timer);
    work.catch(() => undefined);
  }
}

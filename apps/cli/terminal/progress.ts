import type { Output } from './output.js';

const progressMillis = 2_000;

/** Writes a line of progress to standard error every two seconds, until the work ends. */
export async function withProgress<Result>(
  output: Output,
  describe: () => string,
  work: () => Promise<Result>,
): Promise<Result> {
  const timer = setInterval(() => output.warn(describe()), progressMillis);
  try {
    return await work();
  } finally {
    clearInterval(timer);
  }
}

import { setTimeout as pause } from 'node:timers/promises';

export interface UntilOptions {
  /** Default: no limit but the timeout of the test. */
  readonly millisMax?: number;
  /** Default: 20. */
  readonly pollMillis?: number;
  /** Text for the error after `millisMax`. */
  readonly diagnosis?: () => Promise<string>;
}

/** Polls until the condition holds. */
export async function until(
  condition: () => boolean | Promise<boolean>,
  { millisMax = Infinity, pollMillis = 20, diagnosis }: UntilOptions = {},
): Promise<void> {
  const deadline = performance.now() + millisMax;
  while (!(await condition())) {
    if (performance.now() > deadline)
      throw new Error(`the condition was still false after ${millisMax} ms\n${(await diagnosis?.()) ?? ''}`);
    await pause(pollMillis);
  }
}

import type { Output } from './output.js';

const progressMillis = 2_000;
/** The time left follows from the rate during this time, because the rate of long work changes. */
const rateWindowMillis = 60_000;

/** Work that can be counted. `done` and `total` have the same unit. A lower `done` begins a new phase. */
export interface Progress {
  readonly text: string;
  readonly done: number;
  readonly total: number | undefined;
}

interface Sample {
  readonly millis: number;
  readonly done: number;
}

/**
 * Writes a line of progress to standard error every two seconds, until the work ends. If the total is known,
 * the line ends like `; 40%, about 3 min left`.
 *
 * A drain, an export, a publish and an undo pass no total, so they show no remaining time.
 */
export async function withProgress<Result>(
  output: Pick<Output, 'warn'>,
  describe: () => string | Progress,
  work: () => Promise<Result>,
): Promise<Result> {
  let samples: readonly Sample[] = [];
  const timer = setInterval(() => {
    const progress = describe();
    if (typeof progress === 'string') return output.warn(progress);
    const { text, done, total } = progress;
    const now = { millis: performance.now(), done };
    const ofPhase = done < (samples.at(-1)?.done ?? 0) ? [] : samples;
    samples = [...ofPhase.filter(({ millis }) => now.millis - millis <= rateWindowMillis), now];
    // A total can be an estimate, which says nothing once the work has passed it.
    const isKnown = total !== undefined && done < total;
    output.warn(isKnown ? `${text}; ${describeRest(samples[0] ?? now, now, total)}` : text);
  }, progressMillis);
  try {
    return await work();
  } finally {
    clearInterval(timer);
  }
}

function describeRest(first: Sample, now: Sample, total: number): string {
  const percent = `${Math.floor((100 * now.done) / total)}%`;
  if (now.done === first.done) return percent;
  const millis = ((total - now.done) * (now.millis - first.millis)) / (now.done - first.done);
  return `${percent}, about ${describeSeconds(millis / 1_000)} left`;
}

function describeSeconds(seconds: number): string {
  if (seconds < 120) return `${Math.ceil(seconds)} s`;
  if (seconds < 2 * 3_600) return `${Math.round(seconds / 60)} min`;
  if (seconds < 2 * 86_400) return `${Math.round(seconds / 3_600)} h`;
  return `${Math.round(seconds / 86_400)} days`;
}

/** Percentiles of durations, in milliseconds. */
export interface Percentiles {
  readonly count: number;
  readonly p50: number;
  readonly p99: number;
  readonly max: number;
}

/** The p99 of a shorter load depends on whether it happens to meet a full garbage collection. */
export const p99SamplesMin = 10_000;
export const p99SecondsMin = 60;

/** The distribution of a figure over the rounds of a run. */
export interface Spread {
  readonly median: number;
  readonly low: number;
  readonly high: number;
  readonly all: readonly number[];
}

/** Quantile by nearest rank; 0 without values. @param sorted ascending */
function quantile(sorted: ArrayLike<number>, share: number): number {
  const rank = Math.max(1, Math.ceil(share * sorted.length));
  return sorted[Math.min(rank, sorted.length) - 1] ?? 0;
}

export function percentilesOf(millis: Iterable<number>): Percentiles {
  const sorted = Float64Array.from(millis).sort();
  return {
    count: sorted.length,
    p50: quantile(sorted, 0.5),
    p99: quantile(sorted, 0.99),
    max: quantile(sorted, 1),
  };
}

export function medianOf(values: readonly number[]): number {
  const sorted = [...values].sort((a, b) => a - b);
  const middle = sorted.length >> 1;
  const upper = sorted[middle] ?? 0;
  return sorted.length % 2 === 1 ? upper : ((sorted[middle - 1] ?? 0) + upper) / 2;
}

export function spreadOf(values: readonly number[]): Spread {
  return { median: medianOf(values), low: Math.min(...values), high: Math.max(...values), all: values };
}

/** Ratios within each round, so that a disturbance of the machine affects both sides. */
export function pairedRatios(numerators: readonly number[], denominators: readonly number[]): Spread {
  return spreadOf(numerators.map((value, round) => value / (denominators[round] ?? NaN)));
}

/** `1.02x (0.95-1.16)`: median, lowest and highest. */
export function ratioText({ median, low, high }: Spread): string {
  return `${median.toFixed(2)}x (${low.toFixed(2)}-${high.toFixed(2)})`;
}

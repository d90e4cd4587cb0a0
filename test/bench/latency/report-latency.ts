import { atMost, type Rate, type TableRow, type Target } from '../benchmark.js';
import { errorCount } from '../load/generator.js';
import { lateGenerators } from '../load/lateness.js';
import type { LinePlot } from '../line-plot.js';
import {
  medianOf,
  p99SamplesMin,
  p99SecondsMin,
  ratioText,
  spreadOf,
  type Percentiles,
  type Spread,
} from '../statistics.js';
import type { MeasuredWindow } from './measure-window.js';
import { systems } from './systems.js';
import { totalSeconds } from './warm-up.js';

export interface Measurement extends MeasuredWindow {
  readonly system: string;
  readonly round: number;
  /** `highest` is the highest rate of writes. */
  readonly rate: Rate | 'highest reads';
}

const lagTargets = { timesFloor: 2, lowRate: 80, lowRateMillis: 50 };

type Durations = (measurement: Measurement) => Percentiles | undefined;
const writeOf: Durations = ({ latencyMillis }) => latencyMillis;
const lagOf: Durations = ({ replication }) => replication?.lagMillis;

const highestRates = { highest: 'highest rate of writes', 'highest reads': 'highest rate of reads' } as const;

function labelOf({ rate, system, round }: Measurement): string {
  return `${typeof rate === 'number' ? `${rate}/s` : highestRates[rate]}, ${system}, round ${round}`;
}

export function rowOf(measurement: Measurement): TableRow {
  const { rate, count, latencyMillis, lateMillis, replication, cpuMicros, fullCollections } = measurement;
  const known = (value: number, digits = 0): string => (Number.isFinite(value) ? value.toFixed(digits) : '-');
  const durations = ({ p50, p99, max }: Percentiles): string =>
    [p50, p99, max].map((millis) => known(millis, 1)).join('/');
  const seconds = totalSeconds(measurement);
  return {
    contender: labelOf(measurement),
    cells: {
      // A closed loop sends nothing during a stall, so its tail would look too short.
      ...(typeof rate !== 'number'
        ? { 'per s': known(count / seconds), 'p50 ms': known(latencyMillis.p50, 1) }
        : {
            'write ms': durations(latencyMillis),
            ...(replication && { 'lag ms': durations(replication.lagMillis) }),
            'late ms': durations(lateMillis),
          }),
      seconds: known(seconds),
      calls: known(count),
      arrived: known(replication?.lagMillis.count ?? NaN),
      failed: known(errorCount(measurement)),
      'CPU ms': known(Object.values(cpuMicros).reduce((sum, micros) => sum + micros) / count / 1000, 2),
      'full GCs': Object.values(fullCollections)
        .map((collections) => known(collections))
        .join('/'),
      'steal %': known(measurement.stealShare * 100),
    },
  };
}

/** Reasons why a p99 must not be published. */
export function flawsOf(all: readonly Measurement[]): readonly string[] {
  const paced = all.filter(({ rate }) => typeof rate === 'number');
  const short = paced.filter(
    ({ seconds, count, replication }) =>
      seconds < p99SecondsMin || Math.min(count, replication?.lagMillis.count ?? count) < p99SamplesMin,
  );
  return [
    ...(short.length === 0
      ? []
      : [
          `${short.length} rows have less than the ${p99SecondsMin} s or ${p99SamplesMin} samples that a p99 needs`,
        ]),
    ...lateGenerators(Object.fromEntries(paced.map((measurement) => [labelOf(measurement), [measurement]]))),
  ];
}

export function lagTargetsOf(all: readonly Measurement[]): readonly Target[] {
  const { timesFloor, lowRate, lowRateMillis } = lagTargets;
  const toFloor = fixedRatesOf(all).flatMap((rate) => {
    const ratio = ratioOf(all, systems.floor.name, rate, (measurement) => lagOf(measurement)?.p99);
    return ratio === undefined ? [] : [atMost(`lag p99 at ${rate}/s / the floor's`, ratio, timesFloor)];
  });
  const low = pointsOf(all, systems.atoll.name, lagOf).filter(({ perSecond }) => perSecond === lowRate);
  return [
    ...toFloor,
    ...low.map(({ p99 }) => ({
      what: `lag p99 at ${lowRate}/s`,
      target: `< ${lowRateMillis} ms`,
      measured: `${p99.toFixed(1)} ms`,
      reached: p99 < lowRateMillis,
    })),
  ];
}

/** One line for each other system and rate. */
export function comparisonsOf(all: readonly Measurement[]): readonly string[] {
  const others = new Set(all.map(({ system }) => system).filter((name) => name !== systems.atoll.name));
  const compare = (other: string, rate: number): readonly string[] => {
    const ratios = Object.entries({ write: writeOf, lag: lagOf }).flatMap(([name, durationsOf]) =>
      (['p50', 'p99'] as const).flatMap((percentile) => {
        const ratio = ratioOf(all, other, rate, (measurement) => durationsOf(measurement)?.[percentile]);
        return ratio === undefined ? [] : [`${name} ${percentile} ${ratioText(ratio)}`];
      }),
    );
    return ratios.length === 0 ? [] : [`Atoll / ${other} at ${rate}/s: ${ratios.join(', ')}`];
  };
  const compareHighest = (other: string, rate: keyof typeof highestRates): readonly string[] => {
    const ratio = ratioOf(all, other, rate, (measurement) => measurement.count / totalSeconds(measurement));
    return ratio === undefined ? [] : [`Atoll / ${other}, ${highestRates[rate]}: ${ratioText(ratio)}`];
  };
  return [...others].flatMap((other) => [
    ...fixedRatesOf(all).flatMap((rate) => compare(other, rate)),
    ...compareHighest(other, 'highest'),
    ...compareHighest(other, 'highest reads'),
  ]);
}

export function plotOf(all: readonly Measurement[]): LinePlot {
  const { atoll, floor, cassandra, logical } = systems;
  const panel = (title: string, durationsOf: Durations, shown: readonly { readonly name: string }[]) => ({
    title,
    series: shown
      .map(({ name }) => ({ label: name, points: pointsOf(all, name, durationsOf) }))
      .filter(({ points }) => points.length > 0),
  });
  return {
    panels: [
      // Logical replication has the writer of the floor.
      panel('Latency of a write', writeOf, [atoll, floor, cassandra]),
      panel('Replication lag', lagOf, [atoll, floor, logical]),
    ],
  };
}

function fixedRatesOf(all: readonly Measurement[]): readonly number[] {
  return [...new Set(all.map(({ rate }) => rate))]
    .filter((rate) => typeof rate === 'number')
    .sort((a, b) => a - b);
}

function roundsOf(
  all: readonly Measurement[],
  system: string,
  rate: Measurement['rate'],
): readonly Measurement[] {
  return all.filter((measurement) => measurement.system === system && measurement.rate === rate);
}

/** The medians of the rounds, at each rate. */
function pointsOf(all: readonly Measurement[], system: string, durationsOf: Durations) {
  return fixedRatesOf(all).flatMap((perSecond) => {
    const rounds = roundsOf(all, system, perSecond)
      .flatMap((measurement) => durationsOf(measurement) ?? [])
      .filter(({ count }) => count > 0);
    const median = (of: keyof Percentiles): number => medianOf(rounds.map((round) => round[of]));
    return rounds.length === 0 ? [] : [{ perSecond, p50: median('p50'), p99: median('p99') }];
  });
}

/** Atoll's figure divided by that of another system in the same round; `undefined` if no round has both. */
function ratioOf(
  all: readonly Measurement[],
  other: string,
  rate: Measurement['rate'],
  figureOf: (measurement: Measurement) => number | undefined,
): Spread | undefined {
  const ratios = roundsOf(all, systems.atoll.name, rate)
    .flatMap((own) =>
      roundsOf(all, other, rate)
        .filter(({ round }) => round === own.round)
        .map((theirs) => (figureOf(own) ?? NaN) / (figureOf(theirs) ?? NaN)),
    )
    .filter(Number.isFinite);
  return ratios.length === 0 ? undefined : spreadOf(ratios);
}

import type { LostWrite } from '../data-loss.js';
import { count } from './html.js';
import type { WriteAtRisk } from '../lost-writes.js';
import type { Measured, RegionTimeline } from '../measure.js';

/** The largest value that passes: for all requests, or by the names of operations. */
type AtMost = number | Readonly<Record<string, number>>;

/**
 * The numbers that a drill can expect. Each is the largest value that passes. A limit that the load has not
 * tested fails.
 */
export interface Expectations {
  /**
   * The RPO: the age of the oldest lost write when its region was lost. A limit of 0 also allows no lost
   * write. A region counts as lost at its last acknowledged write or health response.
   */
  readonly rpoMillis?: AtMost;
  /** The RPO in writes: acknowledged writes that a region does not have at the end. */
  readonly lostWrites?: AtMost;
  /**
   * The RTO: the longest time in which the clients of one region sent requests without success, or a single
   * request waited.
   */
  readonly rtoMillis?: AtMost;
  /** Requests that failed for the client, after all its attempts in all regions. */
  readonly failedRequests?: AtMost;
  /** 99th percentile of the latency of successful requests. */
  readonly p99Millis?: AtMost;
  /** Reads that were missing a write which had been acknowledged before they were sent. */
  readonly staleReads?: AtMost;
  /**
   * Responses that do not fit one order of all requests for their entity. Expect 0 of strong writes and
   * strong reads.
   */
  readonly nonLinearizable?: AtMost;
  /**
   * Entities and conflicts that are not equal in all regions at the end, and the findings of
   * `atoll verify --deep`. It reads all data, so no other client may write.
   */
  readonly differences?: number;
  /** Streams in which a region has found two different events under one number. */
  readonly forks?: number;
  /** Open and past conflicts with a side that was written during the drill. */
  readonly conflicts?: number;
  /** Time from the last request until every region has everything. */
  readonly convergedMillis?: number;
}

/** The comparison of one measured value with its limit in `expect`. */
export interface Check {
  readonly name: keyof Expectations;
  /** The operation that it applies to; without it, all. */
  readonly operation?: string;
  readonly expectedAtMost: number;
  /** `null` if the drill ended before it was measured, or if the load has not tested it. */
  readonly measured: number | null;
  /** Why the load has not tested it. */
  readonly untested?: string;
  readonly passed: boolean;
  /** The steps in which a failed number was higher than expected. */
  readonly exceededIn?: readonly string[];
}

/** The measurements of all requests in one period, and those of each operation. */
export interface PeriodReport extends Measured {
  readonly operations: Readonly<Record<string, Measured>>;
}

/** The measurements from the start of one step of a drill to the start of the next. */
export interface StepReport extends PeriodReport {
  readonly name: string;
  /** Its shell command, unexpanded and without secrets, or its calls such as `atoll.cut('eu')`. */
  readonly commands: readonly string[];
  /** Whether the plan allows that no region and no client notices this fault. */
  readonly mayGoUnnoticed: boolean;
  /** The time from the start of the measurement to the start of the step. */
  readonly atMillis: number;
  /** How long the function of the step took. */
  readonly tookMillis: number;
  /**
   * The first new symptom that a region or a client noticed, with the time since the start of the step.
   * `null` if there was none.
   */
  readonly detected: { readonly afterMillis: number; readonly problem: string } | null;
  /** Acknowledged writes that only one region had at the end of the step. */
  readonly writesAtRisk: readonly WriteAtRisk[];
}

/** The result of a drill, as it is written to its JSON file. */
export interface DrillReport {
  readonly name: string;
  /** `ATOLL_DEPLOYMENT` of the regions. */
  readonly deployment: string;
  /** The versions of Atoll that the processes ran before the first step. */
  readonly versions: readonly string[];
  /** The end of the warm-up, in ISO 8601. */
  readonly startedAt: string;
  /** The time from `startedAt` to the end of the load. */
  readonly tookMillis: number;
  /**
   * The age of the oldest lost write when its region was lost, and the number of lost writes. `null` without
   * `end`, or without an acknowledged write.
   */
  readonly rpo: { readonly millis: number; readonly writes: number } | null;
  /**
   * The longest pause of the clients of any region. `null` without `end`, or if the load ended during a
   * pause.
   */
  readonly rto: { readonly millis: number } | null;
  readonly passed: boolean;
  /** Why the drill failed, a sentence each. */
  readonly failures: readonly string[];
  readonly checks: readonly Check[];
  /** All requests after the warm-up. */
  readonly total: Measured;
  readonly operations: Readonly<Record<string, Measured>>;
  /** The requests before `startedAt`. Their writes must not be lost either. */
  readonly warmUp: Measured;
  /** From `startedAt` to the first step, without a fault. */
  readonly beforeSteps: PeriodReport;
  readonly steps: readonly StepReport[];
  /** Number of failed requests by message. */
  readonly errors: Readonly<Record<string, number>>;
  /** The findings after the last step; `null` if the regions did not converge. */
  readonly end: {
    readonly convergedMillis: number;
    readonly conflicts: number;
    readonly lostWrites: readonly LostWrite[];
    /** Names of entities and conflicts. Only if the drill expects a number of them, like `forks`. */
    readonly differences?: readonly string[];
    readonly forks?: number;
  } | null;
  /** The timeline of each region, with one value per second. */
  readonly timeline: Readonly<Record<string, RegionTimeline>>;
}

type Values = Readonly<Partial<Record<keyof Expectations, number | undefined>>>;

/** For each limit that the load has not tested, the reason. */
export type Untested = Readonly<Partial<Record<keyof Expectations, string>>>;

/** The results of all requests, or of one operation. */
export interface Results {
  readonly values: Values;
  readonly untested?: Untested;
}

/** How the numbers are called in reports. */
const numberNames = {
  rpoMillis: 'RPO',
  lostWrites: 'lost writes',
  rtoMillis: 'RTO',
  failedRequests: 'failed requests',
  p99Millis: '99% within',
  staleReads: 'stale reads',
  nonLinearizable: 'not linearizable',
  differences: 'differences between regions',
  forks: 'forks',
  conflicts: 'conflicts',
  convergedMillis: 'converged after',
} as const satisfies Readonly<Record<keyof Expectations, string>>;

/** These numbers belong to no single operation. */
const onlyForWholeDrill: ReadonlySet<string> = new Set([
  'differences',
  'forks',
  'conflicts',
  'convergedMillis',
]);

/**
 * Validates `expect` of a plan before the drill starts.
 *
 * @throws TypeError for a number or an operation that does not exist
 */
export function checkExpectations(expected: Expectations | undefined, operations: readonly string[]): void {
  if (expected === undefined)
    throw new TypeError('expect is missing: set it to the largest acceptable values');
  for (const [name, atMost] of Object.entries(expected) as [string, unknown][]) {
    requireOneOf('expect', name, Object.keys(numberNames));
    if (isLimit(atMost)) continue;
    if (onlyForWholeDrill.has(name) || typeof atMost !== 'object' || atMost === null)
      throw new TypeError(`expect.${name} must be a number`);
    for (const [operation, limit] of Object.entries(atMost)) {
      requireOneOf(`expect.${name}`, operation, operations);
      if (!isLimit(limit)) throw new TypeError(`expect.${name}.${operation} must be a number`);
    }
  }
}

const isLimit = (value: unknown): boolean => typeof value === 'number' && value >= 0;

function requireOneOf(where: string, name: string, known: readonly string[]): void {
  if (!known.includes(name))
    throw new TypeError(`${where}: "${name}" does not exist; use ${known.join(', ')}`);
}

/** Compares the measured values with the expected limits, and returns one check for each limit. */
export function compare(
  expected: Expectations,
  total: Results,
  operations: Readonly<Record<string, Results>> = {},
): readonly Check[] {
  return Object.entries(expected).flatMap(([key, atMost]: [string, AtMost]) => {
    const name = key as keyof Expectations;
    const check = (expectedAtMost: number, results: Results | undefined, operation?: string): Check => {
      const untested = results?.untested?.[name];
      const value = untested === undefined ? (results?.values[name] ?? null) : null;
      return {
        name,
        expectedAtMost,
        measured: value,
        ...(untested !== undefined && { untested }),
        passed: value !== null && value <= expectedAtMost,
        ...(operation !== undefined && { operation }),
      };
    };
    if (typeof atMost === 'number') return [check(atMost, total)];
    return Object.entries(atMost).map(([operation, limit]) => check(limit, operations[operation], operation));
  });
}

/** Describes a failed check, with its limit and its measured value. */
export function describeFailure(check: Check): string {
  const { name, expectedAtMost, measured, untested, exceededIn = [] } = check;
  const missing = untested === undefined ? 'not measured' : `not tested, because ${untested}`;
  const result = measured === null ? missing : `measured ${valueText(name, measured)}`;
  const steps = exceededIn.map((step) => `"${step}"`).join(' and ');
  const where = steps === '' ? '' : `, exceeded in ${steps}`;
  return `${labelOf(check)}: expected at most ${valueText(name, expectedAtMost)}, ${result}${where}`;
}

/** Returns the name of a check in a report. */
export function labelOf({ name, operation }: Pick<Check, 'name' | 'operation'>): string {
  return operation === undefined ? numberNames[name] : `${numberNames[name]}, ${operation}`;
}

/**
 * Formats a value with its unit. It does not round, because a value just above a limit must differ from the
 * limit.
 */
export function valueText(name: keyof Expectations, value: number): string {
  if (!name.endsWith('Millis')) return String(value);
  return value < 1000 ? `${value} ms` : `${value / 1000} s`;
}

/** Adds the steps in which a failed number was higher than expected. */
export function locate(check: Check, steps: readonly StepReport[]): Check {
  const { name, operation, expectedAtMost, passed } = check;
  if (passed) return check;
  const exceededIn = steps
    .filter((step) => {
      const measured = operation === undefined ? step : step.operations[operation];
      const values: Values = { ...measured, rtoMillis: measured?.longestPauseMillis };
      return (values[name] ?? 0) > expectedAtMost;
    })
    .map((step) => step.name);
  return exceededIn.length === 0 ? check : { ...check, exceededIn };
}

/** `5.21 s, 58 writes lost` */
export function describeRpo({ rpo }: DrillReport): string {
  return rpo === null
    ? 'not measured'
    : `${valueText('rpoMillis', rpo.millis)}, ${count(rpo.writes, 'write')} lost`;
}

/** `412 ms` */
export function describeRto({ rto }: DrillReport): string {
  return rto === null ? 'not measured' : valueText('rtoMillis', rto.millis);
}

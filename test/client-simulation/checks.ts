/** What must hold in a run. Each check yields its violations, and reads only what callers and regions saw. */
import { AtollError, NoResponse } from '@atoll/client';
import { covers, shardOf, vectorOf, type StoredWrite } from './model-regions.js';
import { crowdMillis, type Operation, type Scenario } from './scenario.js';

interface Moment {
  readonly millis: number;
  /** The total time of the caller's stalls until then. */
  readonly stalledMillis: number;
}

export interface CallRecord {
  /** The id of its entity, and its index in `calls`. */
  readonly id: string;
  readonly operation: Operation;
  readonly isAfterRecovery: boolean;
  /** The token of the session when a removal began. */
  readonly token: string | undefined;
  readonly start: Moment;
  attempts: number;
  /** When the first attempt left the queue. */
  sentMillis?: number;
  end?: Moment;
  region?: string;
  error?: Error;
}

export interface History {
  readonly scenario: Scenario;
  readonly calls: CallRecord[];
  readonly writes: ReadonlyMap<string, readonly StoredWrite[]>;
  /** The most tokens that one call has carried. */
  tokensMax: number;
  /** The code of the error that has ended each feed. */
  readonly feedEnds: string[];
  close?: Moment;
  /** What the client has done or kept after `close`. */
  readonly leftovers: string[];
}

/** The default of `timeoutMillis`. */
const deadlineMillis = 15_000;
/**
 * A call is retried for 15 s. Its last attempt can wait 15 s in the queue, and 10 s for a response. A session
 * may join its tokens first, or repeat the call without them.
 */
export const callMillisMax = 2 * (deadlineMillis + 15_000 + 10_000);
/** A local call with a new socket, and a wait for others that share its request. */
const localMillisMax = 50;
const tokensMax = 16;
/** The pauses between the rounds of attempts grow to a second, and a round tries each region. */
const attemptsMax = 100;
/**
 * While the oldest call has waited this long, no new call may enter the queue: `queueMillis` and a margin.
 */
const queueMillisMax = 1_500;

export function findViolations(history: History): readonly string[] {
  const checks = [
    blamesNoHealthyRegion,
    endsEachCall,
    reportsStoredWrites,
    removesWhatWasSeen,
    keepsBounds,
    shedsOverload,
    keepsThroughput,
    recovers,
    closes,
  ];
  return checks.flatMap((check) => {
    const [first, ...others] = check(history);
    if (first === undefined) return [];
    return [`${check.name}: ${first}${others.length > 0 ? ` (and ${others.length} more)` : ''}`];
  });
}

export function describeCall({ id, operation, start, end, region, error, attempts }: CallRecord): string {
  const outcome = error ? `failed with "${error.message}"` : `succeeded in ${region}`;
  const result = end ? `${outcome} at ${Math.round(end.millis)} ms` : 'never ended';
  return `${operation} ${id} from ${Math.round(start.millis)} ms ${result}, after ${attempts} attempts`;
}

/** The time between two moments in which the caller did not stall. */
function runningMillis(from: Moment, to: Moment): number {
  return to.millis - from.millis - (to.stalledMillis - from.stalledMillis);
}

function* blamesNoHealthyRegion({ scenario: { kind }, calls, close }: History): Generator<string> {
  if (kind !== 'calm' && kind !== 'partition') return;
  for (const call of calls) {
    const { operation, start, end = start, error, region } = call;
    if (kind === 'partition' && operation === 'acked write') continue;
    const isExcused =
      (close !== undefined && end.millis >= close.millis) ||
      (operation === 'cancelled write' && error?.message.endsWith('cancelled') === true) ||
      end.stalledMillis - start.stalledMillis >= deadlineMillis;
    if (error ? !isExcused : region !== 'us') yield describeCall(call);
    if (kind === 'partition' && runningMillis(start, end) > localMillisMax)
      yield `held up: ${describeCall(call)}`;
  }
}

function* endsEachCall({ calls }: History): Generator<string> {
  for (const call of calls) {
    const { start, end, error } = call;
    if (end === undefined || runningMillis(start, end) > callMillisMax) yield describeCall(call);
    // The models reject nothing for good.
    const isExpected = error instanceof AtollError && (error.retryable || error.code === 'client_closed');
    if (error && !isExpected) yield describeCall(call);
  }
}

function* reportsStoredWrites({ calls, writes }: History): Generator<string> {
  for (const call of calls) {
    const { id, operation, error, region } = call;
    const stored = writes.get(id) ?? [];
    if (new Set(stored.map(({ mutationId }) => mutationId)).size > 1)
      yield `several mutation ids: ${describeCall(call)}`;
    if (operation !== 'read' && region !== undefined && !stored.some((write) => write.region === region))
      yield `not stored: ${describeCall(call)}`;
    const deniesWrite =
      (error instanceof AtollError && (error.code === 'overloaded' || !error.retryable)) ||
      (error instanceof NoResponse && !error.wasSent);
    if (deniesWrite && stored[0]) yield `stored in ${stored[0].region}: ${describeCall(call)}`;
  }
}

function* removesWhatWasSeen({ calls, writes }: History): Generator<string> {
  for (const call of calls) {
    const { id, token, region } = call;
    const write = token === undefined ? undefined : writes.get(id)?.find((one) => one.region === region);
    if (write && !covers(write.seen, vectorOf(token), shardOf(id))) yield describeCall(call);
  }
}

function* keepsBounds(history: History): Generator<string> {
  if (history.tokensMax > tokensMax) yield `a call had ${history.tokensMax} tokens`;
  for (const call of history.calls) if (call.attempts > attemptsMax) yield describeCall(call);
}

function* shedsOverload({ scenario, calls }: History): Generator<string> {
  if (scenario.kind !== 'overload') return;
  const sent = calls.filter(({ sentMillis }) => sentMillis !== undefined);
  let oldest = 0;
  for (const call of sent) {
    while (sent[oldest] !== call && sent[oldest]!.sentMillis! <= call.start.millis) oldest += 1;
    const ageMillis = Math.round(call.start.millis - sent[oldest]!.start.millis);
    if (ageMillis > queueMillisMax) yield `the queue was ${ageMillis} ms old, and took ${describeCall(call)}`;
  }
  // The retry budget has 128 retries, and a success adds a tenth.
  const retries = sent.reduce((sum, { attempts }) => sum + attempts - 1, 0);
  if (retries > 128 + sent.length / 10) yield `${retries} retries of ${sent.length} calls`;
  for (const call of sent)
    if ((call.region ?? 'us') !== 'us') yield `busy is not dead: ${describeCall(call)}`;
}

function* keepsThroughput({ scenario: { kind, capacity }, calls }: History): Generator<string> {
  if (kind !== 'crowd') return;
  // The queues fill during the first second.
  const served = calls.filter(
    ({ region, end }) => region && end!.millis >= 1_000 && end!.millis < crowdMillis,
  );
  const share = served.length / ((capacity * (crowdMillis - 1_000)) / 1_000);
  if (share < 0.75) yield `the clients got ${share.toFixed(2)} of the capacity`;
  for (const call of calls)
    if (call.error ? (call.error as AtollError).code !== 'overloaded' : call.region !== 'us')
      yield `busy is not dead: ${describeCall(call)}`;
}

function* recovers({ calls }: History): Generator<string> {
  for (const call of calls) if (call.isAfterRecovery && call.region !== 'us') yield describeCall(call);
}

function* closes({ calls, close, feedEnds, leftovers }: History): Generator<string> {
  yield* leftovers;
  for (const end of feedEnds) if (end !== 'client_closed') yield `a feed is ${end}`;
  for (const call of calls) {
    const { start, end } = call;
    if (close && end && runningMillis(start.millis > close.millis ? start : close, end) > 1)
      yield describeCall(call);
  }
}

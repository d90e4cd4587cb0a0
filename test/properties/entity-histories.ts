import * as fc from 'fast-check';
import type { Actor, Dot } from '@atoll/core/clocks/dot.js';
import { advanceTo, hybridClockStart, tick, type HybridClock } from '@atoll/core/clocks/hybrid-timestamp.js';
import {
  covers,
  emptyVector,
  includes,
  intersection,
  withDot,
  type VersionVector,
} from '@atoll/core/clocks/version-vector.js';
import { boundMet, conflictsMetBy } from '@atoll/core/conflicts/conflicts.js';
import { isLaterUse } from '@atoll/core/crdt/attempts.js';
import { noClusterView, type ClusterView } from '@atoll/core/crdt/policy.js';
import { carriedByEvent, evolve } from '@atoll/core/entity/evolve.js';
import { decideChange, type FieldOperation } from '@atoll/core/entity/decide-change.js';
import { emptyEntity, type EntityState } from '@atoll/core/entity/entity-state.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import type { EntityRef, Event } from '@atoll/core/events/event.js';

/** Region us has two actors, so that tests notice when a region and its actor are confused. */
const actors: readonly Actor[] = ['us~1', 'eu~1', 'ap~1', 'us~2'];
const originRegions: readonly (string | undefined)[] = ['us', 'eu', 'ap', undefined];

export const sampleEntity: EntityRef = { type: 'law', id: '1' };

/** A new command. `origin` selects the origin region of its mutation id. */
export type NewCommand =
  | {
      readonly kind: 'change';
      readonly origin: number;
      readonly operations: readonly FieldOperation[];
      readonly observedLag: number | undefined;
      /** How long the change has waited in its client. It needs `observedLag`. */
      readonly ageMillis?: number;
    }
  | { readonly kind: 'delete'; readonly origin: number; readonly erases?: boolean };

/** Several regions execute new commands, each in an order of its own. They receive nothing meanwhile. */
export interface Reordering {
  readonly kind: 'reorder';
  readonly commands: readonly NewCommand[];
  /** `millis` pass in the region before it executes the command. */
  readonly executions: readonly {
    readonly region: number;
    readonly command: number;
    readonly millis: number;
  }[];
}

/** One step of a generated history. Each number selects a region, command or event, modulo their count. */
export type HistoryStep =
  /**
   * With `idOf`, the client takes the mutation id of an earlier command by mistake. 0 is the previous one.
   */
  | (NewCommand & { readonly region: number; readonly idOf?: number })
  | Reordering
  /**
   * With `operations`, the attempt has other changes than the first one, as when each region turns a whole
   * value into its own.
   */
  | {
      readonly kind: 'retry';
      readonly region: number;
      readonly command: number;
      readonly operations?: readonly FieldOperation[];
    }
  /**
   * After all regions have received everything, a client uses the idempotency key of an earlier command
   * again.
   */
  | { readonly kind: 'reuse'; readonly region: number; readonly command: number }
  | { readonly kind: 'receive'; readonly from: number; readonly to: number; readonly count: number }
  | { readonly kind: 'wait'; readonly region: number; readonly millis: number };

export interface StepWeights {
  readonly change: number;
  readonly delete: number;
  readonly retry: number;
  readonly receive: number;
  /** Default: 0. */
  readonly reuse?: number;
  /** Retries with other changes. Default: 0. */
  readonly differingRetry?: number;
}

/**
 * Generates two to five commands that two or three regions execute in different orders. Random retries rarely
 * do that.
 *
 * @param executed the least part of all commands in all regions that is executed; 1 if each region executes
 *   each command
 */
export function reorderings(
  command: fc.Arbitrary<NewCommand>,
  executed: number,
  eventsMax = Infinity,
): fc.Arbitrary<Reordering> {
  const shapes = [
    [2, 2],
    [2, 3],
    [2, 4],
    [2, 5],
    [3, 3],
    [3, 4],
  ] as const;
  const fitting = shapes.filter(([regions, commands]) => regions * commands <= eventsMax);
  return fc.oneof(
    ...fitting.map(([regions, commands]) => {
      const all = Array.from({ length: regions * commands }, (_, at) => ({
        region: at % regions,
        command: Math.floor(at / regions),
      }));
      return fc.record({
        kind: fc.constant('reorder' as const),
        commands: fc.array(command, { minLength: commands, maxLength: commands }),
        executions: fc
          .tuple(
            fc.shuffledSubarray(all, { minLength: Math.ceil(all.length * executed) }),
            fc.array(fc.nat(2), { minLength: all.length, maxLength: all.length }),
          )
          .map(([order, waits]) => order.map((one, at) => ({ ...one, millis: waits[at] ?? 0 }))),
      });
    }),
  );
}

/**
 * Generates steps from a generator of operations. With retries, every fifth history has a reordering in its
 * middle.
 */
export function historySteps(
  operation: fc.Arbitrary<FieldOperation>,
  weights: StepWeights,
  lengthMax = 22,
): fc.Arbitrary<readonly HistoryStep[]> {
  const index = fc.nat(11);
  const change = fc.record({
    kind: fc.constant('change' as const),
    region: index,
    origin: index,
    operations: fc.array(operation, { minLength: 1, maxLength: 3 }),
    observedLag: fc.option(fc.nat(3), { nil: undefined }),
  });
  const deletion = fc.record({ kind: fc.constant('delete' as const), region: index, origin: index });
  const retry = fc.record({ kind: fc.constant('retry' as const), region: index, command: index });
  const receive = fc.record({
    kind: fc.constant('receive' as const),
    from: index,
    to: index,
    count: fc.integer({ min: 1, max: 6 }),
  });
  const wait = fc.record({ kind: fc.constant('wait' as const), region: index, millis: fc.nat(3) });
  const step: fc.Arbitrary<HistoryStep> = fc.oneof(
    { arbitrary: change, weight: weights.change },
    { arbitrary: deletion, weight: weights.delete },
    { arbitrary: retry, weight: weights.retry },
    {
      arbitrary: fc.record({ kind: fc.constant('reuse' as const), region: index, command: index }),
      weight: weights.reuse ?? 0,
    },
    {
      arbitrary: fc.tuple(retry, change).map(([one, { operations }]) => ({ ...one, operations })),
      weight: weights.differingRetry ?? 0,
    },
    { arbitrary: receive, weight: weights.receive },
    { arbitrary: wait, weight: 1 },
  );
  const steps = fc.array(step, { minLength: 1, maxLength: lengthMax, size: 'max' });
  if (weights.retry === 0) return steps;
  const command = fc.oneof(
    { arbitrary: change, weight: weights.change },
    { arbitrary: deletion, weight: weights.delete },
  );
  // These histories have about as many events as the others, in which most steps create none.
  const few = fc.array(step, { maxLength: Math.floor(lengthMax / 8) });
  const reordered = fc
    .tuple(few, reorderings(command, 0.6, Math.max(6, lengthMax * 0.4)), few)
    .map(([before, reordering, after]) => [...before, reordering, ...after]);
  return fc.oneof({ arbitrary: steps, weight: 4 }, { arbitrary: reordered, weight: 1 });
}

interface Region {
  readonly actor: Actor;
  seq: number;
  clock: HybridClock;
  wallMillis: number;
  state: EntityState;
  /** The version vector after each event, oldest first. A client may have read any of them. */
  readonly read: VersionVector[];
  readonly log: Event[];
  /** The protocol version that it writes. From 2 on, its writes to an absent entity are creations. */
  readonly protocol: number;
  /** With itself. */
  readonly all: readonly Region[];
}

interface Command {
  readonly kind: 'update' | 'delete' | 'erase';
  readonly mutation: string;
  readonly digest: string;
  readonly operations: readonly FieldOperation[];
  readonly observedLag: number | undefined;
  readonly ageMillis: number | undefined;
}

/**
 * Runs the steps in regions that decide commands and apply events with the code of the service.
 *
 * @param switched the number of regions that write `protocol`. The others write version 1
 * @returns all events in the order of their creation, which is one of many causal orders. Rejected commands,
 *   and retries in a region that has an attempt already, create none.
 */
export function playHistory(
  type: EntityType,
  steps: readonly HistoryStep[],
  switched = 0,
  protocol = 2,
): readonly Event[] {
  const regions: Region[] = [];
  regions.push(...actors.map((actor, at) => newRegion(actor, at < switched ? protocol : 1, regions)));
  const commands: Command[] = [];
  const events: Event[] = [];
  for (const step of steps) {
    if (step.kind === 'wait') pick(regions, step.region).wallMillis += step.millis;
    else if (step.kind === 'receive')
      receive(type, pick(regions, step.from), pick(regions, step.to), step.count);
    else if (step.kind === 'reorder') events.push(...reorder(type, regions, step, commands));
    else {
      const region = pick(regions, step.region);
      const isRetry = step.kind === 'retry' || step.kind === 'reuse';
      const command = isRetry
        ? commands[step.command % Math.max(1, commands.length)]
        : newCommand(step, commands);
      const isReuse = step.kind === 'reuse' && command?.mutation.startsWith('key-') === true;
      if (isReuse) exchangeAll(type, regions);
      const own = step.kind === 'retry' && command?.kind === 'update' && step.operations;
      const event =
        command && createEvent(type, region, own ? { ...command, operations: own } : command, isReuse);
      if (event) events.push(event);
    }
  }
  return events;
}

function reorder(
  type: EntityType,
  regions: readonly Region[],
  step: Reordering,
  commands: Command[],
): readonly Event[] {
  const added = step.commands.map((command) => newCommand(command, commands));
  return step.executions.flatMap((execution) => {
    const region = pick(regions, execution.region);
    region.wallMillis += execution.millis;
    return createEvent(type, region, pick(added, execution.command), false) ?? [];
  });
}

function newRegion(actor: Actor, protocol: number, all: readonly Region[]): Region {
  const region = { actor, seq: 0, clock: hybridClockStart, wallMillis: 1, state: emptyEntity };
  return { ...region, read: [emptyVector], log: [], protocol, all };
}

/** Before protocol version 3, nothing is stable. */
function clusterOf({ all, state, protocol }: Region): ClusterView {
  const isStable = (dot: Dot): boolean =>
    protocol >= 3 &&
    all.every(
      (other) =>
        includes(other.state.seen, dot) &&
        other.log.every((event) => includes(state.seen, event.dot) || includes(event.context, dot)),
    );
  return { ...noClusterView, isStable };
}

function newCommand(step: NewCommand & { readonly idOf?: number }, commands: Command[]): Command {
  const earlier = step.idOf === undefined ? undefined : commands.at(-1 - step.idOf);
  const number = commands.length.toString(16).padStart(12, '0');
  const origin = originRegions[step.origin % originRegions.length];
  const command: Command = {
    kind: step.kind === 'change' ? 'update' : step.erases ? 'erase' : 'delete',
    digest: number,
    mutation:
      earlier?.mutation ?? `${origin === undefined ? 'key-' : `${origin}.`}01900000-0000-7000-8000-${number}`,
    operations: step.kind === 'delete' ? [] : step.operations,
    observedLag: step.kind === 'delete' ? undefined : step.observedLag,
    ageMillis: step.kind === 'delete' ? undefined : step.ageMillis,
  };
  commands.push(command);
  return command;
}

/** Afterwards all events are stable, so regions may have dropped the records of idempotency keys. */
function exchangeAll(type: EntityType, regions: readonly Region[]): void {
  for (const from of regions) for (const to of regions) receive(type, from, to, Infinity);
}

function createEvent(
  type: EntityType,
  region: Region,
  command: Command,
  isReuse: boolean,
): Event | undefined {
  if (!isReuse && region.log.some(({ mutation }) => mutation.id === command.mutation)) return undefined;
  const { state } = region;
  const context = state.seen;
  const lag = command.observedLag;
  const read = lag === undefined ? undefined : region.read[Math.max(0, region.read.length - 1 - lag)];
  const observed = read === undefined ? {} : { observed: intersection(read, context) };
  const clock = tick(region.clock, region.wallMillis);
  const dot: Dot = { actor: region.actor, seq: region.seq + 1 };
  const time = { ...clock, actor: region.actor };
  const stamp = { dot, time, context, ...observed };
  const { kind, operations } = command;
  // A region would reject most splices with an old version. Policies must merge such events anyway.
  const basis = JSON.stringify(operations).includes('"op":"splice"') ? { dot, time, context } : stamp;
  const delay =
    command.ageMillis === undefined
      ? undefined
      : { madeMillis: Math.max(0, time.wallMillis - command.ageMillis), mayConflict: true };
  const decided = decideChange(
    type,
    state,
    {
      kind,
      operations,
      hasObserved: read !== undefined,
      ifMatch: region.protocol > 1 && !state.exists ? 'absent' : 'observed' in basis ? undefined : [context],
      // A write that has seen a delete creates the entity again.
      conditions: { seen: context },
    },
    { ...basis, delay, cluster: clusterOf(region), mayWrite: (version) => version <= region.protocol },
  );
  if (decided.kind === 'rejected') return undefined;
  region.clock = clock;
  region.seq += 1;
  const written: Event = {
    shard: 0,
    prev: '',
    entity: sampleEntity,
    ...(kind === 'erase' ? { kind: 'delete', erasure: '' } : { kind }),
    schemaVersion: type.schemaVersion,
    changes: decided.changes,
    mutation: { id: command.mutation, digest: command.digest },
    ...stamp,
    ...carriedByEvent(type, state, kind, region.actor, clusterOf(region)),
    ...(!decided.hasEffect && { noop: true }),
  };
  const event = { ...written, ...boundMet(conflictsMetBy(type, state, written), Infinity) };
  apply(type, region, event);
  return event;
}

/** Sends the next missing events, in the order in which the sender received them. */
function receive(type: EntityType, from: Region, to: Region, count: number): void {
  const missing = from.log.filter((event) => !to.log.includes(event));
  for (const event of missing.slice(0, count)) {
    to.clock = advanceTo(to.clock, event.time, to.wallMillis);
    apply(type, to, event);
  }
}

function apply(type: EntityType, region: Region, event: Event): void {
  region.state = evolve(type, region.state, event, region.log);
  region.log.push(event);
  region.read.push(withDot(region.read.at(-1) ?? emptyVector, event.dot));
}

/** The dots of the other events of the same command. */
export function attemptsAmong(events: readonly Event[], event: Event): readonly Dot[] {
  return events
    .filter((other) => other !== event && other.mutation.id === event.mutation.id)
    .filter((other) => !isLaterUse(event, other.dot))
    .map(({ dot }) => dot);
}

/** The events in a random causal order, some of them twice. */
export function inRandomOrder(events: readonly Event[], seed: number): readonly Event[] {
  const random = randomBelow(seed);
  const left = [...events];
  const order: Event[] = [];
  let seen: VersionVector = emptyVector;
  while (left.length > 0) {
    const ready = left.filter(({ context }) => covers(seen, context));
    const next = ready[random(ready.length)] as Event;
    left.splice(left.indexOf(next), 1);
    order.push(next);
    seen = new Map(seen).set(next.dot.actor, next.dot.seq);
    const again = order[random(order.length * 4)];
    if (again !== undefined && includes(seen, again.dot)) order.push(again);
  }
  return order;
}

/** Small reproducible random numbers below a bound (mulberry32). */
export function randomBelow(seed: number): (below: number) => number {
  let state = seed >>> 0;
  return (below) => {
    state = (state + 0x6d2b79f5) >>> 0;
    let mixed = Math.imul(state ^ (state >>> 15), state | 1);
    mixed ^= mixed + Math.imul(mixed ^ (mixed >>> 7), mixed | 61);
    return ((mixed ^ (mixed >>> 14)) >>> 0) % Math.max(1, below);
  };
}

function pick<T>(from: readonly T[], index: number): T {
  return from[index % from.length] as T;
}

/** True if a command was retried. */
export function hasDuplicates(events: readonly Event[]): boolean {
  return events.some((event) => attemptsAmong(events, event).length > 0);
}

/** True if an idempotency key was used for a second command. */
export function hasReusedKeys(events: readonly Event[]): boolean {
  return events.some((event) =>
    events.some((other) => other.mutation.id === event.mutation.id && isLaterUse(event, other.dot)),
  );
}

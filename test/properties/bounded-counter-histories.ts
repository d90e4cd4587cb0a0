import fc from 'fast-check';
import { formatDot, regionOf, type Actor, type Dot } from '@atoll/core/clocks/dot.js';
import { advanceTo, hybridClockStart, tick, type HybridClock } from '@atoll/core/clocks/hybrid-timestamp.js';
import { includes } from '@atoll/core/clocks/version-vector.js';
import type { Escrow } from '@atoll/core/crdt/escrow/escrow.js';
import { nameInKey } from '@atoll/core/crdt/field-key.js';
import type { Operation } from '@atoll/core/crdt/policy.js';
import { applyEvent } from '@atoll/core/entity/apply-event.js';
import { decideChange } from '@atoll/core/entity/decide-change.js';
import { emptyEntity, type EntityState } from '@atoll/core/entity/entity-state.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import { rebuildFromLog } from '@atoll/core/entity/rebuild-from-log.js';
import type { Event } from '@atoll/core/events/event.js';
import { originOf } from '@atoll/core/events/mutation-id.js';
import { StabilityTracker, type StabilityReport } from '@atoll/core/sessions/stability.js';
import { attemptsAmong, sampleEntity } from './entity-histories.js';

/** The field of the bounded counter in generated histories. */
export const counterField = 'units';

/** The state of that field, whatever its bounds are. */
export function escrowIn({ fields }: EntityState): Escrow | undefined {
  return [...fields].find(([fieldKey]) => nameInKey(fieldKey) === counterField)?.[1] as Escrow | undefined;
}

const regionNames = ['us', 'eu', 'ap'] as const;
const originRegions: readonly (string | undefined)[] = ['us', 'eu', 'ap', undefined];

export type CounterStep =
  | {
      readonly kind: 'do';
      readonly region: number;
      readonly origin: number;
      readonly operations: readonly Operation[];
    }
  | { readonly kind: 'settle'; readonly region: number; readonly op: string; readonly reservation: number }
  | { readonly kind: 'delete'; readonly region: number }
  /** A region revokes the escrow of another, up to a stage: 1 propose, 2 and 3 vote, 4 withdraw, 5 revoke. */
  | {
      readonly kind: 'revoke';
      readonly region: number;
      readonly holder: number;
      readonly stage: number;
      readonly isHolderLost: boolean;
    }
  /** A region executes one step of any pending revocation. */
  | { readonly kind: 'respond'; readonly region: number; readonly op: string; readonly revocation: number }
  | { readonly kind: 'retry'; readonly region: number; readonly command: number }
  | { readonly kind: 'receive'; readonly from: number; readonly to: number; readonly count: number }
  | { readonly kind: 'report'; readonly from: number; readonly to: number }
  /** All regions but one exchange events and reports. Repeated, this makes events stable. */
  | { readonly kind: 'gossip'; readonly without: number; readonly count: number }
  | { readonly kind: 'wait'; readonly region: number; readonly millis: number }
  /** A region loses its database, and continues with another database. It has again what the other regions store. */
  | { readonly kind: 'replace'; readonly region: number };

const amount = fc.integer({ min: 1, max: 6 });
const actorName = fc.constantFrom(...regionNames.map((region) => `${region}~1`));

const anyOperation: fc.Arbitrary<Operation> = fc.oneof(
  { weight: 4, arbitrary: fc.record({ op: fc.constant('increment'), by: amount }) },
  { weight: 5, arbitrary: fc.record({ op: fc.constant('spend'), by: amount }) },
  {
    weight: 3,
    arbitrary: fc.record({ op: fc.constant('transfer'), to: fc.constantFrom(...regionNames), by: amount }),
  },
  {
    weight: 1,
    arbitrary: fc.record({
      op: fc.constant('transfer'),
      to: fc.constantFrom(...regionNames),
      by: amount,
      of: fc.constant('increment'),
    }),
  },
  {
    weight: 2,
    arbitrary: fc.record({
      op: fc.constant('grant'),
      to: actorName,
      of: fc.constantFrom('spend', 'increment'),
      need: amount,
      want: fc.integer({ min: 6, max: 9 }),
    }),
  },
  { weight: 2, arbitrary: fc.record({ op: fc.constant('reserve'), by: amount, forMillis: amount }) },
  { weight: 2, arbitrary: fc.record({ op: fc.constant('claim') }) },
);

const inOwnRegion = (region: number, op: string): CounterStep => ({
  kind: 'do',
  region,
  origin: region,
  operations: [{ op, by: 4 }],
});

/** Regions us and ap have 4 units each. Then ap sells its units, and no other region receives that. */
export const saleInAp: readonly CounterStep[] = [
  { kind: 'do', region: 0, origin: 0, operations: [{ op: 'claim' }] },
  inOwnRegion(0, 'increment'),
  inOwnRegion(2, 'increment'),
  { kind: 'gossip', without: 3, count: 30 },
  inOwnRegion(2, 'spend'),
];
const retryInUs: CounterStep = { kind: 'retry', region: 0, command: 3 };
const revocationOfAp: CounterStep = { kind: 'revoke', region: 0, holder: 2, stage: 5, isHolderLost: true };

/**
 * The client retries the sale of ap in us, before or after us revokes the escrow of ap.
 * Random steps lead here once in 20,000 histories.
 */
export const retriedSales = {
  before: [...saleInAp, retryInUs, revocationOfAp],
  after: [...saleInAp, revocationOfAp, retryInUs],
} satisfies Readonly<Record<string, readonly CounterStep[]>>;

/** Random steps. Every tenth history begins with one of `retriedSales`. */
export function counterSteps(lengthMax = 40): fc.Arbitrary<readonly CounterStep[]> {
  const start = fc.oneof<fc.WeightedArbitrary<readonly CounterStep[]>[]>(
    { weight: 9, arbitrary: fc.constant([]) },
    { weight: 1, arbitrary: fc.constantFrom(...Object.values(retriedSales)) },
  );
  return fc.tuple(start, randomSteps(lengthMax)).map((parts) => parts.flat());
}

function randomSteps(lengthMax: number): fc.Arbitrary<readonly CounterStep[]> {
  const index = fc.nat(11);
  const kind = <K extends string>(name: K): fc.Arbitrary<K> => fc.constant(name);
  return fc.array(
    fc.oneof(
      {
        weight: 10,
        arbitrary: fc.record({
          kind: kind('do'),
          region: index,
          origin: index,
          operations: fc.array(anyOperation, { minLength: 1, maxLength: 2 }),
        }),
      },
      {
        weight: 2,
        arbitrary: fc.record({
          kind: kind('settle'),
          region: index,
          op: fc.constantFrom('confirm', 'cancel', 'expire'),
          reservation: index,
        }),
      },
      { weight: 1, arbitrary: fc.record({ kind: kind('delete'), region: index }) },
      {
        weight: 6,
        arbitrary: fc.record({
          kind: kind('revoke'),
          region: index,
          holder: index,
          stage: fc.integer({ min: 1, max: 5 }),
          isHolderLost: fc.boolean(),
        }),
      },
      {
        weight: 2,
        arbitrary: fc.record({
          kind: kind('respond'),
          region: index,
          op: fc.constantFrom('vote', 'revoke', 'withdraw'),
          revocation: index,
        }),
      },
      { weight: 4, arbitrary: fc.record({ kind: kind('retry'), region: index, command: index }) },
      {
        weight: 9,
        arbitrary: fc.record({
          kind: kind('receive'),
          from: index,
          to: index,
          count: fc.integer({ min: 1, max: 8 }),
        }),
      },
      { weight: 7, arbitrary: fc.record({ kind: kind('report'), from: index, to: index }) },
      {
        weight: 4,
        arbitrary: fc.record({
          kind: kind('gossip'),
          without: fc.integer({ min: 0, max: 9 }),
          count: fc.integer({ min: 3, max: 30 }),
        }),
      },
      { weight: 1, arbitrary: fc.record({ kind: kind('wait'), region: index, millis: fc.nat(5) }) },
      { weight: 1, arbitrary: fc.record({ kind: kind('replace'), region: index }) },
    ),
    { minLength: 4, maxLength: lengthMax, size: 'max' },
  );
}

interface Region {
  actor: Actor;
  seq: number;
  clock: HybridClock;
  wallMillis: number;
  state: EntityState;
  log: Event[];
  tracker: StabilityTracker;
}

interface Command {
  readonly kind: 'update' | 'delete';
  readonly mutation: string;
  readonly operations: readonly Operation[];
}

export interface CounterHistory {
  readonly events: readonly Event[];
  /** The number of rejected commands by code. */
  readonly rejected: ReadonlyMap<string, number>;
}

/**
 * Runs the steps in regions that report to each other which events they have applied, so that events become stable.
 *
 * @param onChange receives the state of a region after every change
 */
export function playCounterSteps(
  type: EntityType,
  steps: readonly CounterStep[],
  onChange: (state: EntityState) => void = () => undefined,
): CounterHistory {
  const regions = regionNames.map((name): Region => ({
    ...emptyDatabase(`${name}~1`),
    clock: hybridClockStart,
    wallMillis: 1,
  }));
  const run = new HistoryRun(type, regions, onChange);
  for (const step of steps) run.step(step);
  return { events: run.events, rejected: run.rejected };
}

function emptyDatabase(actor: Actor): Pick<Region, 'actor' | 'seq' | 'state' | 'log' | 'tracker'> {
  const others = regionNames.filter((other) => other !== regionOf(actor));
  return { actor, seq: 0, state: emptyEntity, log: [], tracker: new StabilityTracker(others) };
}

class HistoryRun {
  /** The events that at least one region stores. */
  events: readonly Event[] = [];
  readonly rejected = new Map<string, number>();
  private readonly commands: Command[] = [];

  constructor(
    readonly type: EntityType,
    readonly regions: readonly Region[],
    readonly onChange: (state: EntityState) => void,
  ) {}

  step(step: CounterStep): void {
    if (step.kind === 'wait') this.at(step.region).wallMillis += step.millis;
    else if (step.kind === 'receive') this.receive(this.at(step.from), this.at(step.to), step.count);
    else if (step.kind === 'gossip') this.gossip(step.without, step.count);
    else if (step.kind === 'revoke') this.revoke(step);
    else if (step.kind === 'replace') this.replaceDatabase(this.at(step.region));
    else if (step.kind === 'report') this.report(this.at(step.from), this.at(step.to));
    else {
      const region = this.at(step.region);
      const command =
        step.kind === 'retry'
          ? this.commands[step.command % Math.max(1, this.commands.length)]
          : this.newCommand(step, region);
      if (command) this.execute(region, command);
    }
  }

  private at(index: number): Region {
    return this.regions[index % this.regions.length] as Region;
  }

  private newCommand(step: CommandStep, region: Region): Command | undefined {
    const origin =
      step.kind === 'do' ? originRegions[step.origin % originRegions.length] : regionOf(region.actor);
    const operations = operationsOf(step, region);
    return (
      operations &&
      this.addCommand({ kind: step.kind === 'delete' ? 'delete' : 'update', origin, operations })
    );
  }

  private addCommand({
    kind,
    origin,
    operations,
  }: Omit<Command, 'mutation'> & { readonly origin: string | undefined }): Command {
    const number = this.commands.length.toString(16).padStart(12, '0');
    const command: Command = {
      kind,
      mutation: `${origin === undefined ? 'key-' : `${origin}.`}01900000-0000-7000-8000-${number}`,
      operations,
    };
    this.commands.push(command);
    return command;
  }

  private revoke(step: Extract<CounterStep, { kind: 'revoke' }>): void {
    const { region, stage, isHolderLost } = step;
    const successor = this.at(region);
    const holder = this.at(step.holder);
    const others = this.regions.filter((one) => one !== successor && one !== holder);
    const execute = (by: Region, operation: Operation): void =>
      this.execute(
        by,
        this.addCommand({ kind: 'update', origin: regionOf(by.actor), operations: [operation] }),
      );
    execute(successor, { op: 'propose', holder: holder.actor, isHolderLost });
    const proposal = formatDot({ actor: successor.actor, seq: successor.seq }, 0);
    if (stage < 2) return;
    for (const other of others) {
      this.receive(successor, other, Infinity);
      execute(other, { op: 'vote', proposal });
      if (stage > 2) this.receive(other, successor, Infinity);
    }
    if (stage > 3) execute(successor, { op: stage > 4 ? 'revoke' : 'withdraw', proposal });
  }

  private execute(region: Region, { kind, mutation, operations }: Command): void {
    if (region.log.some((event) => event.mutation.id === mutation)) return;
    const context = region.state.seen;
    const clock = tick(region.clock, region.wallMillis);
    const dot: Dot = { actor: region.actor, seq: region.seq + 1 };
    const time = { ...clock, actor: region.actor };
    const stable = region.tracker.stable(context);
    const cluster = {
      isStable: (one: Dot) => includes(stable, one),
      isOriginRegion: originOf(mutation)?.region === regionOf(region.actor),
      allRegions: regionNames,
      // The bounds do not depend on leases, which only protect acknowledged changes from being discarded.
      hasRecentMajority: () => true,
      // Nor on removals. Stored logs can have revocations of regions that were not removed.
      isRemoved: () => true,
      actorOf: (name: string) => this.regions.find(({ actor }) => regionOf(actor) === name)?.actor,
    };
    const command = {
      kind,
      operations: operations.map((operation) => ({ ...operation, field: counterField })),
      hasObserved: false,
    };
    const decided = decideChange(this.type, region.state, command, { dot, time, context, cluster });
    if (decided.kind === 'rejected') {
      this.rejected.set(decided.code, (this.rejected.get(decided.code) ?? 0) + 1);
      return;
    }
    region.clock = clock;
    region.seq += 1;
    const event: Event = {
      shard: 0,
      prev: '',
      entity: sampleEntity,
      kind,
      schemaVersion: this.type.schemaVersion,
      changes: decided.changes,
      mutation: { id: mutation, digest: '' },
      dot,
      time,
      context,
    };
    this.events = [...this.events, event];
    this.apply(region, event);
  }

  private receive(from: Region, to: Region, count: number): void {
    for (const event of from.log.filter((one) => !to.log.includes(one)).slice(0, count)) {
      to.clock = advanceTo(to.clock, event.time, to.wallMillis);
      this.apply(to, event);
    }
  }

  private apply(region: Region, event: Event): void {
    const applied = applyEvent(this.type, region.state, event, attemptsAmong(region.log, event));
    region.log.push(event);
    region.state = applied.kind === 'applied' ? applied.state : rebuildFromLog(this.type, region.log);
    region.tracker.advance(region.state.seen);
    this.onChange(region.state);
  }

  private replaceDatabase(region: Region): void {
    const [name, incarnation] = region.actor.split('~');
    Object.assign(region, emptyDatabase(`${name}~${Number(incarnation) + 1}`));
    for (const other of this.regions) if (other !== region) this.receive(other, region, Infinity);
    this.events = this.events.filter((event) => region.log.includes(event));
  }

  private gossip(without: number, count: number): void {
    const present = this.regions.filter((_region, index) => index !== without);
    for (const send of [this.receive.bind(this), this.report.bind(this)])
      for (const from of present) for (const to of present) send(from, to, count);
  }

  /** Sends a heartbeat: the events that a region has applied, and its own last seq. */
  private report(from: Region, to: Region): void {
    if (from === to) return;
    const report: StabilityReport = { applied: from.state.seen, actor: from.actor, lastSeq: from.seq };
    to.tracker.report(regionOf(from.actor), report, to.state.seen);
  }
}

type CommandStep = Extract<CounterStep, { kind: 'do' | 'settle' | 'delete' | 'respond' }>;

function operationsOf(step: CommandStep, region: Region): readonly Operation[] | undefined {
  if (step.kind === 'delete') return [];
  if (step.kind === 'do') return step.operations;
  const escrow = escrowIn(region.state);
  if (step.kind === 'respond') {
    const pending = escrow?.revocations.pending ?? [];
    const revocation = pending[step.revocation % Math.max(1, pending.length)];
    return revocation && [{ op: step.op, proposal: formatDot(revocation.proposal, 0) }];
  }
  const reservations = escrow?.reservations ?? [];
  const reservation = reservations[step.reservation % Math.max(1, reservations.length)];
  return reservation && [{ op: step.op, reservation: formatDot(reservation.dot, 0) }];
}

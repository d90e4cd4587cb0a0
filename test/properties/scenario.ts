import { expect } from 'vitest';
import { regionOf, type Actor, type Dot } from '@atoll/core/clocks/dot.js';
import { advanceTo, hybridClockStart, tick, type HybridClock } from '@atoll/core/clocks/hybrid-timestamp.js';
import { emptyVector, includes, type VersionVector } from '@atoll/core/clocks/version-vector.js';
import { boundMet, conflictsMetBy, openConflicts } from '@atoll/core/conflicts/conflicts.js';
import { nameInKey } from '@atoll/core/crdt/field-key.js';
import { noClusterView, type AnyPolicy, type Operation } from '@atoll/core/crdt/policy.js';
import { canonicalText } from '@atoll/core/encoding/canonical-json.js';
import type { Json } from '@atoll/core/encoding/json.js';
import { parseJson } from '@atoll/core/encoding/parse-json.js';
import { carriedByEvent, evolve } from '@atoll/core/entity/evolve.js';
import {
  decideChange,
  type AcceptedChanges,
  type RejectedCommand,
} from '@atoll/core/entity/decide-change.js';
import { declaredField, entityValue } from '@atoll/core/entity/declared-fields.js';
import {
  decodeEntity,
  emptyEntity,
  encodeEntity,
  type EntityState,
} from '@atoll/core/entity/entity-state.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import type { Conflict, DeleteRule, Event } from '@atoll/core/events/event.js';
import { replayLog } from './replay-log.js';

export type RegionName = 'eu' | 'us' | 'ap';

interface Region {
  readonly name: RegionName;
  readonly actor: Actor;
  readonly log: Event[];
  state: EntityState;
  clock: HybridClock;
}

export interface WriteOptions {
  /**
   * What the client says that it has read: nothing, everything in the region, or a version. Default: it does
   * not say.
   */
  readonly observed?: 'nothing' | 'all' | VersionVector;
  /** The mutation id. A second write with the same id is a retry of the command in another region. */
  readonly as?: string;
  /** The protocol version that the region writes. Default: 1. */
  readonly protocol?: number;
  /** The region takes all its events for stable. */
  readonly isStable?: boolean;
  /** The command requires that the entity does not exist. */
  readonly creates?: boolean;
}

/**
 * A test scenario for one field in the regions eu, us and ap:
 *
 *     scenario(addWinsSet())
 *       .write('eu', { op: 'add', element: 'tea' })
 *       .send('eu', 'us')
 *       .thenAt('us', ['tea']);
 *
 * Regions decide commands and apply events with the code of the service. Events stay in their region until
 * `send` or `heal`, so writes before that are concurrent.
 */
export function scenario(policy: AnyPolicy, onDelete: DeleteRule = 'update-wins'): Scenario {
  return new Scenario({
    name: 'sample',
    schemaVersion: 1,
    fields: new Map([['it', { policy }]]),
    onDelete,
    consistency: 'eventual',
  });
}

function conflictText({ fieldKey, path, kept, lost }: Conflict): string {
  const names = (dots: readonly Dot[]): string =>
    dots.map(({ actor, seq }) => `${regionOf(actor)}:${seq}`).join(' ');
  return `${[fieldKey === '*' ? fieldKey : nameInKey(fieldKey), ...path].join('/')}: kept ${names(kept)}${lost.length > 0 ? `, lost ${names(lost)}` : ''}`;
}

export class Scenario {
  private readonly entityType: EntityType;
  private readonly regions: ReadonlyMap<RegionName, Region>;
  private wallMillis = 1;
  private mutations = 0;
  private rejection: RejectedCommand | undefined;

  constructor(type: EntityType) {
    this.entityType = type;
    this.regions = new Map(
      (['eu', 'us', 'ap'] as const).map((name) => [
        name,
        { name, actor: `${name}~1`, log: [], state: emptyEntity, clock: hybridClockStart },
      ]),
    );
  }

  /** Sends one command, with one or several operations. Later commands have greater timestamps. */
  write(at: RegionName, operations: Operation | readonly Operation[], options: WriteOptions = {}): this {
    return this.command(
      at,
      'update',
      Array.isArray(operations) ? operations : [operations as Operation],
      options,
    );
  }

  delete(at: RegionName, options: WriteOptions = {}): this {
    return this.command(at, 'delete', [], options);
  }

  /** Sends all events of one region to another. */
  send(from: RegionName, to: RegionName): this {
    const receiver = this.region(to);
    for (const event of this.region(from).log) this.receive(receiver, event);
    return this;
  }

  /** Sends all events to all regions. */
  heal(): this {
    const names = [...this.regions.keys()];
    for (const from of names) for (const to of names) this.send(from, to);
    return this;
  }

  /** Expects a value in one region; `undefined` if the entity does not exist there. */
  thenAt(at: RegionName, value: Json | undefined): this {
    expect(this.valueAt(at), `value at ${at}`).toEqual(value);
    return this;
  }

  /**
   * Expects a value in all regions, also after a restart and after computing the state again from the log.
   */
  thenEverywhere(value: Json | undefined): this {
    for (const { name, log, state } of this.regions.values()) {
      this.thenAt(name, value);
      const stored = parseJson(canonicalText(encodeEntity(state))) as Json;
      const read = decodeEntity(stored);
      expect(entityValue(this.entityType, read)?.it, `value at ${name}, after a restart`).toEqual(value);
      expect(
        entityValue(this.entityType, replayLog(this.entityType, log))?.it,
        `value at ${name}, from the log`,
      ).toEqual(value);
    }
    return this;
  }

  /** Expects the same stored bytes in all regions, and from the log. */
  thenSameBytes(): this {
    const expected = canonicalText(encodeEntity(replayLog(this.entityType, this.logAt('eu'))));
    for (const { name, state } of this.regions.values())
      expect(canonicalText(encodeEntity(state)), `bytes at ${name}`).toBe(expected);
    return this;
  }

  /**
   * Expects exactly these open conflicts in all regions, also after computing the state again. For example
   * `it/"tea": kept eu:2, lost us:1`.
   */
  thenConflicts(...expected: readonly string[]): this {
    for (const { name, log, state } of this.regions.values())
      for (const one of [state, replayLog(this.entityType, log)])
        expect(openConflicts(this.entityType, one).map(conflictText), `conflicts at ${name}`).toEqual(
          expected,
        );
    return this;
  }

  /** Expects that the last event of a region's log names exactly these conflicts. */
  thenMet(at: RegionName, ...expected: readonly string[]): this {
    expect((this.logAt(at).at(-1)?.met ?? []).map(conflictText)).toEqual(expected);
    return this;
  }

  /** Expects that the last command was rejected with a code, at a path within the operation. */
  thenRejected(code: RejectedCommand['code'], path: string): this {
    expect(this.rejection).toMatchObject({ code, path: `/operations/0${path}` });
    return this;
  }

  valueAt(at: RegionName): Json | undefined {
    return entityValue(this.entityType, this.region(at).state)?.it;
  }

  versionAt(at: RegionName): VersionVector {
    return this.region(at).state.seen;
  }

  /** The events of a region in the order of their arrival. */
  logAt(at: RegionName): readonly Event[] {
    return this.region(at).log;
  }

  get type(): EntityType {
    return this.entityType;
  }

  /** The state of the policy. */
  stateAt(at: RegionName): unknown {
    return this.region(at).state.fields.get(declaredField(this.entityType, 'it')!.fieldKey);
  }

  private command(
    at: RegionName,
    kind: 'update' | 'delete',
    operations: readonly Operation[],
    {
      observed,
      protocol = 1,
      creates,
      isStable = false,
      as = `command-${(this.mutations += 1)}`,
    }: WriteOptions,
  ): this {
    const region = this.region(at);
    this.wallMillis += 1;
    const clock = tick(region.clock, this.wallMillis);
    const context = region.state.seen;
    const stamp = {
      dot: { actor: region.actor, seq: (context.get(region.actor) ?? 0) + 1 },
      time: { ...clock, actor: region.actor },
      context,
      ...(observed === undefined
        ? {}
        : { observed: observed === 'all' ? context : observed === 'nothing' ? emptyVector : observed }),
    };
    const command = {
      kind,
      operations: operations.map((operation) => ({ field: 'it', ...operation })),
      hasObserved: observed !== undefined,
      // A write that has seen a delete creates the entity again.
      conditions: { seen: context },
      // The positions of a splice refer to the text that the region has.
      ...(JSON.stringify(operations).includes('"op":"splice"') && { ifMatch: [context] }),
      ...(creates && { ifMatch: 'absent' as const }),
    };
    const cluster = { ...noClusterView, isStable: (dot: Dot) => isStable && includes(context, dot) };
    const decided: AcceptedChanges | RejectedCommand = decideChange(this.entityType, region.state, command, {
      ...stamp,
      cluster,
      mayWrite: (version) => version <= protocol,
    });
    this.rejection = decided.kind === 'rejected' ? decided : undefined;
    if (decided.kind === 'rejected') return this;
    region.clock = clock;
    const entity = { type: this.entityType.name, id: '1' };
    const mutation = { id: as, digest: '' };
    const envelope = { shard: 0, prev: '', entity, kind, schemaVersion: 1, mutation };
    const carried = carriedByEvent(this.entityType, region.state, kind, region.actor, cluster);
    const event = { ...envelope, ...stamp, ...carried, changes: decided.changes };
    this.receive(region, {
      ...event,
      ...boundMet(conflictsMetBy(this.entityType, region.state, event), Infinity),
    });
    return this;
  }

  private receive(region: Region, event: Event): void {
    if (includes(region.state.seen, event.dot)) return;
    region.clock = advanceTo(region.clock, event.time, this.wallMillis);
    region.state = evolve(this.entityType, region.state, event, region.log);
    region.log.push(event);
  }

  private region(name: RegionName): Region {
    return this.regions.get(name) as Region;
  }
}

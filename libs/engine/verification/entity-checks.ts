import {
  covers,
  emptyVector,
  includes,
  withDot,
  type VersionVector,
} from '@atoll/core/clocks/version-vector.js';
import { canonicalText, compareUtf8 } from '@atoll/core/encoding/canonical-json.js';
import { getOrPut } from '@atoll/core/encoding/collections.js';
import type { Json } from '@atoll/core/encoding/json.js';
import { parseJson } from '@atoll/core/encoding/parse-json.js';
import {
  decodeEntity,
  emptyEntity,
  encodeEntity,
  storedFormat,
  storedValue,
  type EntityState,
} from '@atoll/core/entity/entity-state.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import { erasuresAfter } from '@atoll/core/entity/erasure.js';
import { describeType, type TypeDescription } from '@atoll/core/entity/type-compatibility.js';
import { OperatingError } from '@atoll/core/errors.js';
import { entityKey, type EntityRef, type Event } from '@atoll/core/events/event.js';
import { hashToShard, shardOfEntity } from '@atoll/core/events/sharding.js';
import {
  decodeBaseSnapshot,
  emptyBaseSnapshot,
  type BaseSnapshot,
} from '@atoll/core/retention/base-snapshot.js';
import { entitiesAtOnce, readShortHistories } from '../history/event-rows.js';
import { vectorOf } from '../anti-entropy/region-cursors.js';
import { checkReadableBaseSnapshot } from '../executor/readable-history.js';
import { eventsOf, storedCheckpoint, type ReadEvents } from '../history/entity-events.js';
import { replayEntity } from '../history/replay-entity.js';
import { sleep } from '../ports/clock.js';
import type { EntityRow } from '../ports/entity-row.js';
import type { Request, Response } from '../protocol/messages.js';
import { rangeEntitiesMax } from '../protocol/verification-messages.js';
import { isStorageError } from '../runtime/errors.js';
import type { RegionContext } from '../runtime/region-context.js';
import { decodeStored } from '../shard/decode-stored-state.js';
import { workMillisMax } from './check-chain.js';
import { checkHistory, isAbsent, type CheckedHistory } from './check-history.js';
import { dependsOnOrder } from './depends-on-order.js';

export type DigestsRequest = Extract<Request, { readonly kind: 'digests' }>;
export type DigestsResponse = Extract<Response, { readonly kind: 'digests' }>;
type ExaminedResponse = Extract<Response, { readonly kind: 'examined' }>;
export type Examined = ExaminedResponse['entities'][number];

/** The number of buckets of each level. The level after these lists single entities. */
export const bucketsOfLevel = [1, 32, 1_024];

/** No statement reads more entities or events. */
const statementRowsMax = 4_096;
const pageRows = 512;
const pageBytesMax = 4 * 1024 * 1024;

/** For all replays of one entity. */
const entityMillisMax = 10_000;
/** A policy that reads the clock then gets another time. */
const secondReplayDelayMillis = 2;

/** The replay of an entity whose base snapshot cannot be decoded. No state has this digest. */
const unreadableBaseSnapshot = 'unreadable';
const laterRelease: Examined = { problem: 'another process of the region has a later release' };

/** An entity as it was read. `state` is `undefined` if it has no row, or that cannot be decoded. */
interface Subject {
  readonly entity: EntityRef;
  readonly row: EntityRow | undefined;
  readonly state: EntityState | undefined;
}

/** How an entity is replayed. */
interface Source {
  readonly baseSnapshot: BaseSnapshot;
  readonly usesCheckpoint: boolean;
  /** Monotonic milliseconds. */
  readonly deadlineMillis: number;
  /** All events above the base snapshot, if they were read already. */
  readonly events?: readonly Event[] | undefined;
  /** Absent: the replay believes the row about attempts and erasures. */
  readonly history?: CheckedHistory;
}

/** What was read for several entities together. */
type ReadAhead = Pick<Source, 'baseSnapshot' | 'events'>;

/** Regions with equal digests compute equal states from equal events. Defaults are not part of a state. */
export function rulesOf({ hashing }: RegionContext, type: EntityType): string {
  return hashing.sha256OfText(rulesText(describeType(type))).slice(0, 11);
}

function rulesText({ onDelete, fields }: TypeDescription): string {
  const policies = Object.entries(fields).map(([name, { policy, revision = 0 }]): [string, Json] => [
    name,
    [policy, revision],
  ]);
  return canonicalText([storedFormat, onDelete, Object.fromEntries(policies)]);
}

/** What one region computes about the entities of a type at a consistent cut (PROTOCOL §18). Methods throw `LogUnavailable`. */
export class EntityChecks {
  constructor(
    private readonly context: RegionContext,
    private readonly type: EntityType,
    private readonly cutOfShard: (shard: number) => VersionVector,
  ) {}

  /** @throws OperatingError if this region has other rules for the type, or is missing a part of the cut */
  static async at(
    context: RegionContext,
    request: Pick<DigestsRequest, 'type' | 'rules' | 'cut'>,
  ): Promise<EntityChecks> {
    const type = context.userTypes.get(request.type);
    if (!type || rulesOf(context, type) !== request.rules)
      throw new OperatingError(
        'precondition_failed',
        `it has other fields or policies of ${request.type}; retry the verification after the deploy`,
      );
    const cursors = await context.log.cursors(true);
    if (!request.cut.every((vector, shard) => covers(vectorOf(cursors.get(shard) ?? [], 'applied'), vector)))
      throw new OperatingError('not_caught_up', 'its database is missing events that it had reported');
    return new EntityChecks(context, type, (shard) => request.cut[shard] ?? emptyVector);
  }

  async digests({ from, to, isDeep, level, within }: DigestsRequest): Promise<DigestsResponse> {
    const { clock, hashing } = this.context;
    // The region that chooses the range takes less time, so that the others usually reach its end.
    const endMillis = clock.monotonicMillis() + workMillisMax * (to === undefined ? 1 : 2);
    const wanted = new Set(within);
    const isWanted = (id: string): boolean => level === 0 || wanted.has(bucketOf(id, level - 1));
    const buckets = new Map<string, string[]>();
    const wrong: string[] = [];
    let entities = 0;
    const respond = (end?: string): DigestsResponse => {
      const digests = [...buckets].map(
        ([name, parts]) =>
          [name, hashing.sha256OfText(JSON.stringify(parts)).slice(0, level === 0 ? 22 : 11)] as const,
      );
      return { kind: 'digests', digests, wrong, entities, ...(end !== undefined && { to: end }) };
    };
    for await (const subjects of this.subjects({ from, to }, isWanted)) {
      const replayed = subjects.filter((subject) => isDeep || !this.isWithinCut(subject));
      const ahead = await this.readAhead(replayed);
      for (const subject of subjects) {
        const { id } = subject.entity;
        if (entities === rangeEntitiesMax || (entities > 0 && clock.monotonicMillis() > endMillis))
          return respond(id);
        entities += 1;
        const { digest = '', isCorrect = false } =
          (await attemptRead(() => this.inspect(subject, isDeep, ahead.get(id)))) ?? {};
        if (!isCorrect) wrong.push(id);
        if (digest !== '') getOrPut(buckets, bucketOf(id, level), () => []).push(id, digest);
      }
    }
    return respond();
  }

  /** Examines the first entity, and as many further ones as time allows. */
  async examine(ids: readonly string[]): Promise<ExaminedResponse> {
    const { clock } = this.context;
    const endMillis = clock.monotonicMillis() + workMillisMax;
    const entities: Examined[] = [];
    for (const id of ids) {
      const entity = { type: this.type.name, id };
      const baseSnapshot = await this.baseSnapshotOf(entity);
      const examined = await this.examineOne(entity, baseSnapshot);
      // A replay does not have the events that are compacted meanwhile.
      entities.push(
        baseSnapshot === (await this.baseSnapshotOf(entity))
          ? examined
          : { problem: 'its base snapshot has moved', mayPass: true },
      );
      if (clock.monotonicMillis() > endMillis) break;
    }
    return { kind: 'examined', entities };
  }

  /** The stored base snapshot, as text. */
  async baseSnapshotOf(entity: EntityRef): Promise<string | undefined> {
    return (await this.context.log.baseSnapshots([entity], Infinity))[0];
  }

  /** @returns `undefined` if the base snapshot cannot be decoded, or the history is too long */
  history(entity: EntityRef): Promise<CheckedHistory | undefined> {
    return attemptRead(async () => {
      const baseSnapshot = this.decodeBaseSnapshot(entity, await this.baseSnapshotOf(entity));
      return (await this.checkedSource(await this.read(entity), baseSnapshot)).history;
    });
  }

  /** The digest of the entity at the cut, with another base snapshot. `undefined` if that does not fit the events of this region. */
  replayFrom(entity: EntityRef, baseSnapshot: string): Promise<string | undefined> {
    return attemptRead(async () => {
      const { state, history, baseSnapshot: decoded } = await this.rebuilt(entity, baseSnapshot);
      // A base snapshot from before an erasure would bring the erased values back into the database.
      const hasErased = covers(decoded.state.erased?.by ?? emptyVector, state.erased?.by ?? emptyVector);
      return hasErased && !history.unproven.some(isAbsent) ? this.digestOf(state) : undefined;
    });
  }

  /** The state at the cut. @param baseSnapshotText absent: the stored base snapshot @throws OperatingError if an event is damaged */
  async rebuilt(entity: EntityRef, baseSnapshotText?: string) {
    const baseSnapshot = this.decodeBaseSnapshot(
      entity,
      baseSnapshotText ?? (await this.baseSnapshotOf(entity)),
    );
    const subject = { entity, row: undefined, state: undefined };
    // A checkpoint may come from the damaged base snapshot.
    const source = await this.checkedSource(subject, baseSnapshot, {
      mayUseCheckpoint: baseSnapshotText === undefined,
    });
    const { history } = source;
    if (history.damaged.length > 0)
      throw new OperatingError('precondition_failed', `an event of ${entityKey(entity)} is damaged`);
    return { state: await this.replay(subject, this.cutOf(entity), source), history, baseSnapshot };
  }

  private async examineOne(entity: EntityRef, baseSnapshotText: string | undefined): Promise<Examined> {
    const subject = await this.read(entity);
    const baseSnapshot = attempt(() =>
      baseSnapshotText === undefined
        ? emptyBaseSnapshot
        : decodeBaseSnapshot(this.type, parseJson(baseSnapshotText) as Json),
    );
    if (!baseSnapshot)
      return (await this.isTypeCurrent())
        ? { replay: unreadableBaseSnapshot, cause: 'result' }
        : laterRelease;
    const cut = this.cutOf(entity);
    try {
      checkReadableBaseSnapshot(entity, baseSnapshot);
      const source = await this.checkedSource(subject, baseSnapshot);
      const { damaged, unproven, firstEvents } = source.history;
      if (damaged.length > 0) return { cause: 'log' };
      const replay = this.digestOf(await this.replay(subject, cut, source));
      const found = { replay, ...(unproven.length > 0 && { unproven }) };
      await sleep(this.context.clock, secondReplayDelayMillis);
      if (replay !== this.digestOf(await this.replay(subject, cut, source)))
        return { ...found, cause: 'impure' };
      if (await this.isCorrect(subject, replay, source)) return found;
      if (!(await this.isTypeCurrent())) return laterRelease;
      const events = firstEvents.filter(({ dot }) => includes(cut, dot));
      const isOrdered = attempt(() =>
        dependsOnOrder(this.type, baseSnapshot, events, (state) => this.digestOf(state)),
      );
      return { ...found, cause: isOrdered === true ? 'order' : 'row' };
    } catch (error) {
      if (isStorageError(error) || !(error instanceof Error)) throw error;
      const mayPass = error instanceof OperatingError && error.code === 'history_compacted';
      return { problem: error.message.slice(0, 500).toWellFormed(), mayPass };
    }
  }

  /** Whether this process knows the type as the database does. If not, it may misread a correct row of another process. */
  private async isTypeCurrent(): Promise<boolean> {
    const stored = (await this.context.log.learnTypes([])).find(({ name }) => name === this.type.name);
    return stored === undefined || rulesText(stored) === rulesText(describeType(this.type));
  }

  /** A source that does not depend on the row. @throws OperatingError history_compacted, too_large */
  private async checkedSource(
    { entity, state = emptyEntity }: Subject,
    baseSnapshot: BaseSnapshot,
    { mayUseCheckpoint = true } = {},
  ) {
    const { context, type } = this;
    const deadlineMillis = context.clock.monotonicMillis() + entityMillisMax;
    const checkpoint =
      mayUseCheckpoint &&
      (await attemptRead(() => storedCheckpoint(context, { entity, type }, baseSnapshot)));
    const start = checkpoint && this.isLong(checkpoint.state, baseSnapshot) ? checkpoint : baseSnapshot;
    const cut = this.cutOf(entity);
    if (!covers(cut, start.known))
      throw new OperatingError(
        'history_compacted',
        'its base snapshot or checkpoint has events that another region is missing',
      );
    const shard = this.shardOf(entity);
    const history = await checkHistory(context, {
      entity,
      shard,
      start: start.state,
      seen: state.seen,
      cut,
      deadlineMillis,
    });
    return { baseSnapshot, usesCheckpoint: start !== baseSnapshot, deadlineMillis, history };
  }

  /** The digest of an entity at the cut. A row that seems wrong is only a suspect: `examine` decides. */
  private async inspect(subject: Subject, isDeep: boolean, ahead: ReadAhead | undefined) {
    const { context, type } = this;
    const { entity, row, state } = subject;
    if (!row || !state) return undefined;
    if (!isDeep && this.isWithinCut(subject))
      return { digest: this.digestOf(state), isCorrect: this.hasColumnsOf(row, state) };
    const baseSnapshot =
      ahead?.baseSnapshot ?? this.decodeBaseSnapshot(entity, await this.baseSnapshotOf(entity));
    const cut = this.cutOf(entity);
    const isLong = this.isLong(state, baseSnapshot);
    if (isLong && !covers(cut, (await storedCheckpoint(context, { entity, type }, baseSnapshot)).known))
      return undefined;
    const deadlineMillis = context.clock.monotonicMillis() + entityMillisMax;
    const source = { baseSnapshot, usesCheckpoint: !isDeep || isLong, deadlineMillis, events: ahead?.events };
    const digest = this.digestOf(await this.replay(subject, cut, source));
    return { digest, isCorrect: await this.isCorrect(subject, digest, source) };
  }

  /** Reads the base snapshots of entities with one statement, and their short histories with another statement. @returns by id */
  private async readAhead(subjects: readonly Subject[]): Promise<ReadonlyMap<string, ReadAhead>> {
    const { context } = this;
    if (subjects.length === 0) return new Map();
    const baseSnapshots = await context.log.baseSnapshots(
      subjects.map(({ entity }) => entity),
      pageBytesMax,
    );
    const readable = subjects.slice(0, baseSnapshots.length).flatMap(({ entity, state: present }, at) => {
      const baseSnapshot = attempt(() => this.decodeBaseSnapshot(entity, baseSnapshots[at]));
      return baseSnapshot && present ? [{ entity, shard: this.shardOf(entity), present, baseSnapshot }] : [];
    });
    const histories = await readShortHistories(context, readable);
    return new Map(
      readable.map(({ entity: { id }, baseSnapshot }) => [id, { baseSnapshot, events: histories.get(id) }]),
    );
  }

  /** Whether row and checkpoint are what the log gives. @param replay the digest of the entity at the cut */
  private async isCorrect(subject: Subject, replay: string, source: Source): Promise<boolean> {
    const { entity, row, state } = subject;
    if (!row || !state) return !row && replay === '';
    // The owner of the shard computes it again (PROTOCOL §12).
    if (state.isOutdated)
      return [...this.type.fields.values()].some(({ revision }) => revision !== undefined);
    if (state.events === 0 || !this.hasColumnsOf(row, state)) return false;
    // A row that is missing events of its base snapshot is wrong, and cannot be replayed.
    if (!covers(state.seen, source.baseSnapshot.known)) return false;
    const cut = this.cutOf(entity);
    const ofRow = covers(cut, state.seen)
      ? replay
      : this.digestOf(await this.replay(subject, state.seen, source));
    if (this.digestOf(state) !== ofRow) return false;
    if (source.usesCheckpoint || source.events || state.events < this.context.limits.checkpointEvents)
      return true;
    try {
      return replay === this.digestOf(await this.replay(subject, cut, { ...source, usesCheckpoint: true }));
    } catch (error) {
      if (isStorageError(error) || (error instanceof OperatingError && error.code !== 'internal'))
        throw error;
      return false;
    }
  }

  private isWithinCut({ entity, state }: Subject): boolean {
    return state !== undefined && !state.isOutdated && covers(this.cutOf(entity), state.seen);
  }

  private isLong(state: EntityState, baseSnapshot: BaseSnapshot): boolean {
    return state.events - baseSnapshot.state.events > this.context.limits.replayEventsMax;
  }

  private hasColumnsOf({ entity, shard, value }: EntityRow, state: EntityState): boolean {
    const stored = storedValue(this.type, state);
    if (shard !== this.shardOf(entity)) return false;
    if (value === null || stored === undefined) return value === null && stored === undefined;
    const wanted = canonicalText(stored);
    return value === wanted || attempt(() => canonicalText(parseJson(value) as Json)) === wanted;
  }

  /** Takes the applied events, whatever the version of the row says. */
  private replay(
    { entity, state = emptyEntity }: Subject,
    upTo: VersionVector,
    source: Source,
  ): Promise<EntityState> {
    const { context, type } = this;
    const { baseSnapshot, usesCheckpoint, deadlineMillis, events, history } = source;
    const present = history ? outlineOf(history, upTo) : { ...state, seen: emptyVector };
    const logged = { type, entity, shard: this.shardOf(entity), present, deadlineMillis };
    // Each region may have an actor that the vector does not have.
    const actorsMax = upTo.size + context.allRegions.length;
    const read = events
      ? async () => events
      : inParts(eventsOf(context, logged), Math.floor(statementRowsMax / actorsMax) || 1);
    return replayEntity(context, logged, upTo, { baseSnapshot, usesCheckpoint, read });
  }

  private async read(entity: EntityRef): Promise<Subject> {
    const [row] = await this.context.log.entityRows(entity.type, entity.id, {
      limit: 1,
      bytesMax: pageBytesMax,
    });
    return row?.entity.id === entity.id ? this.subjectOf(row) : { entity, row: undefined, state: undefined };
  }

  /** The rows of a range, in groups. */
  private async *subjects(
    { from, to }: { readonly from: string; readonly to: string | undefined },
    isWanted: (id: string) => boolean,
  ): AsyncGenerator<readonly Subject[], void> {
    const isInRange = (id: string): boolean => to === undefined || compareUtf8(id, to) < 0;
    for (let next = from; isInRange(next);) {
      const page = await this.context.log.entityRows(this.type.name, next, {
        limit: pageRows,
        bytesMax: pageBytesMax,
      });
      const last = page.at(-1);
      if (!last) return;
      const rows = page.filter(({ entity }) => isInRange(entity.id) && isWanted(entity.id));
      for (let at = 0; at < rows.length; at += entitiesAtOnce)
        yield rows.slice(at, at + entitiesAtOnce).map((row) => this.subjectOf(row));
      // The least text after an id, because no id contains U+0000.
      next = `${last.entity.id}\u0001`;
    }
  }

  private subjectOf(row: EntityRow): Subject {
    return {
      entity: row.entity,
      row,
      state: attempt(() => decodeEntity(this.type, parseJson(row.state) as Json)),
    };
  }

  /** @throws OperatingError internal, entity_quarantined */
  private decodeBaseSnapshot(entity: EntityRef, text: string | undefined): BaseSnapshot {
    const baseSnapshot =
      text === undefined
        ? emptyBaseSnapshot
        : decodeStored(entity, text, (json) => decodeBaseSnapshot(this.type, json));
    checkReadableBaseSnapshot(entity, baseSnapshot);
    return baseSnapshot;
  }

  /** Without the parts in which regions may differ (INV-4). Empty for an entity without events. */
  private digestOf(state: EntityState): string {
    if (state.events === 0) return '';
    const equal = { ...state, conflicts: undefined, finalResolvers: undefined, dependencies: undefined };
    return this.context.hashing.sha256OfText(canonicalText(encodeEntity(this.type, equal))).slice(0, 22);
  }

  private shardOf(entity: EntityRef): number {
    return shardOfEntity(entity, { shards: this.context.identity.shards, types: this.context.types });
  }

  private cutOf(entity: EntityRef): VersionVector {
    return this.cutOfShard(this.shardOf(entity));
  }
}

/** What a replay in steps needs to know in advance. */
function outlineOf({ attempts, erasures, erasedBefore }: CheckedHistory, upTo: VersionVector): EntityState {
  const counted = erasures.filter(({ dot, context }) => includes(upTo, dot) && covers(upTo, context));
  const by = erasuresAfter(erasedBefore, counted);
  return { ...emptyEntity, attempts, ...(by.size > 0 && { erased: { by, events: emptyVector } }) };
}

/** Reads at most `partEvents` of each actor with one statement. */
function inParts(read: ReadEvents, partEvents: number): ReadEvents {
  return async (above, limit) => {
    const parts: (readonly Event[])[] = [];
    for (let left = limit; left > 0; left -= partEvents) {
      const part = await read(above, Math.min(left, partEvents));
      parts.push(part);
      if (part.length < partEvents) break;
      above = part.reduce((vector, { dot }) => withDot(vector, dot), above);
    }
    return parts.flat();
  };
}

function bucketOf(id: string, level: number): string {
  const buckets = bucketsOfLevel[level];
  return buckets === undefined ? id : String(hashToShard({ type: '', id }, buckets));
}

/** @returns `undefined` if damaged data makes the action fail */
function attempt<T>(action: () => T): T | undefined {
  try {
    return action();
  } catch {
    return undefined;
  }
}

/** The same for an action that reads. @throws LogUnavailable */
async function attemptRead<T>(action: () => Promise<T>): Promise<T | undefined> {
  try {
    return await action();
  } catch (error) {
    if (isStorageError(error)) throw error;
    return undefined;
  }
}

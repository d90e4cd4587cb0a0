import { covers, emptyVector, includes, type VersionVector } from '@atoll/core/clocks/version-vector.js';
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
import { describeType, type TypeDescription } from '@atoll/core/entity/type-compatibility.js';
import { OperatingError } from '@atoll/core/errors.js';
import { entityKey, type EntityRef } from '@atoll/core/events/event.js';
import { hashToShard, shardOfEntity } from '@atoll/core/events/sharding.js';
import { decodeBase, emptyBase, type Base } from '@atoll/core/retention/base.js';
import { vectorOf } from '../anti-entropy/region-cursors.js';
import { checkReadableBase } from '../executor/readable-history.js';
import { storedCheckpoint } from '../history/entity-events.js';
import { replayEntity } from '../history/replay-entity.js';
import { sleep } from '../ports/clock.js';
import type { EntityRow } from '../ports/entity-row.js';
import type { Request, Response } from '../protocol/messages.js';
import { rangeEntitiesMax } from '../protocol/verification-messages.js';
import { isStorageError } from '../runtime/errors.js';
import type { RegionContext } from '../runtime/region-context.js';
import { decodeStored } from '../shard/decode-stored-state.js';
import { checkHistory, type CheckedHistory } from './check-history.js';
import { dependsOnOrder } from './depends-on-order.js';

export type DigestsRequest = Extract<Request, { readonly kind: 'digests' }>;
export type DigestsResponse = Extract<Response, { readonly kind: 'digests' }>;
type ExaminedResponse = Extract<Response, { readonly kind: 'examined' }>;
export type Examined = ExaminedResponse['entities'][number];

/** The number of buckets of each level. The level after these lists single entities. */
export const bucketsOfLevel = [1, 32, 1_024];

const pageRows = 512;
const pageBytesMax = 4 * 1024 * 1024;
/** A range ends after this time, with the entity in progress. */
const rangeMillisMax = 3_000;
const replayMillisMax = 10_000;
/** A longer history is replayed from its checkpoint: from its base it would take more than `replayMillisMax`. */
const replayEventsMax = 50_000;
/** A policy that reads the clock then gets another time. */
const secondReplayDelayMillis = 2;

/** The replay of an entity whose base cannot be decoded. No state has this digest. */
const unreadableBase = 'unreadable';
const laterRelease: Examined = { problem: 'another process of the region has a later release' };

interface ReplayStart {
  readonly base: Base;
  readonly usesCheckpoint: boolean;
}

/** An entity as it was read. `state` is `undefined` if it has no row, or that cannot be decoded. */
interface Subject {
  readonly entity: EntityRef;
  readonly row: EntityRow | undefined;
  readonly state: EntityState | undefined;
}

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

/** What one region computes about the entities of a type at a cut (PROTOCOL §18). Methods throw `LogUnavailable`. */
export class EntityChecks {
  constructor(
    private readonly context: RegionContext,
    private readonly type: EntityType,
    private readonly cutOfShard: (shard: number) => VersionVector,
  ) {}

  /** @throws OperatingError if this region has other rules for the type, or lacks a part of the cut */
  static async at(
    context: RegionContext,
    request: Pick<DigestsRequest, 'type' | 'rules' | 'cut'>,
  ): Promise<EntityChecks> {
    const type = context.userTypes.get(request.type);
    if (!type || rulesOf(context, type) !== request.rules)
      throw new OperatingError(
        'precondition_failed',
        `it has other fields or policies of ${request.type}; repeat the verification after the deploy`,
      );
    const cursors = await context.log.cursors();
    if (!request.cut.every((vector, shard) => covers(vectorOf(cursors.get(shard) ?? [], 'applied'), vector)))
      throw new OperatingError('not_caught_up', 'its database lacks events that it had reported');
    return new EntityChecks(context, type, (shard) => request.cut[shard] ?? emptyVector);
  }

  async digests({ from, to, isDeep, level, within }: DigestsRequest): Promise<DigestsResponse> {
    const { clock, hashing } = this.context;
    // The region that chooses the range takes less time, so that the others usually reach its end.
    const endMillis = clock.monotonicMillis() + rangeMillisMax * (to === undefined ? 1 : 2);
    const wanted = new Set(within);
    const buckets = new Map<string, string[]>();
    const wrong: string[] = [];
    let entities = 0;
    let end: string | undefined;
    for await (const row of this.rows(from, to)) {
      const { id } = row.entity;
      if (entities === rangeEntitiesMax || (entities > 0 && clock.monotonicMillis() > endMillis)) {
        end = id;
        break;
      }
      if (level > 0 && !wanted.has(bucketOf(id, level - 1))) continue;
      entities += 1;
      const { digest, isWrong } = await this.inspect(row, isDeep);
      if (isWrong) wrong.push(id);
      if (digest !== '') getOrPut(buckets, bucketOf(id, level), () => []).push(id, digest);
    }
    const digests = [...buckets].map(
      ([name, parts]) =>
        [name, hashing.sha256OfText(JSON.stringify(parts)).slice(0, level === 0 ? 22 : 11)] as const,
    );
    return { kind: 'digests', digests, wrong, entities, ...(end !== undefined && { to: end }) };
  }

  async examine(ids: readonly string[]): Promise<ExaminedResponse> {
    const entities: Examined[] = [];
    for (const id of ids) {
      const entity = { type: this.type.name, id };
      // A replay lacks the events that retention deletes meanwhile. The base shows that.
      for (let base = await this.baseOf(entity); ;) {
        const examined = await this.examineOne(entity, base);
        const baseBefore = base;
        base = await this.baseOf(entity);
        if (base !== baseBefore) continue;
        entities.push(examined);
        break;
      }
    }
    return { kind: 'examined', entities };
  }

  /** The stored base, as text. */
  async baseOf(entity: EntityRef): Promise<string | undefined> {
    return (await this.context.log.bases([entity], Infinity))[0];
  }

  /** @returns `undefined` if the base or an event cannot be decoded */
  history(entity: EntityRef): Promise<CheckedHistory | undefined> {
    return attemptRead(async () =>
      this.historyOf(await this.read(entity), this.decodeBase(entity, await this.baseOf(entity))),
    );
  }

  /** The digest of the entity at the cut, with another base. `undefined` if that does not fit the events of this region. */
  replayFrom(entity: EntityRef, base: string): Promise<string | undefined> {
    return attemptRead(async () => {
      const { state, history } = await this.rebuilt(entity, base);
      return history.absent.length > 0 ? undefined : this.digestOf(state);
    });
  }

  /** The state at the cut. @param baseText absent: the stored base @throws OperatingError if an event is damaged */
  async rebuilt(entity: EntityRef, baseText?: string) {
    const base = this.decodeBase(entity, baseText ?? (await this.baseOf(entity)));
    const read = await this.read(entity);
    // With another base, neither row nor checkpoint says anything.
    const subject = baseText === undefined ? read : { ...read, state: undefined };
    const history = await this.historyOf(subject, base);
    if (history.damaged.length > 0)
      throw new OperatingError('precondition_failed', `an event of ${entityKey(entity)} is damaged`);
    const state = await this.replay(subject, this.cutOf(entity), {
      base,
      usesCheckpoint: isLong(subject, base),
    });
    return { state, history, base };
  }

  private async examineOne(entity: EntityRef, baseText: string | undefined): Promise<Examined> {
    const subject = await this.read(entity);
    const base = attempt(() =>
      baseText === undefined ? emptyBase : decodeBase(this.type, parseJson(baseText) as Json),
    );
    if (!base)
      return (await this.isTypeCurrent()) ? { replay: unreadableBase, cause: 'result' } : laterRelease;
    const cut = this.cutOf(entity);
    const from = { base, usesCheckpoint: isLong(subject, base) };
    try {
      checkReadableBase(entity, base);
      const { damaged, absent, firstEvents } = await this.historyOf(subject, base);
      if (damaged.length > 0) return { cause: 'log' };
      const replay = this.digestOf(await this.replay(subject, cut, from));
      const found = { replay, ...(absent[0] && { absent: { shard: this.shardOf(entity), ...absent[0] } }) };
      await sleep(this.context.clock, secondReplayDelayMillis);
      if (replay !== this.digestOf(await this.replay(subject, cut, from)))
        return { ...found, cause: 'impure' };
      if (await this.isRight(subject, replay, from)) return found;
      if (!(await this.isTypeCurrent())) return laterRelease;
      const events = firstEvents.filter(({ dot }) => includes(cut, dot));
      const isOrdered = attempt(() =>
        dependsOnOrder(this.type, base, events, (state) => this.digestOf(state)),
      );
      return { ...found, cause: isOrdered === true ? 'order' : 'row' };
    } catch (error) {
      if (isStorageError(error) || !(error instanceof Error)) throw error;
      return { problem: error.message.slice(0, 500).toWellFormed() };
    }
  }

  /** Whether this process knows the type as the database does. If not, it may misread a right row of another process. */
  private async isTypeCurrent(): Promise<boolean> {
    const stored = (await this.context.log.learnTypes([])).find(({ name }) => name === this.type.name);
    return stored === undefined || rulesText(stored) === rulesText(describeType(this.type));
  }

  private async historyOf(subject: Subject, base: Base): Promise<CheckedHistory> {
    const { context, type } = this;
    const { entity, state = emptyEntity } = subject;
    const start = isLong(subject, base) ? await storedCheckpoint(context, { entity, type }, base) : base;
    return checkHistory(context, {
      entity,
      shard: this.shardOf(entity),
      above: start.state.seen,
      seen: state.seen,
    });
  }

  /** The digest of an entity at the cut. A row that seems wrong is only a suspect: `examine` decides. */
  private async inspect(row: EntityRow, isDeep: boolean): Promise<{ digest: string; isWrong: boolean }> {
    const { entity } = row;
    const subject = { entity, row, state: this.decode(row) };
    const { state } = subject;
    const inspected = await attemptRead(async () => {
      if (!state) return undefined;
      if (!isDeep && !state.isOutdated && covers(this.cutOf(entity), state.seen))
        return { digest: this.digestOf(state), isWrong: !this.hasColumnsOf(row, state) };
      const base = this.decodeBase(entity, await this.baseOf(entity));
      const from = { base, usesCheckpoint: !isDeep || isLong(subject, base) };
      const digest = this.digestOf(await this.replay(subject, this.cutOf(entity), from));
      return { digest, isWrong: !(await this.isRight(subject, digest, from)) };
    });
    return inspected ?? { digest: '', isWrong: true };
  }

  /** Whether row and checkpoint are what the log gives. @param replay the digest of the entity at the cut */
  private async isRight(subject: Subject, replay: string, from: ReplayStart): Promise<boolean> {
    const { entity, row, state } = subject;
    if (!row || !state) return !row && replay === '';
    // The owner of the shard computes it again (PROTOCOL §12).
    if (state.isOutdated)
      return [...this.type.fields.values()].some(({ revision }) => revision !== undefined);
    if (state.events === 0 || !this.hasColumnsOf(row, state)) return false;
    const cut = this.cutOf(entity);
    const digestAt = async (upTo: VersionVector, start = from): Promise<string> =>
      this.digestOf(await this.replay(subject, upTo, start));
    // A row that lacks events of its base is wrong, and cannot be replayed.
    if (!covers(state.seen, from.base.known)) return false;
    if (this.digestOf(state) !== (covers(cut, state.seen) ? replay : await digestAt(state.seen)))
      return false;
    if (from.usesCheckpoint || state.events < this.context.limits.checkpointEvents) return true;
    return replay === (await attemptRead(() => digestAt(cut, { ...from, usesCheckpoint: true })));
  }

  private hasColumnsOf({ entity, shard, value }: EntityRow, state: EntityState): boolean {
    const stored = storedValue(this.type, state);
    if (shard !== this.shardOf(entity)) return false;
    if (value === null || stored === undefined) return value === null && stored === undefined;
    const wanted = canonicalText(stored);
    return value === wanted || attempt(() => canonicalText(parseJson(value) as Json)) === wanted;
  }

  private replay(
    { entity, state = emptyEntity }: Subject,
    upTo: VersionVector,
    from: ReplayStart,
  ): Promise<EntityState> {
    const { context, type } = this;
    const deadlineMillis = context.clock.monotonicMillis() + replayMillisMax;
    // The replay takes the applied events, whatever the version of the row says.
    const present = { ...state, seen: emptyVector };
    return replayEntity(
      context,
      { type, entity, shard: this.shardOf(entity), present, deadlineMillis },
      upTo,
      from,
    );
  }

  private async read(entity: EntityRef): Promise<Subject> {
    const [first] = await this.context.log.entityRows(entity.type, entity.id, 1, pageBytesMax);
    const row = first?.entity.id === entity.id ? first : undefined;
    return { entity, row, state: row && this.decode(row) };
  }

  /** @throws OperatingError internal, entity_quarantined */
  private decodeBase(entity: EntityRef, text: string | undefined): Base {
    const base =
      text === undefined ? emptyBase : decodeStored(entity, text, (json) => decodeBase(this.type, json));
    checkReadableBase(entity, base);
    return base;
  }

  /** Without the parts in which regions may differ (INV-4). Empty for an entity without events. */
  private digestOf(state: EntityState): string {
    if (state.events === 0) return '';
    const equal = { ...state, conflicts: undefined, dependencies: undefined };
    return this.context.hashing.sha256OfText(canonicalText(encodeEntity(this.type, equal))).slice(0, 22);
  }

  private decode({ state }: EntityRow): EntityState | undefined {
    return attempt(() => decodeEntity(this.type, parseJson(state) as Json));
  }

  private async *rows(from: string, to: string | undefined): AsyncGenerator<EntityRow, void> {
    for (let next = from; ;) {
      const page = await this.context.log.entityRows(this.type.name, next, pageRows, pageBytesMax);
      if (page.length === 0) return;
      for (const row of page) {
        if (to !== undefined && compareUtf8(row.entity.id, to) >= 0) return;
        yield row;
        // The least text after an id, because no id contains U+0000.
        next = `${row.entity.id}\u0001`;
      }
    }
  }

  private shardOf(entity: EntityRef): number {
    return shardOfEntity(entity, { shards: this.context.identity.shards, types: this.context.types });
  }

  private cutOf(entity: EntityRef): VersionVector {
    return this.cutOfShard(this.shardOf(entity));
  }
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

function isLong({ state = emptyEntity }: Subject, base: Base): boolean {
  return state.events - base.state.events > replayEventsMax;
}

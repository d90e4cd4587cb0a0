import type { Atoll, EntityOperation, EntityValue } from '@atoll/schema';
import type { Json } from '@atoll/core/encoding/json.js';
import type {
  EntityRead,
  EntityRef,
  FieldOperation,
  JsonObject,
  Notice,
  WriteResult,
} from '@atoll/api/types.js';
import type { Failover } from './failover.js';
import { followChanges } from './follow-changes.js';
import type { AcksOptions, RegionClient, WriteOptions } from './region-client.js';
import { SessionContext, type SessionOptions } from './session-context.js';
import { takeUnits, type Units } from './take-units.js';

/** `Atoll-Consistency`: docs/reference/consistency.md explains the levels. */
type Consistency = 'eventual' | 'session' | 'causal' | 'quorum' | 'strong' | `bounded;max=${string}`;

interface ReadOptions {
  /**
   * Default: what the session has seen. If those changes are in a region that is out of reach, the read answers without them
   * and has `syncing`. A level that is given is kept, or the read fails.
   */
  readonly consistency?: Consistency;
  /** Maximum wait in the region, in milliseconds. Default 5 000. */
  readonly maxWaitMillis?: number;
}

export interface Read<E> {
  readonly type: string;
  readonly id: string;
  /** `null` if the entity does not exist. */
  readonly value: EntityValue<E> | null;
  readonly version: string;
  /** Ids of open conflicts that a person must resolve. */
  readonly conflicts: readonly string[];
  /** True if the region does not have everything yet that this session has seen. Show it to people as "syncing". */
  readonly syncing: boolean;
  readonly region: string;
}

interface ChangeOptions extends Pick<ReadOptions, 'maxWaitMillis'> {
  /** Fails with `precondition_failed` unless the entity has the `version` of this read. */
  readonly ifUnchanged?: Pick<Read<unknown>, 'version'>;
  /** Fails with `precondition_failed` unless the entity exists. Default: a change creates the entity. */
  readonly ifExists?: boolean;
  /** The read that the change is based on. Fields with several concurrent values need it. */
  readonly basedOn?: Pick<Read<unknown>, 'version'>;
  /** Other regions that must store the change before the call returns: `1`, `majority` or `all`. */
  readonly acks?: '1' | 'majority' | 'all';
  /** Why the change is made, at most 500 characters. The history shows it. */
  readonly note?: string;
}

export interface Written {
  readonly type: string;
  readonly id: string;
  /** Version of the entity after the change. */
  readonly version: string;
  /**
   * False if the entity had the same values before: someone else was first, or there was nothing to do. A repeated request gets
   * the answer of its first attempt. Two regions can both change an eventual type; of a strong type, only one change is the first.
   */
  readonly changed: boolean;
  readonly mutationId: string;
  /** True if an earlier attempt of the same request had made the change. */
  readonly replayed: boolean;
  readonly region: string;
}

/** A change that was applied, by whichever region made it. `value` is the latest one and may contain later changes. */
export interface Changed<E> {
  readonly id: string;
  /** `null` after a delete. */
  readonly value: EntityValue<E> | null;
  readonly version: string;
  /** Fields that the change wrote. */
  readonly changedFields: readonly string[];
  /** A session with this as its `token` follows the changes after this one. */
  readonly position: string;
}

/** All entities of one type. */
interface EntityApi<E> {
  read(id: string, options?: ReadOptions): Promise<Read<E>>;
  /** At most 500 entities, in the order of the ids. */
  readMany(ids: readonly string[], options?: ReadOptions): Promise<readonly Read<E>[]>;
  /**
   * Creates the entity, or fails with `precondition_failed` if it exists. Two regions can both create an entity of an eventual
   * type, which is then merged; of a strong type, only one creates it.
   */
  create(
    id: string,
    operations: EntityOperation<E> | readonly EntityOperation<E>[],
    options?: Omit<ChangeOptions, 'ifUnchanged' | 'ifExists' | 'basedOn'>,
  ): Promise<Written>;
  /** Makes all changes of the entity, or none. Creates it if it does not exist. */
  change(
    id: string,
    operations: EntityOperation<E> | readonly EntityOperation<E>[],
    options?: ChangeOptions,
  ): Promise<Written>;
  delete(id: string, options?: Omit<ChangeOptions, 'basedOn' | 'note'>): Promise<Written>;
  /**
   * Follows the changes of one entity or of the whole type, from what the session has seen; in a new session, from now. It
   * continues in another region without a gap when a region fails. A change can come more than once.
   */
  follow(id?: string): AsyncIterableIterator<Changed<E>>;
}

type EntitiesOf<D> = D extends Atoll<infer E> ? E : never;
type NamesOf<D> = keyof EntitiesOf<D> & string;

/** Members of a session that are not entity types. Types with these names are reached with `entities`. */
interface SessionMembers<D> {
  /** Covers everything that this session has seen. Pass it on with the response, and continue with it in the next request. */
  readonly token: string | undefined;
  /** The entities of a type by its name. `session.entities('cart')` is the same as `session.cart`. */
  entities<T extends NamesOf<D>>(type: T): EntityApi<EntitiesOf<D>[T]>;
  /**
   * Takes units of bounded counters, all or none, and does the work that needs them. If the work throws, the units are given
   * back. A request that is repeated takes them once. If its units were given back, it fails again without doing the work: a
   * new attempt needs a new idempotency key.
   *
   * If the work throws an AtollError that is `retryable`, it may have been done. The units then stay taken until the request is
   * repeated, if it has an idempotency key.
   *
   * A repeated request does the work again, also after it had completed or while an earlier attempt runs. The work must end in
   * the same way each time: if it throws because it was already done, units that were sold are given back.
   *
   * @param purpose what the units are for, for example `order 17`: it tells this call from others of the same request, and the
   *   history of the units shows it
   * @throws AtollError `insufficient_rights` if there are not enough; `mutation_reused` if the request took other units for the
   *   same purpose before; `earlier_attempt_failed`; also what `work` throws
   */
  take<T>(purpose: string, units: readonly Units[], work: () => Promise<T>): Promise<T>;
}

/**
 * What one person or process does, in order: each read contains the writes and reads before it, in every region. It has one
 * property per entity type of the declaration.
 */
export type Session<D> = SessionMembers<D> & {
  readonly [T in Exclude<NamesOf<D>, keyof SessionMembers<D>>]: EntityApi<EntitiesOf<D>[T]>;
};

export function createSession<D>(failover: Failover, options: SessionOptions = {}): Session<D> {
  const context = new SessionContext(failover, options);
  const members: SessionMembers<D> = {
    get token() {
      return context.tokens.all;
    },
    entities: (type) => new Entities(context, type),
    take: (purpose, units, work) => takeUnits(context, { purpose, units, work }),
  };
  return new Proxy(members, {
    get: (target, name, receiver) => {
      if (typeof name !== 'string' || name in target) return Reflect.get(target, name, receiver) as unknown;
      // A promise would call `then` of a session that it resolves with.
      return name === 'then' ? undefined : new Entities(context, name);
    },
  }) as Session<D>;
}

interface Conditions extends Pick<ChangeOptions, 'ifUnchanged' | 'ifExists'> {
  readonly ifAbsent?: boolean;
}

class Entities<E> implements EntityApi<E> {
  constructor(
    private readonly context: SessionContext,
    private readonly type: string,
  ) {}

  async read(id: string, options: ReadOptions = {}): Promise<Read<E>> {
    const { result, syncing } = await this.context.send(this.type, options, (region, call) =>
      region.read(this.entity(id), call),
    );
    return readOf(result, { region: result.region, syncing });
  }

  async readMany(ids: readonly string[], options: ReadOptions = {}): Promise<readonly Read<E>[]> {
    if (ids.length === 0) return [];
    let from = '';
    const { result, syncing } = await this.context.send(this.type, options, (region, call) => {
      from = region.region;
      return region.readMany(this.type, ids, call);
    });
    return result.entities.map((entity) => readOf<E>(entity, { region: from, syncing }));
  }

  create(
    id: string,
    operations: EntityOperation<E> | readonly EntityOperation<E>[],
    options: Omit<ChangeOptions, keyof Conditions | 'basedOn'> = {},
  ): Promise<Written> {
    return this.change(id, operations, { ...options, ifAbsent: true });
  }

  async change(
    id: string,
    operations: EntityOperation<E> | readonly EntityOperation<E>[],
    { basedOn, note, ...options }: ChangeOptions & Conditions = {},
  ): Promise<Written> {
    const change = {
      operations: [operations].flat() as unknown as readonly FieldOperation[],
      ...(basedOn && { observed: basedOn.version }),
      ...(note !== undefined && { note }),
    };
    // Changes of several fields and keys can run at the same time, and in another order when the request is repeated.
    const target = change.operations.map(({ field, op, key = null }) => [field, op, key]);
    return this.write(id, target, options, (region, call) => region.change(this.entity(id), change, call));
  }

  async delete(id: string, options: Omit<ChangeOptions, 'basedOn' | 'note'> = {}): Promise<Written> {
    return this.write(id, 'delete', options, (region, call) => region.remove(this.entity(id), call));
  }

  follow(id?: string): AsyncIterableIterator<Changed<E>> {
    const { failover, tokens } = this.context;
    const query = { type: this.type, id, after: tokens.all };
    return followChanges(failover, query, (notice: Notice) => ({
      id: notice.id,
      value: notice.value as EntityValue<E> | null,
      version: notice.version,
      changedFields: notice.changedFields,
      position: notice.position,
    }));
  }

  private async write(
    id: string,
    target: Json,
    { ifUnchanged, ifExists, ifAbsent, ...options }: Conditions & AcksOptions,
    send: (region: RegionClient, options: WriteOptions) => Promise<WriteResult>,
  ): Promise<Written> {
    const mutationId = this.context.mutationId(this.context.nextStep(this.type, id, target));
    const condition = {
      ...(ifExists === true && { ifMatch: '*' }),
      ...(ifUnchanged && { ifMatch: ifUnchanged.version }),
      ...(ifAbsent === true && { ifNoneMatch: '*' as const }),
    };
    const { version, changed, replayed, region } = await this.context.write(
      this.type,
      mutationId,
      options,
      (to, call) => send(to, { ...call, ...condition }),
    );
    return { type: this.type, id, version, changed, mutationId, replayed, region };
  }

  private entity(id: string): EntityRef {
    return { type: this.type, id };
  }
}

function readOf<E>(
  {
    type,
    id,
    value,
    version,
    conflicts,
  }: Pick<EntityRead, keyof EntityRef | 'value' | 'version' | 'conflicts'>,
  source: Pick<Read<E>, 'region' | 'syncing'>,
): Read<E> {
  return { type, id, value: value as (JsonObject & EntityValue<E>) | null, version, conflicts, ...source };
}

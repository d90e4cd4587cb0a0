import { createHmac } from 'node:crypto';
import type { EntityTypeDescription, JsonObject } from '@atoll/api/types.js';
import { toIsoTime } from '@atoll/core/encoding/instants.js';
import { partitionKey, type PartitionRule } from '@atoll/core/events/sharding.js';
import type { EntitySchema, EntityUpdate, EntityValue, EventInput, NewEntity } from '@atoll/schema';
import { AtollError, invalidRequest } from '../base/errors.js';
import { unchangedFields } from '../features/restore/unchanged-fields.js';
import { checkedOptions } from '../base/check-arguments.js';
import {
  checkedPurpose,
  encodeChange,
  subjectOf,
  type Annotated,
  type AnyChange,
  type Conditions,
  type EncodedChange,
  type Note,
  type Purpose,
  type WaitOptions,
} from '../session/changes.js';
import { Entities, type EntityApi } from './entities.js';
import { readOptionNames, type EntityPage, type Read, type ReadOptions } from '../session/reads.js';
import type { SessionContext } from '../session/session-context.js';
import { commitRuns } from '../features/transactions/commit-runs.js';

/**
 * Which values are unique (`docs/guides/unique-values.md`). The ids of the claims depend on `prefix`,
 * `secret` and `normalize`, so these must stay the same once there are claims.
 */
export interface UniqueOptions<Type = string, Field = string, Claims = string> {
  /** The strong type of the owners. */
  readonly type: Type;
  /** Fields that the type lists in its option `unique`. `null` claims nothing. */
  readonly fields: readonly Field[];
  /** The type of the claims, as in that option. */
  readonly claims: Claims;
  /**
   * The partition key with its separator, such as `users:`. The id of each owner begins with it. One process
   * handles all owners of a prefix, so use one per tenant if values need to be unique only there.
   */
  readonly prefix: string;
  /**
   * The key of the hash in the id of a claim: at least 32 characters, the same in all services and regions. A
   * call with another secret than the first of its type and prefix fails with `unique_misconfigured`. Anyone
   * with the secret and the data can test whether a value was ever registered, even after an erasure.
   */
  readonly secret: string;
  /**
   * Two values are equal if it returns the same result for them. It must repeat any transform of the value
   * schema. Default: trimmed, NFC, in lower case; a time with a zone is compared as an instant.
   */
  readonly normalize?: (value: string, field: string) => string;
}

type UniqueWriteOptions<E> = Pick<WaitOptions, 'acks' | 'maxWaitMillis'> &
  Note &
  Purpose &
  Annotated<EventInput<E>>;

/**
 * Writes an owner and its claims in one transaction. A retried request takes effect once, even if it sends
 * other values. An erasure of the owner frees its values, and its id must not be used again.
 */
export interface UniqueApi<E, Field> {
  /** @throws ValueTaken; AtollError `precondition_failed` if the entity exists */
  create(id: string, fields: NewEntity<E>, options?: UniqueWriteOptions<E>): Promise<void>;
  /**
   * Claims the new values, and releases the old ones.
   *
   * @throws ValueTaken; AtollError `precondition_failed` if the entity does not exist, or has changed since
   *   `basedOn`
   */
  update(
    id: string,
    fields: EntityUpdate<E>,
    options?: UniqueWriteOptions<E> & Pick<Conditions, 'basedOn'>,
  ): Promise<void>;
  /** Deletes the entity, and releases its values. */
  delete(id: string, options?: UniqueWriteOptions<E>): Promise<void>;
  /** The owner of a value, or `null`. Only the levels `quorum` and `strong` need a majority. */
  find(
    field: Field,
    value: string,
    options?: ReadOptions,
  ): Promise<(Read<E> & { readonly value: EntityValue<E> }) | null>;
}

/**
 * The values of these `fields` already belong to other entities. Nothing was written. Its code is
 * `value_taken`.
 */
export class ValueTaken extends AtollError {
  protected static override readonly brand: string = 'atoll/ValueTaken/';

  constructor(readonly fields: readonly string[]) {
    super('value_taken', `already taken: ${fields.join(', ')}`, { retryable: false });
  }
}

const secretLengthMin = 32;

/** The length of a SHA-256 hash in base64url. */
const hashLength = 43;

/** 132 bits, and shorter than a UUID, so that it fits where the id of an owner does. */
const fingerprintLength = 22;

/** The ids of claims are hashes, so the first ones are a random sample. */
const comparedClaimsMax = 1_000;

type OwnerChange = AnyChange & UniqueWriteOptions<EntitySchema>;

/** See `UniqueApi`. */
export class UniqueValues {
  private readonly owners: EntityApi<EntitySchema>;
  private readonly claims: EntityApi<EntitySchema>;

  constructor(
    private readonly context: SessionContext,
    private readonly options: UniqueOptions,
  ) {
    checkedOptions(options, ['type', 'fields', 'claims', 'prefix', 'secret', 'normalize']);
    if (typeof options.secret !== 'string' || options.secret.length < secretLengthMin)
      throw new TypeError(`the secret of unique values needs at least ${secretLengthMin} characters`);
    if (!(options.fields?.length > 0)) throw new TypeError('unique values need at least one field');
    this.owners = new Entities(context, options.type, null);
    this.claims = new Entities(context, options.claims, null);
  }

  async create(id: string, fields: unknown, options: object = {}): Promise<void> {
    return this.write({ ...checkedOptions(options), type: this.options.type, id, create: fields });
  }

  async update(id: string, fields: unknown, options: object = {}): Promise<void> {
    return this.write({ ...checkedOptions(options), type: this.options.type, id, update: fields });
  }

  async delete(id: string, options: object = {}): Promise<void> {
    return this.write({ ...checkedOptions(options), type: this.options.type, id, delete: true });
  }

  async find(field: string, value: string, given: ReadOptions = {}): Promise<Read<EntitySchema> | null> {
    const options = checkedOptions(given, readOptionNames);
    const { fields } = this.options;
    if (!fields.includes(field))
      throw invalidRequest(`field "${field}" is not one of the unique fields: ${fields.join(', ')}`);
    await this.readPartitionRule();
    const claimId = this.claimIdOf(field, value);
    if (claimId === undefined) return null;
    const { claims, record } = await this.readClaims([claimId], options);
    const ownerId = claims[0] && ownerOf(claims[0]);
    // Without a record, a claim that is found proves the secret.
    const mismatch = record.value || !ownerId ? await this.checkSecret(record, options) : undefined;
    if (mismatch) throw mismatch;
    if (!ownerId) return null;
    const owner = await this.owners.read(ownerId, options);
    return this.claimIdOf(field, owner.value?.[field]) === claimId ? owner : null;
  }

  private async write({ acks, maxWaitMillis, purpose, ...change }: OwnerChange): Promise<void> {
    const { context } = this;
    const { type, id, note } = change;
    if (!id.startsWith(this.options.prefix))
      throw invalidRequest(`the id of a ${type} must begin with "${this.options.prefix}", got "${id}"`);
    const condition = ['ifUnchanged', 'ifExists'].find((name) => name in change);
    if (condition) throw invalidRequest(`a write of unique values does not take ${condition}`);
    // A retried request can find other claims, so the id does not depend on them.
    const encoded = encodeChange({ ...change, ifExists: change.update !== undefined }, context.isReceived);
    const write = {
      subject: ['unique', ...subjectOf(encoded)],
      changes: [encoded],
      purpose: checkedPurpose(purpose),
    };
    await context.steps.write(write, async ({ mutationId, number }) => {
      await commitRuns(context, {
        mutationId,
        partitionKey: partitionKey(await this.readPartitionRule(), id),
        options: { acks, maxWaitMillis, note, number },
        // The changes have conditions instead of reads, so other fields of the owner can change meanwhile.
        run: async () => {
          const plan = await this.plan(change, maxWaitMillis);
          return plan instanceof AtollError
            ? { reads: [], error: plan }
            : { reads: [], changes: plan, result: '' };
        },
        // Every plan has the caller's operations, so a new plan cannot help if one of them is rejected.
        // One case is missed: the use of a bounded counter of a type that was moved to strong is rejected
        // with the same path as a concurrent change. So such a write is retried until its deadline.
        isConflictAt: (path) => !path.includes('/operations/'),
      });
    });
  }

  /** @throws AtollError `unique_misconfigured` if the schema does not declare the fields as unique */
  private async readPartitionRule(): Promise<PartitionRule> {
    const { type, fields, claims } = this.options;
    const findRule = () =>
      fields.every((field) => this.declaredFields.includes(field))
        ? this.description?.partitionBy
        : undefined;
    // A description of any age will do. Otherwise a write would wait for each refresh, and could fail with
    // it.
    if (!findRule()) await this.context.client.types.fresh();
    const rule = findRule();
    if (rule) return rule;
    const declaration = `unique: { fields: ['${fields.join("', '")}'], claims: '${claims}' }`;
    throw misconfigured(
      this.description
        ? `the schema does not declare these unique fields; give the type ${type} the option ${declaration}, and deploy all regions first`
        : `the schema has no type ${type} that this client may read`,
    );
  }

  private get description(): EntityTypeDescription | undefined {
    return this.context.client.types.last.find(({ name }) => name === this.options.type);
  }

  /** The unique fields of the schema. A service of an earlier release can list fewer. */
  private get declaredFields(): readonly string[] {
    return Object.entries(this.description?.fields ?? {}).flatMap(([field, { claims }]) =>
      claims === this.options.claims ? field : [],
    );
  }

  /**
   * Reads claims, and in the same request the record of the secret. The record is an entity of the type of
   * the claims, and its `owner` is a fingerprint of the secret. The first write of a claim stores it. No
   * claim has its id, because a hash has no dot.
   */
  private async readClaims(
    ids: readonly string[],
    options: ReadOptions,
  ): Promise<{ readonly claims: readonly Read<EntitySchema>[]; readonly record: Read<EntitySchema> }> {
    const [record, ...claims] = await this.claims.readMany([this.recordId, ...ids], options);
    return { claims, record: record as Read<EntitySchema> };
  }

  /**
   * Whether the entity that a claim names still has its value. A plain delete or update, an erasure and an
   * expiry all leave the claim behind.
   */
  private async holds(holder: string, field: string, claimId: string, strong: ReadOptions): Promise<boolean> {
    const value = (await this.owners.read(holder, { ...strong, select: [field] })).value?.[field] ?? null;
    if (value === null) return false;
    const presentId = this.claimIdOf(field, value);
    if (presentId === undefined || presentId === claimId) return true;
    // The schema may have transformed the claimed value. Only a claim of its own shows another value.
    return ownerOf(await this.claims.read(presentId, strong)) !== holder;
  }

  private get recordId(): string {
    return `${this.options.prefix}secret.${this.options.type}`;
  }

  private get fingerprint(): string {
    const { prefix, type, secret } = this.options;
    const hash = createHmac('sha256', secret)
      .update(JSON.stringify([prefix, type]))
      .digest('base64url');
    return prefix + hash.slice(0, fingerprintLength);
  }

  /** @returns the error if the existing claims have another secret */
  private async checkSecret(
    record: Read<EntitySchema>,
    options: ReadOptions,
  ): Promise<AtollError | undefined> {
    let first = ownerOf(record);
    if (first === undefined) {
      if (await this.fitsExistingClaims(options)) return undefined;
      // A concurrent first write may have stored the record, and a later one changed the compared values.
      first = ownerOf(await this.claims.read(record.id, options));
    }
    if (first === this.fingerprint) return undefined;
    const { type, prefix } = this.options;
    const subject = `the claims of ${type} with the prefix "${prefix}"`;
    return misconfigured(
      first === undefined
        ? `${subject} do not match the values of their owners; pass the secret and the normalize that they were written with`
        : `${subject} use a different secret; pass the secret that they were first written with`,
    );
  }

  /**
   * Claims exist without a record if version 0.1 has written them. The secret fits if it gives one of them
   * from a value of its owner, or if none of them has an owner with a value.
   */
  private async fitsExistingClaims(options: ReadOptions): Promise<boolean> {
    const { prefix } = this.options;
    const select = this.declaredFields;
    // A list has no higher level than `session`.
    const ofList = options.consistency === 'strong' ? ({ ...options, consistency: 'session' } as const) : {};
    let compared = 0;
    for (let after: string | null = prefix; after?.startsWith(prefix) && compared < comparedClaimsMax;) {
      const page: EntityPage<EntitySchema> = await this.claims.list({ ...ofList, after });
      const claims = page.entities.filter(
        (claim) =>
          claim.id.startsWith(prefix) && claim.id.length === prefix.length + hashLength && ownerOf(claim),
      );
      const ownerIds = [...new Set(claims.flatMap((claim) => ownerOf(claim) ?? []))];
      const owners = await this.owners.readMany(ownerIds, { ...options, select });
      for (const claim of claims) {
        const owner = owners.find(({ id }) => id === ownerOf(claim));
        const ids = select.flatMap((field) => this.claimIdOf(field, owner?.value?.[field]) ?? []);
        if (ids.includes(claim.id)) return true;
        if (ids.length > 0) compared += 1;
      }
      after = page.next;
    }
    return compared === 0;
  }

  /**
   * The changes of the owner and its claims, each only for the state that was read; or why there are none.
   */
  private async plan(
    change: AnyChange,
    maxWaitMillis: number | undefined,
  ): Promise<readonly EncodedChange[] | AtollError> {
    const { type, id } = change;
    const strong = { consistency: 'strong', ...(maxWaitMillis !== undefined && { maxWaitMillis }) } as const;
    const owner = await this.owners.read(id, { ...strong, select: this.options.fields });
    const moves = this.valuesOf(change).map(([field, value]) => ({
      field,
      from: this.claimIdOf(field, owner.value?.[field]),
      to: this.claimIdOf(field, value),
    }));
    const claimIds = new Set(moves.flatMap(({ from, to }) => [from ?? [], to ?? []].flat()));
    const changes: AnyChange[] = [];
    let holdsOldValues = true;
    const taken: string[] = [];
    const { claims = [], record } = claimIds.size > 0 ? await this.readClaims([...claimIds], strong) : {};
    const mismatch = record && (await this.checkSecret(record, strong));
    if (mismatch) return mismatch;
    for (const claim of claims) {
      const asRead = { type: claim.type, id: claim.id, ifUnchanged: claim };
      const wanted = moves.find(({ to }) => to === claim.id);
      const holder = ownerOf(claim);
      if (!wanted) {
        if (holder === id) changes.push({ ...asRead, delete: true });
        else holdsOldValues = false;
        continue;
      }
      // An owner always writes its claim, so that it cannot return unnoticed.
      const isTaken =
        holder !== undefined && holder !== id && (await this.holds(holder, wanted.field, claim.id, strong));
      if (isTaken) taken.push(wanted.field);
      else changes.push({ ...asRead, update: { owner: id } });
    }
    if (taken.length > 0) return new ValueTaken(taken);
    if (!change.delete && (owner.value === null) !== (change.create !== undefined)) {
      const detail = `${type}/${id} ${owner.value ? 'already exists' : 'does not exist'}`;
      return new AtollError('precondition_failed', detail, { retryable: false });
    }
    // The leader would reject every plan.
    if (change.basedOn && change.basedOn.version !== owner.version) {
      const detail = `${type}/${id} has changed since the read in basedOn; read it again`;
      return new AtollError('precondition_failed', detail, { retryable: false });
    }
    // Of two concurrent first secrets, the condition lets one through.
    if (record && ownerOf(record) === undefined)
      changes.push({
        type: record.type,
        id: record.id,
        ifUnchanged: record,
        update: { owner: this.fingerprint },
      });
    const written = moves.map(({ field }) => field);
    // The owner may have released a value between the two reads, and claim it again. Only its version shows
    // that.
    const ofOwner = holdsOldValues
      ? {
          ...encodeChange(change),
          conditions: { unchanged: unchangedFields(owner.value as JsonObject | null, written) },
        }
      : encodeChange({ ...change, ifUnchanged: owner });
    return [ofOwner, ...changes.map((one) => encodeChange(one))];
  }

  /**
   * The unique fields that the change writes, with their new values.
   *
   * @throws AtollError `invalid_request`
   */
  private valuesOf(change: AnyChange): readonly (readonly [field: string, value: string | null])[] {
    const { operations } = encodeChange(change);
    return this.options.fields.flatMap((field) => {
      const operation = change.delete ? { value: null } : operations.findLast((one) => one.field === field);
      if (!operation) return [];
      const { value } = operation;
      if (value === null || typeof value === 'string') return [[field, value] as const];
      throw invalidRequest(`field "${field}": a unique value must be a string or null`);
    });
  }

  private claimIdOf(field: string, value: unknown): string | undefined {
    if (typeof value !== 'string') return undefined;
    const {
      type,
      prefix,
      secret,
      normalize = (text) => toIsoTime(text.trim()) ?? text.trim().toLowerCase().normalize(),
    } = this.options;
    const claimed = JSON.stringify([prefix, type, field, normalize(value, field)]);
    return prefix + createHmac('sha256', secret).update(claimed).digest('base64url');
  }
}

function ownerOf(claim: Read<EntitySchema>): string | undefined {
  return claim.value?.['owner'] as string | undefined;
}

function misconfigured(detail: string): AtollError {
  return new AtollError('unique_misconfigured', `session.unique: ${detail}`, { retryable: false });
}

import { exactJson } from '@atoll/core/encoding/exact-json.js';
import { parseTrustedJson } from '@atoll/core/encoding/parse-json.js';
import { messageOf } from '@atoll/core/errors.js';
import { entityKey, groupSizeMax, type EntityRef } from '@atoll/core/events/event.js';
import { AtollError, invalidRequest } from '../../base/errors.js';
import { uuidOf } from '../../request/request-ids.js';
import { encodeChange, type AnyChange, type EncodedChange } from '../../session/changes.js';
import { checkedOptions, checkText } from '../../base/check-arguments.js';
import type { Read } from '../../session/reads.js';
import type { SessionContext } from '../../session/session-context.js';
import type { RunningTransaction } from '../../request/runs.js';
import type { Run } from './commit-runs.js';
import type { RunReads } from './run-reads.js';
import type { TransactionEntities } from './transaction-api.js';

const changeOptionNames = ['ifUnchanged', 'ifExists', 'basedOn', 'event', 'metadata'];

/**
 * Collects the reads and writes of one run of a transaction function.
 *
 * As in SQL, the first error of a read or write fails the run, even if the function catches it. Otherwise a
 * run could commit without one of its writes, or take a failed read for an absent entity.
 */
export class OpenTransaction implements RunningTransaction {
  isRunning = true;
  /** The first error of a read or write. */
  failure: { readonly error: unknown } | undefined;
  /** Each has an `entityKey`, as in the next two maps. */
  private readonly requested = new Set<string>();
  private readonly received = new Map<string, Read<unknown>>();
  private readonly written = new Map<string, EncodedChange>();
  private readonly named = new Set<string>();
  private readonly idCounts = new Map<string, number>();

  constructor(
    private readonly context: SessionContext,
    private readonly mutationId: string,
    private readonly source: RunReads,
  ) {}

  get reads(): Run['reads'] {
    return [...this.received.values()].map(({ type, id, version }) => ({ type, id, version }));
  }

  /** @throws AtollError `invalid_request` if the function has not awaited a read, and so may write more */
  finishChanges(): readonly EncodedChange[] {
    const open = [...this.requested].find((key) => !this.received.has(key));
    if (open === undefined) return [...this.written.values()];
    throw invalidRequest(
      `the transaction function returned before its read of ${open} ended; await each read`,
    );
  }

  newId(purpose: string): string {
    const count = (this.idCounts.get(purpose) ?? 0) + 1;
    this.idCounts.set(purpose, count);
    return uuidOf(JSON.stringify([this.mutationId, purpose, count]));
  }

  fail(error: unknown): never {
    if (this.isRunning) this.failure ??= { error };
    throw error;
  }

  entities(type: string): TransactionEntities<unknown> {
    const write = (id: string, change: Partial<AnyChange>, options: object = {}): void => {
      try {
        this.write({ ...checkedOptions(options, changeOptionNames), ...change, type, id });
      } catch (error) {
        this.fail(error);
      }
    };
    const readMany = (ids: readonly string[]) => this.read(type, ids).catch((error) => this.fail(error));
    return {
      read: async (id) => (await readMany([id]))[0] as Read<unknown>,
      readMany,
      create: (id, create, options) => write(id, { create }, options),
      update: (id, update, options) => write(id, { update }, options),
      change: (id, change, options) => write(id, { change }, options),
      delete: (id, options) => write(id, { delete: true }, options),
    };
  }

  private async read(type: string, given: readonly string[]): Promise<readonly Read<unknown>[]> {
    if (!Array.isArray(given)) throw invalidRequest('readMany: expected an array of ids');
    const keys = given.map((id: string) => this.add({ type, id }));
    const written = keys.find((key) => this.written.has(key));
    if (written !== undefined)
      throw invalidRequest(`the transaction function reads ${written} after writing it; read it first`);
    for (const key of keys) this.requested.add(key);
    const reads = await Promise.all(this.source.read(type, given.map(String)));
    for (const read of reads) this.received.set(entityKey(read), read);
    // Copies, because the function may change a value, and the original is the basis of an update.
    return reads.map((read) => structuredClone(read));
  }

  private write(change: AnyChange): void {
    const key = this.add(change);
    const earlier = this.written.get(key);
    const read = this.received.get(key);
    const isBasedOnRead = read !== undefined && change.create === undefined && !change.delete;
    const encoded = encodeChange(
      {
        ...(isBasedOnRead && { basedOn: read }),
        ...change,
        id: String(change.id),
      },
      this.context.isReceived,
    );
    this.written.set(key, copyOf(earlier ? joinChanges(earlier, encoded) : encoded));
  }

  /** Counts an entity against the limit, and returns its key. */
  private add(entity: EntityRef): string {
    if (!this.isRunning)
      throw invalidRequest('the transaction function has already returned; await everything that uses tx');
    checkText('id', entity.id);
    const key = entityKey(entity);
    if (this.named.add(key).size <= groupSizeMax) return key;
    const detail = `a transaction reads and writes at most ${groupSizeMax} entities; split it`;
    throw new AtollError('too_large', detail, { retryable: false });
  }
}

/** The function may change an object after it has passed it to a write, for example in a loop. */
function copyOf(change: EncodedChange): EncodedChange {
  try {
    return parseTrustedJson(exactJson(change)) as EncodedChange;
  } catch (cause) {
    const detail = `the write of ${entityKey(change)} is not JSON: ${messageOf(cause)}`;
    throw new AtollError('invalid_value', detail, { retryable: false, cause });
  }
}

/** An entity gets one event per transaction. So a further update adds its operations to the earlier write. */
function joinChanges(earlier: EncodedChange, later: EncodedChange): EncodedChange {
  const isUpdate = earlier.kind === 'update' && later.kind === 'update' && later.ifNoneMatch === undefined;
  // The earlier write has created the entity if necessary.
  const isSameVersion = [undefined, '*', earlier.ifMatch].includes(later.ifMatch);
  const isSameBasis =
    later.observed === undefined || later.observed === earlier.observed || !!earlier.ifNoneMatch;
  if (isUpdate && isSameVersion && isSameBasis && !(earlier.event && later.event))
    return {
      ...earlier,
      operations: [...earlier.operations, ...later.operations],
      ...(later.event && { event: later.event }),
      ...(later.metadata && { metadata: { ...earlier.metadata, ...later.metadata } }),
    };
  const detail = `the transaction function writes ${entityKey(later)} twice. A second write must be an update with no further event or condition; combine the two`;
  throw new AtollError('duplicate_entity', detail, { retryable: false });
}

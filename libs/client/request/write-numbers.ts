/**
 * A mutation id names what a write changes. So a retry that changes something else gets a new id, and both
 * writes would be stored. To notice that, each attempt also numbers its writes, and a region lets only one
 * write of a request have each number.
 *
 * ```
 *   attempt 1:   1 update user/ada    2 create post/7f3a
 *   attempt 2:   1 update user/ada    2 create post/c410    post/7f3a has number 2: mutation_reused
 *   attempt 3:                        1 update tag/tea      user/ada has 1, and post/7f3a has 2: takes 3
 * ```
 *
 * So the first new write of a retry that has left out a stored write finds its number taken. The attempt then
 * looks up all numbers. A write that may be a substitute is sent with the number of the write that it would
 * replace. The region replays it if it is stored, and otherwise rejects it.
 */
import type { EntityRef, TransactionChange } from '@atoll/api/types.js';
import { AtollError, clientClosed, RequestRejected } from '../base/errors.js';
import type { Failover } from '../failover/failover.js';
import type { SessionSender } from './session-sender.js';
import { matches, NumberHolders, type Holder, type Target } from './number-holders.js';

/**
 * The time that a parallel branch of the handler gets to repeat its write. Only a clash waits. If the branch
 * takes longer, another write to the same entity fails with `mutation_reused`.
 */
const branchMillis = 2_000;
const pauseMillis = 20;

/** The number of the first write with a purpose. It only shows that the request has stored something. */
const mark = 0;

const uuidPattern = /[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}/g;

/** The place of one write among those of its request. */
export interface WriteNumber {
  readonly owner: WriteNumbers;
  /** `undefined` if the write needs no number, because another write has the mark. */
  value: number | undefined;
  /** True if the write was rejected, and has left its first number to another. */
  hasYielded?: boolean;
  /** Absent for the mark. */
  readonly write?: NumberedWrite;
}

/** `type` and `id` are those of its first entity, by which a region names it. */
interface NumberedWrite extends Holder {
  /** Without those of `upserted`. */
  readonly targets: readonly Target[];
  /** The first entity that it creates. */
  readonly created: EntityRef | undefined;
  /** The entities that it creates if they are missing, and whose ids may be random. */
  readonly upserted: readonly EntityRef[];
}

/** The numbers of one attempt of a request, or of one run of the work that needs units. */
export class WriteNumbers {
  /** True if this attempt has come as far as the first write with a purpose. */
  hasReachedMark = false;
  /** The mutation ids of this attempt. */
  private readonly begun = new Set<string>();
  private readonly holders = new NumberHolders((value) => this.findHolder(value));
  /** Rejected writes, by the state of the entity that they need (`stateOf`). */
  private readonly unmet = new Map<string, WriteNumber>();
  private count = 0;
  private isMarkTaken = false;
  /** A handler may have caught it. */
  private reuse: AtollError | undefined;

  /** @param prefix names the run */
  constructor(
    private readonly failover: Failover,
    private readonly sender: SessionSender,
    private readonly prefix: string,
  ) {}

  /** @param newIds the results of `newId`. Any other id of a new entity may be random */
  take(mutationId: string, changes: readonly TransactionChange[], newIds: ReadonlySet<string>): WriteNumber {
    const upserted: EntityRef[] = [];
    const targets = changes.map(({ type, id, kind, ifMatch, ifNoneMatch }) => {
      const isDerived = String(id)
        .match(uuidPattern)
        ?.some((uuid) => newIds.has(uuid));
      const entity = { type, id: String(id) };
      if (isDerived) return entity;
      if (ifNoneMatch !== undefined) return { type };
      if (kind !== 'delete' && ifMatch !== '*') upserted.push(entity);
      return entity;
    });
    this.begun.add(mutationId);
    const create = changes.find(({ ifNoneMatch }) => ifNoneMatch !== undefined);
    const created = create && { type: create.type, id: String(create.id) };
    const [type, id] = [changes[0]?.type ?? '', String(changes[0]?.id)];
    const write = { mutationId, type, id, targets, created, upserted };
    const value = this.valueFor(write);
    for (const change of changes) {
      const state = stateOf(change, change.kind !== 'delete');
      const rejected = this.unmet.get(state);
      this.unmet.delete(state);
      if (!rejected || this.holders.byNumber.has(value)) continue;
      const number = { owner: this, value: rejected.value, write };
      rejected.value = value;
      rejected.hasYielded = true;
      return number;
    }
    return { owner: this, value, write };
  }

  /**
   * Call it after `precondition_failed`. Example: an update needs its entity, so the handler creates it. In a
   * retry, that update would succeed. So the create gets the number of the update, which then meets it.
   */
  noteUnmetCondition(number: WriteNumber, changes: readonly TransactionChange[]): void {
    for (const change of changes)
      if (change.ifMatch === '*' || change.ifNoneMatch !== undefined)
        this.unmet.set(stateOf(change, change.ifMatch === '*'), number);
  }

  /** For a write with a purpose, which a retry may leave out. */
  takeMark(): WriteNumber | undefined {
    if (this.isMarkTaken) return undefined;
    this.isMarkTaken = true;
    return { owner: this, value: mark };
  }

  /** Takes the writes of a run that is repeated for those of an earlier attempt. */
  rewind(numbers: readonly WriteNumber[]): void {
    this.unmet.clear();
    for (const { value, write, hasYielded } of numbers) {
      if (value === undefined || !write) continue;
      this.begun.delete(write.mutationId);
      if (!hasYielded) this.holders.add(value, write);
    }
  }

  format(values: readonly (number | undefined)[]): string | undefined {
    return this.sender.numbersOf(this.prefix, values);
  }

  /**
   * Gives a rejected write another number, if another write has its own. The caller then sends it again.
   *
   * @throws AtollError `mutation_reused` if it may be a substitute for that write; any other `error`
   *   unchanged
   */
  async moveOn(number: WriteNumber, error: unknown): Promise<void> {
    const isReused = error instanceof RequestRejected && error.code === 'mutation_reused';
    const { holder } = (isReused ? error.problem : {}) as { readonly holder?: Holder };
    if (holder === undefined) {
      if (number.value === mark) this.isMarkTaken = false;
      if (isReused) this.reuse = error;
      throw error;
    }
    const { value } = number;
    if (value === undefined || !number.write) return void (number.value = undefined);
    const { type, id, mutationId } = holder;
    const clashes = (write: NumberedWrite): boolean =>
      !this.begun.has(mutationId) && targetsOf(write).some((target) => matches(target, holder));
    const write = clashes(number.write) ? await this.withRealCreations(number.write) : number.write;
    for (let waited = 0; clashes(write); waited += pauseMillis) {
      if (this.failover.isClosed) throw clientClosed();
      if (waited >= branchMillis) {
        this.reuse = takenEffect(
          `left out its write of ${type} "${id}", and would store another in its place`,
        );
        throw this.reuse;
      }
      await this.failover.sleep(pauseMillis);
    }
    const isKnown = this.holders.byNumber.has(value);
    this.holders.add(value, holder);
    if (!isKnown) await this.holders.lookUp(value);
    number.value = this.valueFor(write);
  }

  /**
   * Call it if the handler rejects its request. It may have decided from what an earlier attempt has written.
   *
   * @throws AtollError `mutation_reused` if that attempt got further; a retryable one if that is unknown
   */
  async checkRejection(cause: unknown): Promise<void> {
    if (this.reuse) throw this.reuse;
    if (!this.sender.tryToIdentify()) return;
    const stored = new NumberHolders((value) => this.findHolder(value));
    const [marked] = await Promise.all([
      this.hasReachedMark ? undefined : this.findHolder(mark),
      stored.lookUp(this.count),
    ]);
    // A parallel branch of this attempt can have stored a write during the lookup.
    const isLeftOut = ({ mutationId }: Holder): boolean => !this.begun.has(mutationId);
    if ((marked && !this.isMarkTaken) || [...stored.byNumber.values()].some(isLeftOut))
      throw takenEffect('left out one of its writes, and rejected the request', cause);
  }

  /**
   * Asks a region what the write creates. An update of an existing entity creates nothing. A `create` of one
   * will be rejected, so it is no substitute at all. The handler may need that rejection before it repeats
   * the holder, as in "create, or else update".
   */
  private async withRealCreations(write: NumberedWrite): Promise<NumberedWrite> {
    if (write.created && (await this.exists(write.created))) return { ...write, targets: [], upserted: [] };
    const found = await Promise.all(write.upserted.map((entity) => this.exists(entity)));
    return { ...write, upserted: write.upserted.filter((_, index) => !found[index]) };
  }

  private async exists(entity: EntityRef): Promise<boolean> {
    try {
      const { value } = await this.failover.call((region, signal) => region.read(entity, { signal }));
      return value !== null;
    } catch (error) {
      if (error instanceof RequestRejected && !error.retryable) return false;
      throw error;
    }
  }

  private async findHolder(value: number): Promise<Holder | undefined> {
    const number = this.format([value]) ?? '';
    try {
      const status = await this.failover.call((region, signal) => region.writeStatus(number, { signal }));
      const { state, mutationId, type, id } = status;
      return state === 'discarded' ? undefined : { mutationId, type, id };
    } catch (error) {
      if (error instanceof RequestRejected && !error.retryable) return undefined;
      throw error;
    }
  }

  private valueFor(write: NumberedWrite): number {
    const { holders, begun } = this;
    let value = holders.numberOf(write.mutationId);
    for (const target of targetsOf(write)) value ??= holders.findLeftOut(target, begun);
    if (value !== undefined) return value;
    do this.count += 1;
    while (holders.byNumber.has(this.count));
    return this.count;
  }
}

/** The header `Idempotency-Numbers` for the writes of one request to a region. It can name only one run. */
export function headerOf(numbers: readonly (WriteNumber | undefined)[]): string | undefined {
  const owner = (numbers.find((one) => one?.write) ?? numbers.find((one) => one?.value !== undefined))?.owner;
  return owner?.format(numbers.map((one) => (one?.owner === owner ? one.value : undefined)));
}

function targetsOf({ targets, upserted }: NumberedWrite): readonly Target[] {
  return [...targets, ...upserted.map(({ type }) => ({ type }))];
}

function stateOf({ type, id }: EntityRef, exists: boolean): string {
  return `${exists ? 'existing' : 'missing'} ${type}/${id}`;
}

function takenEffect(deviation: string, cause?: unknown): AtollError {
  const detail = `an earlier attempt of this request has taken effect, wholly or in part. This attempt has ${deviation}. Read the data before you send a new request. To make the handler repeatable, take ids from session.newId(), decide in a transaction function, or give a purpose to each write that a retry may leave out`;
  return new AtollError('mutation_reused', detail, { retryable: false, cause });
}

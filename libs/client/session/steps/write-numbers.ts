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
 * A new write thus meets each stored write that its attempt has left out, until it finds a free number.
 */
import type { EntityRef, TransactionChange } from '@atoll/api/types.js';
import { sleep } from '../../clock.js';
import { AtollError, RequestRejected } from '../../errors.js';
import type { Failover } from '../../failover.js';
import type { SessionSender } from '../session-sender.js';

/** The time that a parallel branch of the handler gets to repeat its write. Only a clash waits. */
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
  /** Absent for the mark. */
  readonly write?: {
    readonly mutationId: string;
    /** It may be a substitute for a write to one of these. Without `id`, to any entity of the type. */
    readonly targets: readonly { readonly type: string; readonly id?: string }[];
  };
}

/** The stored write that has a number. */
interface Holder extends EntityRef {
  readonly mutationId: string;
}

/** The numbers of one attempt of a request, or of one run of the work that needs units. */
export class WriteNumbers {
  /** True if this attempt has come as far as the first write with a purpose. */
  hasReachedMark = false;
  /** The mutation ids of this attempt. */
  private readonly begun = new Set<string>();
  /** Numbers up to `count` that a repeated run takes again, in descending order. */
  private free: number[] = [];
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
    const targets = changes.map(({ type, id, ifNoneMatch }) => {
      const isDerived = String(id)
        .match(uuidPattern)
        ?.some((uuid) => newIds.has(uuid));
      return ifNoneMatch === undefined || isDerived ? { type, id: String(id) } : { type };
    });
    this.begun.add(mutationId);
    return { owner: this, value: this.nextValue(), write: { mutationId, targets } };
  }

  /** For a write with a purpose, which a retry may leave out. */
  takeMark(): WriteNumber | undefined {
    if (this.isMarkTaken) return undefined;
    this.isMarkTaken = true;
    return { owner: this, value: mark };
  }

  /** Forgets the writes of a run that is repeated, so that the next run is checked like a retry. */
  rewind(numbers: readonly WriteNumber[]): void {
    for (const { write } of numbers) if (write) this.begun.delete(write.mutationId);
    this.free = [...this.free, ...numbers.flatMap(({ value }) => value ?? [])].toSorted((a, b) => b - a);
  }

  format(values: readonly (number | undefined)[]): string | undefined {
    return this.sender.numbersOf(this.prefix, values);
  }

  /**
   * Gives a rejected write the next number, if another write has its own. The caller then sends it again.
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
    const { type, id, mutationId } = holder;
    const clashes = number.write?.targets.some((one) => one.type === type && (one.id ?? id) === id);
    for (let waited = 0; clashes && !this.begun.has(mutationId); waited += pauseMillis) {
      if (waited >= branchMillis) {
        this.reuse = takenEffect(
          `left out its write of ${type} "${id}", and would store another in its place`,
        );
        throw this.reuse;
      }
      await sleep(this.failover.clock, pauseMillis);
    }
    number.value = number.write && this.nextValue();
  }

  /**
   * Call it if the handler rejects its request. It may have decided from what an earlier attempt has written.
   *
   * @throws AtollError `mutation_reused` if that attempt came further; a retryable one if that is unknown
   */
  async checkRejection(cause: unknown): Promise<void> {
    if (this.reuse) throw this.reuse;
    if (!this.sender.tryToIdentify()) return;
    const unreached = [this.free.at(-1) ?? this.count + 1, ...(this.hasReachedMark ? [] : [mark])];
    const found = await Promise.all(unreached.map((value) => this.isStored(this.format([value]) ?? '')));
    // A parallel branch of this attempt can have stored one of them during the lookup.
    if (unreached.some((value, index) => found[index] && !this.hasTaken(value)))
      throw takenEffect('left out one of its writes, and rejected the request', cause);
  }

  private hasTaken(value: number): boolean {
    return value === mark ? this.isMarkTaken : value <= this.count && !this.free.includes(value);
  }

  private async isStored(id: string): Promise<boolean> {
    try {
      const { state } = await this.failover.call((region, signal) => region.writeStatus(id, { signal }));
      return state !== 'discarded';
    } catch (error) {
      if (error instanceof AtollError && !error.retryable) return false;
      throw error;
    }
  }

  private nextValue(): number {
    return this.free.pop() ?? ++this.count;
  }
}

/** The header `Idempotency-Numbers` for the writes of one request to a region. It can name only one run. */
export function headerOf(numbers: readonly (WriteNumber | undefined)[]): string | undefined {
  const owner = (numbers.find((one) => one?.write) ?? numbers.find((one) => one?.value !== undefined))?.owner;
  return owner?.format(numbers.map((one) => (one?.owner === owner ? one.value : undefined)));
}

function takenEffect(deviation: string, cause?: unknown): AtollError {
  const detail = `an earlier attempt of this request has taken effect, wholly or in part. This attempt has ${deviation}. Read the data before you send a new request. To make the handler repeatable, take ids from session.newId(), decide in a transaction function, or give a purpose to each write that a retry may leave out`;
  return new AtollError('mutation_reused', detail, { retryable: false, cause });
}

/**
 * The four kinds of work that wait in the queues of a shard for its next batch:
 *
 * - command: a write that this region decides.
 * - event: an event of another region, to be stored and applied.
 * - replay: a request to check the waiting events of an entity again.
 * - task: any other change of the shard, such as a vote in an election.
 *
 * A "replayed" command is something else: a retry that gets the outcome of its first attempt.
 */
import type { StoredEvent, EntityRef } from '@atoll/core/events/event.js';
import type { VersionVector } from '@atoll/core/clocks/version-vector.js';
import type { Dot } from '@atoll/core/clocks/dot.js';
import type { Dependencies } from '@atoll/core/sessions/dependencies.js';
import { codeSays } from '@atoll/core/error-codes.js';
import { OperatingError } from '@atoll/core/errors.js';
import type { Clock } from '../ports/clock.js';
import type { PreparedCommand } from '../shard/prepared-command.js';
import type { ShardBatch } from '../batch/shard-batch.js';
import type { PartOutcome } from '../ports/commands.js';

/** The outcome of a command whose batch is committed (INV-2). */
export interface CommittedCommand {
  readonly dot: Dot;
  /**
   * The events that the entity includes after the write. `undefined` for a replayed command: read it from the
   * log.
   */
  readonly seen: VersionVector | undefined;
  /** Whether the write had an effect. Like `seen`, it is `undefined` for a replayed command. */
  readonly changed: boolean | undefined;
  readonly replayed: boolean;
  /** Whether the entity has concurrent values that the client has not read. */
  readonly hasUnread?: boolean;
  /** The events that the entity depends on. Only a causal command has them. */
  readonly dependencies?: Dependencies;
  /** Outcomes of the other parts of an atomic change. Absent for a replayed command. */
  readonly also?: readonly PartOutcome[];
}

/** Receives the outcome of a command. One of the methods is called, once. */
export interface CommandWaiter {
  done(committed: CommittedCommand): void;
  failed(error: OperatingError): void;
}

/** A queued command. It is answered once: with its outcome, or at its deadline with `deadline_exceeded`. */
export class CommandWork {
  readonly kind = 'command';
  readonly queuedMillis: number;
  private readonly cancel: () => void;
  private waiter: CommandWaiter | undefined;

  constructor(
    readonly command: PreparedCommand,
    readonly deadlineMillis: number,
    waiter: CommandWaiter,
    clock: Clock,
  ) {
    this.waiter = waiter;
    this.queuedMillis = clock.monotonicMillis();
    const left = Math.max(0, deadlineMillis - this.queuedMillis);
    // The error is created only at the deadline, because the stack trace of an error costs as much as
    // deciding a command.
    this.cancel = clock.after(left, () => this.reject(unansweredError()));
  }

  resolve(committed: CommittedCommand): void {
    this.takeWaiter()?.done(committed);
  }

  reject(error: OperatingError): void {
    this.takeWaiter()?.failed(error);
  }

  private takeWaiter(): CommandWaiter | undefined {
    const { waiter } = this;
    this.waiter = undefined;
    if (waiter) this.cancel();
    return waiter;
  }
}

const advice = 'the command may still be stored: retry it with the same mutation id';

/** The error at the deadline: the command may still be stored. */
export function unansweredError(): OperatingError {
  return new OperatingError('deadline_exceeded', `no response in time; ${advice}`);
}

/**
 * The error of a command whose last attempt was rejected after an earlier one got no answer. The earlier
 * attempt may still be in progress, and succeed when the escrow or the events arrive that the last one
 * needed.
 */
export function asUnknownOutcome(last: OperatingError): OperatingError {
  if (codeSays(last.code, 'leavesCommandOpen')) return last;
  const detail = `a process that received the command did not respond; ${advice}. Error of the last attempt: ${last.message}`;
  return new OperatingError('unavailable', detail, { cause: last });
}

export interface EventWork {
  readonly kind: 'event';
  readonly stored: StoredEvent;
  /**
   * The other events of an atomic group: all of them are stored, or none. If they do not continue `stored`,
   * the batch reports a fork.
   */
  readonly rest?: readonly StoredEvent[];
}

export function eventsOf({ stored, rest }: EventWork): readonly StoredEvent[] {
  return rest ? [stored, ...rest] : [stored];
}

/** A request to check the unapplied events of an entity again. */
export interface ReplayWork {
  readonly kind: 'replay';
  readonly entity: EntityRef;
}

/** Other work on a shard, done in one of its batches. It resolves after the commit of the batch. */
export interface TaskWork {
  readonly kind: 'task';
  /** Runs I/O before the batch is loaded. It must not reject. It is called again if the batch is repeated. */
  readonly before?: () => Promise<void>;
  /** The entities and mutation ids that it needs. Called when the batch is loaded. */
  readonly subjects: () => readonly { readonly entity: EntityRef; readonly mutationId: string | undefined }[];
  /** Does the work. It must be pure, because the batch may be decided more than once. */
  readonly run: (batch: ShardBatch) => unknown;
  readonly resolve: (result: unknown) => void;
  readonly reject: (error: OperatingError) => void;
}

export type Work = CommandWork | EventWork | ReplayWork | TaskWork;

function eventBytes({ stored, rest }: EventWork): number {
  const own = stored.bytes.length;
  return rest ? rest.reduce((sum, { bytes }) => sum + bytes.length, own) : own;
}

export function bytesOf(work: Work): number {
  if (work.kind === 'command') return work.command.bytes;
  return work.kind === 'event' ? eventBytes(work) : 0;
}

/**
 * Whether the item is a received event without a signature. Only the last event of a Kafka record or a
 * fetched range is signed, and its signature covers the earlier ones. So a batch should not end at such an
 * item.
 */
export function isUnsignedEvent(work: Work | undefined): boolean {
  if (work?.kind !== 'event' || work.stored.proof) return false;
  return work.rest?.some(({ proof }) => proof) !== true;
}

/**
 * The index at which the items can be split in two, near their middle, without splitting a Kafka record or a
 * fetched range; `undefined` if there is none.
 */
export function splitIndexOf(items: readonly Work[]): number | undefined {
  for (let at = Math.max(1, items.length >> 1); at < items.length; at += 1)
    if (!isUnsignedEvent(items[at - 1])) return at;
  for (let at = items.length >> 1; at > 0; at -= 1) if (!isUnsignedEvent(items[at - 1])) return at;
  return undefined;
}

/** A first-in, first-out queue. Unlike an array, it does not move the remaining items at each `shift`. */
export class Fifo<T> {
  /** The items before `head` are cleared, so that they can be collected. */
  private items: (T | undefined)[] = [];
  private head = 0;

  push(item: T): void {
    this.items.push(item);
  }

  shift(): T | undefined {
    const item = this.items[this.head];
    if (item === undefined) return undefined;
    this.items[this.head] = undefined;
    this.head += 1;
    if (this.head > 1024 && this.head * 2 > this.items.length) {
      this.items = this.items.slice(this.head);
      this.head = 0;
    }
    return item;
  }

  peek(): T | undefined {
    return this.items[this.head];
  }

  /** Puts items back in front, in their order. */
  unshift(items: readonly T[]): void {
    this.items = [...items, ...this.items.slice(this.head)];
    this.head = 0;
  }

  drain(): readonly T[] {
    const all = this.items.slice(this.head) as T[];
    this.items = [];
    this.head = 0;
    return all;
  }

  get length(): number {
    return this.items.length - this.head;
  }
}

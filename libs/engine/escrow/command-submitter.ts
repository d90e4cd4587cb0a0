import type { Dot } from '@atoll/core/clocks/dot.js';
import { union } from '@atoll/core/clocks/version-vector.js';
import { assert } from '@atoll/core/encoding/assert.js';
import { OperatingError } from '@atoll/core/errors.js';
import type { Event } from '@atoll/core/events/event.js';
import type { CommittedCommand } from '../executor/work-items.js';
import type { WorkQueue } from '../executor/work-queue.js';
import { sleep } from '../ports/clock.js';
import type { PartOutcome } from '../ports/commands.js';
import type { DecidedCommand } from '../protocol/command-codec.js';
import { mapStorageErrors } from '../runtime/errors.js';
import { EventLookups } from '../shard/event-lookups.js';
import type { PreparedCommand } from '../shard/prepared-command.js';
import type { EscrowTransfers } from './escrow-transfers.js';
import type { RegionContext } from '../runtime/region-context.js';
import type { Wait } from '../overload/waiting-calls.js';
import { NumberUnsettled } from '../shard/write-numbers.js';

interface RejectedCommand {
  readonly shard: number;
  readonly command: PreparedCommand;
  readonly wait: Wait;
}

export interface CommandSubmitterParts {
  readonly workQueue: WorkQueue;
  readonly escrowTransfers: EscrowTransfers;
}

/** Pause before a command that waits for other regions is decided again. */
const retryPauseMillis = 50;

/**
 * Submits commands to a shard that this process owns, and handles the rejections that waiting can resolve.
 * The caller alternates `submit` and `waitAfter` until its deadline.
 *
 * The main case is a bounded counter, such as stock. A region may spend only its own part of the units, its
 * escrow. If a command needs 5 and this region holds 3, the batch rejects it. `waitAfter` then requests units
 * from other regions, and the next attempt can succeed.
 */
export class CommandSubmitter {
  private readonly events: EventLookups;

  constructor(
    private readonly context: RegionContext,
    private readonly parts: CommandSubmitterParts,
  ) {
    this.events = new EventLookups(context);
  }

  /**
   * Submits a command once, and resolves after its commit.
   *
   * @throws OperatingError why it was rejected. `waitAfter` says whether to try again.
   */
  async submit(shard: number, command: PreparedCommand, deadlineMillis: number): Promise<DecidedCommand> {
    const { workQueue, escrowTransfers } = this.parts;
    if (command.isDryRun) {
      const tried = await workQueue.submit(shard, command, deadlineMillis);
      assert(hasFullOutcome(tried), 'a dry run is never replayed');
      return tried;
    }
    // A command can give units to another region. `checkGrant` can reject it if commands here wait for these
    // units. `pauseShares` keeps this region from requesting them back at once.
    escrowTransfers.checkGrant(shard, command);
    escrowTransfers.pauseShares(command);
    const committed = await workQueue.submit(shard, command, deadlineMillis);
    if (escrowTransfers.hasEscrow(command)) escrowTransfers.prefetch(shard, command);
    if (hasFullOutcome(committed)) return committed;
    return { ...committed, ...(await this.readOutcome(shard, committed.dot)) };
  }

  /**
   * Waits until a rejected command may succeed, for `leftMillis` at most. `undefined`: the error is final.
   *
   * @throws OperatingError overloaded
   */
  waitAfter(error: OperatingError, rejected: RejectedCommand, leftMillis: number): Promise<void> | undefined {
    const { clock, progress } = this.context;
    const { command, wait } = rejected;
    // A dry run must change nothing, but a transfer of escrow would store events.
    if (command.isDryRun && error.code === 'insufficient_escrow') return undefined;
    switch (error.code) {
      case 'not_caught_up':
        if (!wait.tryTakeSlot()) return undefined;
        if (error instanceof NumberUnsettled) return sleep(clock, Math.min(leftMillis, retryPauseMillis));
        return progress.next(leftMillis);
      // All regions must first apply an earlier event, such as the delete of an entity that is now created
      // again.
      case 'not_yet_stable':
        wait.takeSlot();
        return sleep(clock, Math.min(leftMillis, retryPauseMillis));
      case 'insufficient_escrow':
        return this.obtainEscrow(error, rejected, clock.monotonicMillis() + leftMillis);
      default:
        return undefined;
    }
  }

  /**
   * @throws OperatingError insufficient_escrow, with the responses of the other regions, if waiting cannot
   *   help or the deadline has passed
   */
  private async obtainEscrow(
    error: OperatingError,
    { shard, command, wait }: RejectedCommand,
    deadlineMillis: number,
  ): Promise<void> {
    const { clock } = this.context;
    const { escrowTransfers } = this.parts;
    const wanted = escrowTransfers.missingEscrow(shard, command, error);
    if (wanted === undefined) throw error;
    wait.takeSlot();
    const { isExhausted, results } = await escrowTransfers.acquire(
      wanted,
      command.operations,
      deadlineMillis,
    );
    if (!isExhausted && clock.monotonicMillis() < deadlineMillis) return;
    const { fields, properties } = error;
    const regions = [
      ...new Set([...(properties.regions as readonly string[]), ...escrowTransfers.silentRegions()]),
    ];
    throw new OperatingError(error.code, error.message + results, {
      fields,
      properties: { ...properties, regions },
    });
  }

  /**
   * The events of a stored command, which have consecutive numbers. An event that was compacted is
   * `undefined`.
   *
   * @param dot the id of its first event
   * @throws OperatingError
   */
  readEvents(shard: number, dot: Dot): Promise<readonly (Event | undefined)[]> {
    return mapStorageErrors(async () => {
      const first = await this.events.find(shard, dot);
      const others = Array.from({ length: (first?.group?.size ?? 1) - 1 }, (_, index) =>
        this.events.find(shard, { ...dot, seq: dot.seq + index + 1 }),
      );
      return [first, ...(await Promise.all(others))];
    });
  }

  /** The outcome of a command that was stored before, from its events. */
  private async readOutcome(
    shard: number,
    dot: Dot,
  ): Promise<Pick<DecidedCommand, 'seen' | 'changed' | 'also'>> {
    const [first, ...others] = await this.readEvents(shard, dot);
    const { seen, changed } = outcomeAfter(first, dot);
    const also = others.map((event, index) => outcomeAfter(event, { ...dot, seq: dot.seq + index + 1 }));
    return also.length === 0 ? { seen, changed } : { seen, changed, also };
  }
}

/**
 * Whether the outcome is complete. For a retry of a stored command, the batch returns only the id (dot) of
 * its event, and `readOutcome` reads the rest.
 */
export function hasFullOutcome(committed: CommittedCommand): committed is CommittedCommand & DecidedCommand {
  return committed.seen !== undefined;
}

function outcomeAfter(event: Event | undefined, dot: Dot): PartOutcome {
  const own = new Map([[dot.actor, dot.seq]]);
  return { dot, seen: event ? union(event.context, own) : own, changed: event?.noop !== true };
}

import { inNextTurn } from '@atoll/adapters/system/next-turn.js';
import { turnRequestsMax } from '@atoll/engine/overload/request-queue.js';

/** A turn sends this share of a long queue. So the queue holds at most the arrivals of a few turns. */
const sharePerTurn = 1 / 4;

/**
 * Spreads rejections over the next turns of the event loop. A rejected client sends its next request at once,
 * so immediate rejections would fill every turn, and keep out new connections and accepted requests
 * (ADR 0014).
 *
 * Each rejection still costs CPU time. If plain HTTP callers send two or three times the capacity of the
 * process, rejections can take all its time. Probes can then fail, although `next-turn.ts` lets new
 * connections go first.
 */
export class Rejections {
  private readonly waiting: (() => void)[] = [];

  add(send: () => void): void {
    if (this.waiting.push(send) === 1) inNextTurn(() => this.sendSome());
  }

  private sendSome(): void {
    const due = this.waiting.splice(0, Math.max(turnRequestsMax, this.waiting.length * sharePerTurn));
    if (this.waiting.length > 0) inNextTurn(() => this.sendSome());
    for (const send of due) send();
  }
}

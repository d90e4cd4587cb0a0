import type { Actor } from '@atoll/core/clocks/dot.js';
import { OperatingError } from '@atoll/core/errors.js';
import { PeerUnavailable } from '@atoll/engine/ports/peers.js';
import { decodeResponse, encodeRequest, type DatabaseResponse } from '@atoll/engine/protocol/messages.js';
import { testHashing } from '../harness/memory-auth.js';
import { check } from './commit-checks.js';

const question = Buffer.from(encodeRequest({ kind: 'database' }, testHashing));

/**
 * PROTOCOL §9: a region acknowledges no write once more than half of the other regions have answered that they removed it. Empty,
 * stopped, joining and unchecked databases do not count. This class sees the answers as they arrive in one process.
 */
export class RemovalAnswers {
  private readonly last = new Map<string, DatabaseResponse>();
  private removedBy: readonly string[] | undefined;

  constructor(
    private readonly actor: Actor,
    private readonly others: readonly string[],
    private readonly tally: (situation: string) => void,
  ) {}

  /** @returns whether this answer is the deciding one */
  received(region: string, request: Uint8Array, payload: Uint8Array): boolean {
    const response = question.equals(request) && readAnswer(payload);
    if (!response || this.removedBy) return false;
    this.last.set(region, response);
    const counted = this.others.filter((other) => {
      const { isStopped, isJoining, isChecking } = this.last.get(other) ?? {};
      return !isStopped && !isJoining && !isChecking;
    });
    const removing = counted.filter((other) =>
      this.last.get(other)?.removed.some(([, actors]) => actors.includes(this.actor)),
    );
    if (removing.length <= counted.length / 2) return false;
    this.removedBy = removing;
    this.tally('removal answered');
    if (removing.length <= this.others.length / 2) this.tally('removal answered beside a lost database');
    return true;
  }

  /** Only a process that has stopped rejects all writes from now on, whether or not a client sends one in this run. */
  checkStopped(isStopped: boolean): void {
    check(
      isStopped,
      `§9: ${this.actor} can acknowledge writes, although ${this.removedBy?.join()} answered that it is removed`,
    );
  }
}

/** `undefined`: a rejection, or a malformed response. */
function readAnswer(payload: Uint8Array): DatabaseResponse | undefined {
  try {
    const response = decodeResponse(payload, testHashing);
    return response.kind === 'database' ? response : undefined;
  } catch (error) {
    if (error instanceof OperatingError || error instanceof PeerUnavailable) return undefined;
    throw error;
  }
}

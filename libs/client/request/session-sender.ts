import { randomUUID } from 'node:crypto';
import { invalidRequest } from '../base/errors.js';
import { newMutationId } from './mutation-id.js';
import type { RequestIds } from './request-ids.js';

/** The user of a session, and the ids of its request if that has a key. */
export interface Sender {
  readonly user: string | undefined;
  readonly ids: RequestIds | undefined;
}

/** A sender that is not known yet when the session is created. */
export interface LateSender {
  readonly hasKey: boolean;
  /** The first call sets the user of the session. Later calls throw if the user has changed. */
  readonly identify: () => Sender;
}

/** Gives the steps of a session their ids: derived from the key of its request, or random without one. */
export class SessionSender {
  readonly canBeRetried: boolean;
  private readonly late: LateSender | undefined;
  private known: Sender | undefined;

  constructor(sender: Sender | LateSender) {
    if ('identify' in sender) this.late = sender;
    else this.known = sender;
    this.canBeRetried = 'identify' in sender ? sender.hasKey : sender.ids !== undefined;
  }

  /** Unknown until the first id of a `LateSender`. */
  get user(): string | undefined {
    return this.known?.user;
  }

  /** @param region named by a random id */
  mutationId(step: string, region: string): string {
    return this.identify()?.idOf(step) ?? newMutationId(region);
  }

  /** The idempotency key of a call to another service. */
  callKey(step: string, region: string): string {
    return this.identify()?.keyOf(step) ?? newMutationId(region);
  }

  entityId(step: string): string {
    return this.identify()?.entityIdOf(step) ?? randomUUID();
  }

  /** See `RequestIds.numbersOf`. */
  numbersOf(prefix: string, numbers: readonly (number | undefined)[]): string | undefined {
    return this.known?.ids?.numbersOf(prefix, numbers);
  }

  /** False if the request cannot have written, because its key has no user or no known content. */
  tryToIdentify(): boolean {
    try {
      return this.identify() !== undefined;
    } catch {
      return false;
    }
  }

  /** See `LateSender.identify`. */
  identify(): RequestIds | undefined {
    if (this.late) this.known = this.late.identify();
    return this.known?.ids;
  }
}

/**
 * Returns the id of a user as a string. It rejects a plain object, which would give all users the same id.
 */
export function userIdOf(user: string | number | null | undefined): string | undefined {
  const id = user?.toString();
  if (id === '[object Object]') throw invalidRequest('user: expected the id of the user, got an object');
  return id;
}

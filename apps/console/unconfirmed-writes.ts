import { AtollError } from '@atoll/client/admin';
import { formatError } from './format.js';

/** Sends one write to a region. Each call has the same mutation id and the same operations. */
export type PreparedWrite<Result> = (region: string) => Promise<Result>;

/** Whether a write may have taken effect in spite of this error. */
const isInconclusive = ({ code, retryable }: AtollError): boolean =>
  retryable || code === 'unavailable' || code === 'internal';

/** The error of a write for a user, who must know whether it is safe to try again. */
export function formatWriteError(error: AtollError): string {
  const reason = formatError(error);
  return isInconclusive(error)
    ? `Not confirmed. Try again here: it takes effect only once. ${reason}`
    : reason;
}

/**
 * The writes whose outcome is unknown, for example because the response was lost. If the user repeats such an
 * intention, the same write is sent again, and the regions execute it only once.
 */
export class UnconfirmedWrites<Result> {
  private readonly writes = new Map<string, PreparedWrite<Result>>();

  /** The next attempt is a new write. Only for one that is harmless if an earlier attempt took effect. */
  forget(intention: string): void {
    this.writes.delete(intention);
  }

  /**
   * @param intention is equal for two attempts of the user at the same change
   * @param prepare is called unless the intention has an unconfirmed write
   */
  async send(
    intention: string,
    region: string,
    prepare: () => PreparedWrite<Result> | Promise<PreparedWrite<Result>>,
  ): Promise<Result> {
    const earlier = this.writes.get(intention);
    const write = earlier ?? (await prepare());
    this.writes.delete(intention);
    try {
      return await write(region);
    } catch (error) {
      // The rejection of a retry says nothing about the first attempt, which may have reached another region.
      if (earlier || (error instanceof AtollError && isInconclusive(error)))
        this.writes.set(intention, write);
      throw error;
    }
  }
}

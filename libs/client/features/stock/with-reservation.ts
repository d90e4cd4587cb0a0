import type { FieldOperation, WriteResult } from '@atoll/api/types.js';
import { parseDot, regionOf } from '@atoll/core/clocks/dot.js';
import { originOf } from '@atoll/core/events/mutation-id.js';
import { AtollError, OutcomeUnknown } from '../../base/errors.js';
import { digestOf } from '../../request/request-ids.js';
import { checkedOptions } from '../../base/check-arguments.js';
import { asRetryable, attemptWork, checkSteps, type UnitSteps } from './attempt-work.js';
import {
  checkKeyAge,
  checkPurpose,
  failureIn,
  findWrite,
  isNoteOfFailure,
  noteOf,
  otherUnits,
} from './earlier-attempt.js';
import type { SessionContext } from '../../session/session-context.js';
import { unitNames, type Units } from './take-units.js';

export interface ReservedUnits extends Units {
  /** The reservation expires after this time. At most 30 days. */
  readonly forMillis: number;
}

/** The functions of `Session.withReservation`. */
export interface ReservationSteps<T> extends UnitSteps<T> {
  /** Undoes completed work, because the reservation ended before it was confirmed. */
  compensate(result: T, reason: AtollError): Promise<void>;
}

/** The result of `withReservation`: either the reservation was confirmed, or the work was undone. */
export type ReservationOutcome<T> =
  | { readonly kind: 'confirmed'; readonly result: T }
  /** The reservation had ended, and the work was undone. */
  | { readonly kind: 'compensated'; readonly reason: AtollError };

/**
 * See `Session.withReservation`.
 *
 * ```
 *   reserve ──▶ work ──▶ confirm ──▶ confirmed
 *                │          └── the reservation has ended ──▶ compensate
 *                └── a declared rejection ──▶ cancel
 * ```
 *
 * Confirm and cancel share one mutation id, and their notes differ. A retried request looks that id up, and
 * so ends as the first attempt did, also while the region of the reservation is down.
 */
export async function withReservation<T>(
  context: SessionContext,
  purpose: string,
  units: ReservedUnits,
  steps: ReservationSteps<T>,
): Promise<ReservationOutcome<T>> {
  checkPurpose(purpose);
  checkSteps('withReservation', steps, ['work', 'compensate', 'isRejection']);
  const checked = checkedOptions(units, [...unitNames, 'forMillis']);
  return context.steps.run(
    { kind: 'reserve', purpose, content: digestOfUnits(checked) },
    async (step, storedNothing) => {
      context.warnings?.checkCall('withReservation');
      const reservation = new Reservation(context, step, purpose, checked);
      // The work of a confirmed reservation runs only for its result.
      if (await reservation.wasConfirmedBefore())
        return workAndSettle(context, reservation, undefined, steps);
      const dot = await reservation.reserve().catch((error: unknown) => {
        storedNothing();
        throw error;
      });
      return workAndSettle(context, reservation, dot, steps);
    },
  );
}

function digestOfUnits({ type, id, field, by }: Units): string {
  return digestOf([type, id, field, String(by)]);
}

/** @param dot that of the reservation; `undefined` if an earlier attempt has confirmed it */
async function workAndSettle<T>(
  context: SessionContext,
  reservation: Reservation,
  dot: string | undefined,
  steps: ReservationSteps<T>,
): Promise<ReservationOutcome<T>> {
  const { purpose } = reservation;
  const outcome = await attemptWork(purpose, steps);
  if (outcome.kind !== 'done') {
    if (dot === undefined) throw outcome.error;
    if (outcome.kind === 'rejected') await reservation.cancel(dot, outcome.error);
    else if (!context.sender.canBeRetried) await confirmUnknownWork(reservation, dot, outcome.error);
    throw outcome.error;
  }
  try {
    const reason = dot === undefined ? undefined : await reservation.confirm(dot);
    if (reason === undefined) return { kind: 'confirmed', result: outcome.result };
    await steps.compensate(outcome.result, reason);
    return { kind: 'compensated', reason };
  } catch (error) {
    // After an ordinary error, the caller would start again with a new key, and do the work twice.
    throw asRetryable(purpose, error, 'The work is done, but confirming or compensating it failed');
  }
}

/** No retry will confirm a reservation without a key, and its expiry would offer units that may be sold. */
async function confirmUnknownWork(reservation: Reservation, dot: string, failure: AtollError): Promise<void> {
  const reason = await reservation.confirm(dot).catch((error: unknown) => error);
  if (reason === undefined) return;
  const advice = `The reservation ${dot} was not confirmed, so the units go on sale again when it expires; check the work, and compensate it`;
  throw new OutcomeUnknown(reservation.purpose, new AggregateError([failure, reason]), advice);
}

/** The region of the reservation that these operations confirm or cancel, if any. */
export function regionOfReservation(operations: readonly FieldOperation[]): string | undefined {
  const id = operations.find(({ op }) => op === 'confirm' || op === 'cancel')?.['reservation'];
  return typeof id === 'string' ? regionOfDot(id) : undefined;
}

/**
 * Rejections of a confirmation that prove that the units are not taken. `mutation_reused`: another attempt
 * has cancelled.
 */
const endedCodes: ReadonlySet<string> = new Set(['reservation_not_found', 'mutation_reused']);

/** The writes of one reservation. The region names it by the dot of the reserving event. */
class Reservation {
  /** Tells these units from others for the same purpose. */
  private readonly subject: string;

  constructor(
    private readonly context: SessionContext,
    private readonly step: string,
    readonly purpose: string,
    private readonly units: ReservedUnits,
  ) {
    this.subject = `${purpose} (${digestOfUnits(units)})`;
  }

  /**
   * @throws AtollError the failure of an earlier attempt that cancelled; `mutation_reused` if it confirmed
   *   other units
   */
  async wasConfirmedBefore(): Promise<boolean> {
    if (!this.context.sender.canBeRetried) return false;
    const { earlier } = await findWrite(this.context.failover, this.settleId());
    if (earlier === undefined) return false;
    if (earlier.note === this.confirmNote) return true;
    throw isNoteOfFailure(earlier.note) ? failureIn(earlier.note) : otherUnits(this.purpose);
  }

  /**
   * A reservation whose mutation id does not name its region may be a duplicate. It can be confirmed only
   * when all regions store it, so that is awaited before the work begins. Without an idempotency key, each
   * region gets an id of its own instead: a reservation whose response is lost just expires.
   */
  async reserve(): Promise<string> {
    const { context } = this;
    const { type, id, field, by, forMillis } = this.units;
    await checkKeyAge(context.failover, this.reserveId());
    const change = {
      operations: [{ field, op: 'reserve', by, forMillis }],
      note: `units reserved for ${this.subject}`,
    };
    const ids = new Map<string, string>();
    const { dot } = await context.write([{ type, id }], {}, (region, call) => {
      const mutationId = ids.get(region.region) ?? this.reserveId(region.region);
      ids.set(region.region, mutationId);
      const acks = originOf(mutationId)?.region === region.region ? undefined : 'all';
      return region.change({ type, id }, change, { ...call, mutationId, acks });
    });
    return dot;
  }

  /** @returns the reason if the reservation has ended without a confirmation */
  async confirm(dot: string): Promise<AtollError | undefined> {
    const reason = await this.confirmAttempt(dot);
    if (reason === undefined || !this.context.sender.canBeRetried) return reason;
    // Attempts of the request may have reserved in two regions. Only one of them has an effect.
    const effective = await this.effectiveAttempt(dot);
    return effective === undefined || effective === dot ? reason : this.confirmAttempt(effective);
  }

  /** Cancels the reservation. An `AtollError` is ignored, because the reservation then expires by itself. */
  async cancel(dot: string, failure: unknown): Promise<void> {
    try {
      await this.settle('cancel', dot, noteOf(failure));
    } catch (error) {
      if (!(error instanceof AtollError)) throw error;
    }
  }

  private async confirmAttempt(dot: string): Promise<AtollError | undefined> {
    try {
      await this.settle('confirm', dot, this.confirmNote);
      return undefined;
    } catch (error) {
      if (error instanceof AtollError && endedCodes.has(error.code)) return error;
      throw error;
    }
  }

  /** Asks the region of an attempt: it knows all other attempts before it rejects a confirmation. */
  private async effectiveAttempt(dot: string): Promise<string | undefined> {
    try {
      const { attempts } = await this.context.failover.call(
        (region, signal) => region.writeStatus(this.reserveId(), { signal }),
        { onlyRegion: regionOfDot(dot) },
      );
      return attempts.find(({ state }) => state !== 'duplicate' && state !== 'discarded')?.dot;
    } catch (error) {
      if (error instanceof AtollError && error.code === 'write_not_found') return undefined;
      throw error;
    }
  }

  /**
   * It depends only on the reservation. Other changes that the session has seen must not delay it until that
   * expires.
   */
  private settle(op: 'confirm' | 'cancel', reservation: string, note: string): Promise<WriteResult> {
    const { type, id, field } = this.units;
    const reservedIn = regionOfDot(reservation);
    const mutationId = this.settleId(reservedIn);
    const change = { operations: [{ field, op, reservation }], note };
    return this.context.write([{ type, id }], { reservedIn, isIndependent: true }, (region, call) =>
      region.change({ type, id }, change, { ...call, mutationId }),
    );
  }

  private get confirmNote(): string {
    return `units taken for ${this.subject}`;
  }

  private reserveId(region?: string): string {
    return this.context.steps.mutationId(`${this.step} reserve`, region);
  }

  private settleId(region?: string): string {
    return this.context.steps.mutationId(`${this.step} settle`, region);
  }
}

function regionOfDot(text: string): string | undefined {
  const actor = parseDot(text)?.dot.actor;
  return actor === undefined ? undefined : regionOf(actor);
}

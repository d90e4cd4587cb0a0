/**
 * A retry of a request may make another write than its first attempt did, for example with a new random id.
 * Its mutation id then differs too. So a client also numbers the writes of a request, and a region gives each
 * number to one command only, its holder (PROTOCOL §5).
 *
 * The record of a number is a second mutation record of the holder's first event. So it has the same
 * uniqueness in the database, and expires at the same time. Its `digest` is the mutation id of the holder.
 *
 * The record identifies a transaction only by its first entity. So a retry that leaves out the transaction,
 * and changes only another of its entities, is not rejected.
 */
import { sameDot } from '@atoll/core/clocks/dot.js';
import { OperatingError } from '@atoll/core/errors.js';
import type { EntityStore } from '../ports/stores/entity-store.js';
import type { MutationRow } from '../ports/stores/mutation-store.js';
import { undecidedReason, type ShardStore, type UnappliedRow } from '../ports/stores/shard-store.js';

/** A mutation id has no spaces, so it never collides with the id of the record of a number. */
const recordPrefix = 'number ';

export function recordIdOf(writeNumber: string): string {
  return recordPrefix + writeNumber;
}

/** @param record the mutation record of the event that has the number */
export function recordOfNumber(writeNumber: string, record: MutationRow): MutationRow {
  const { id, caller, entity, shard, dot, groupIndex, createdMillis } = record;
  return { id: recordIdOf(writeNumber), digest: id, caller, entity, shard, dot, groupIndex, createdMillis };
}

export function holderIdOf(ofNumber: MutationRow): string {
  return ofNumber.digest;
}

/** Whether two records belong to the same event. */
export function isSameEvent(a: MutationRow, b: MutationRow): boolean {
  return a.shard === b.shard && sameDot(a.dot, b.dot);
}

/**
 * Finds the records of numbers whose holder has lost its own record. They hold nothing. A process of version
 * 0.1 leaves such an orphan when it discards an event, and expiry can delete the two records at different
 * times.
 *
 * @throws LogUnavailable
 */
export async function findOrphans(
  store: EntityStore,
  ofNumbers: readonly MutationRow[],
): Promise<readonly MutationRow[]> {
  if (ofNumbers.length === 0) return [];
  const { mutations } = await store.readForBatch({ entities: [], mutations: ofNumbers.map(holderIdOf) });
  const records = Map.groupBy(mutations, ({ id }) => id);
  return ofNumbers.filter((row) => !records.get(holderIdOf(row))?.some((own) => isSameEvent(own, row)));
}

/**
 * Whether the database has a record of a number that one of these new records takes.
 *
 * @throws LogUnavailable
 */
export async function isAnyNumberTaken(
  store: EntityStore,
  records: readonly MutationRow[],
): Promise<boolean> {
  const ofNumbers = records.filter(({ id }) => id.startsWith(recordPrefix));
  if (ofNumbers.length === 0) return false;
  const { mutations } = await store.readForBatch({ entities: [], mutations: ofNumbers.map(({ id }) => id) });
  return mutations.some((row) => ofNumbers.some(({ id, caller }) => id === row.id && caller === row.caller));
}

/** The unapplied events of one entity that are searched. */
const unappliedRowsMax = 1_000;

/**
 * Finds the records of numbers whose holder is a strong write that a new leader may still discard.
 *
 * @throws LogUnavailable
 */
export async function findUndecided(
  store: ShardStore,
  ofNumbers: readonly MutationRow[],
): Promise<readonly MutationRow[]> {
  const undecided: MutationRow[] = [];
  for (const row of ofNumbers) {
    const unapplied = await store.unapplied({ entity: row.entity, limit: unappliedRowsMax });
    if (isUndecided(unapplied.find(({ dot }) => sameDot(dot, row.dot)))) undecided.push(row);
  }
  return undecided;
}

export function isUndecided(row: UnappliedRow | undefined): boolean {
  return row?.reason === undecidedReason;
}

/** The error for a command whose number has this record. */
export function numberTaken(ofNumber: MutationRow): OperatingError {
  const { type, id } = ofNumber.entity;
  const detail = `an earlier attempt of this request has stored another write in the place of this one, to ${type}/${id}; a retry must make the same writes as the first attempt`;
  const holder = { mutationId: holderIdOf(ofNumber), type, id };
  return new OperatingError('mutation_reused', detail, { properties: { holder } });
}

/**
 * The holder of a number is undecided, or the batch deletes its record. `mutation_reused` would say that the
 * request has taken effect. The holder may be in a shard of another process, so the command polls.
 */
export class NumberUnsettled extends OperatingError {
  constructor() {
    super('not_caught_up', 'another write of this request is not decided yet, or was just discarded');
  }
}

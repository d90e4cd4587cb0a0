/**
 * The ways in which reading the events of an entity can fail. They are returned as values, because each
 * concerns only one entity, and callers react differently: background work can skip the entity, while a
 * request fails with `errorOf`.
 */
import { formatDot, type Dot } from '@atoll/core/clocks/dot.js';
import type { VersionVector } from '@atoll/core/clocks/version-vector.js';
import { OperatingError } from '@atoll/core/errors.js';
import { entityKey, type EntityRef } from '@atoll/core/events/event.js';
import type { Telemetry } from '../ports/telemetry.js';
import { isStorageError } from '../runtime/errors.js';

/** The log of an entity cannot be used until an operator acts. */
export interface LogFault {
  /**
   * `damaged`: stored data is altered or missing. `unreadable`: it is intact, and only a later release can
   * read it.
   */
  readonly kind: 'damaged' | 'unreadable';
  /** The id of the faulty event. It is absent if the fault is in a stored state. */
  readonly dot?: Dot;
  /** The version of the entity's row. Present only if the fault is that this row disagrees with the log. */
  readonly wrongVersion?: VersionVector;
  /** A sentence without a full stop, which names the entity. */
  readonly detail: string;
}

export type EventFault = LogFault & { readonly dot: Dot };

/** The read needs events that the base snapshot has replaced, or that were erased. */
export interface Compacted {
  readonly kind: 'compacted';
  readonly detail: string;
}

/**
 * `too-long`: the events exceed a limit on their number or size. `stopped`: the caller has ended the read.
 */
export interface Unfinished<Kind = 'too-long' | 'stopped'> {
  readonly kind: Kind;
  readonly detail: string;
}

/** A replay of intact events has thrown. The cause is unknown: a bug in Atoll, or a wrong snapshot. */
interface Failed {
  readonly kind: 'failed';
  readonly detail: string;
}

export type ReadFailure = LogFault | Compacted | Unfinished | Failed;

/** @param what such as `its checkpoint cannot be decoded` */
export function damaged(entity: EntityRef, what: string): LogFault {
  return { kind: 'damaged', detail: `The log of ${entityKey(entity)} is damaged: ${what}` };
}

export function damagedEvent(
  { entity, shard }: { readonly entity: EntityRef; readonly shard: number },
  dot: Dot,
  how: 'altered' | 'missing',
): EventFault {
  return { ...damaged(entity, `event ${formatDot(dot, shard)} is ${how}`), dot };
}

export function damagedRow(
  entity: EntityRef,
  how: 'is missing' | 'has a different version than its log',
): LogFault {
  return { kind: 'damaged', detail: `The row of ${entityKey(entity)} is damaged: it ${how}` };
}

export function unreadable(entity: EntityRef, dot?: Dot): LogFault {
  const detail = `The log of ${entityKey(entity)} has changes that only a later release can read`;
  return { kind: 'unreadable', detail, ...(dot && { dot }) };
}

export function formatMillis(millis: number): string {
  // eslint-disable-next-line no-restricted-globals -- it formats a stored time, and reads no clock
  return new Date(millis).toISOString();
}

export function compacted(entity: EntityRef, { untilMillis }: { readonly untilMillis: number }): Compacted {
  const since = formatMillis(untilMillis);
  const detail = `The history of ${entityKey(entity)} reaches back to ${since}. Earlier events were compacted`;
  return { kind: 'compacted', detail };
}

export function purged(entity: EntityRef): Compacted {
  return { kind: 'compacted', detail: `${entityKey(entity)} was deleted, and its history was purged` };
}

export function tooLong(entity: EntityRef): Unfinished<'too-long'> {
  return { kind: 'too-long', detail: `The history of ${entityKey(entity)} is too long to be read at once` };
}

export function stopped(entity: EntityRef): Unfinished<'stopped'> {
  const detail = `The history of ${entityKey(entity)} is too long to be read within the maximum wait`;
  return { kind: 'stopped', detail };
}

/**
 * Turns an error of a background replay into a `Failed` value. Otherwise one entity would stop the process
 * after each start, and could not be repaired. The error is logged, and does not count as damage.
 *
 * @throws LogUnavailable
 */
export async function orFailed<Result>(
  telemetry: Telemetry,
  entity: EntityRef,
  replay: Promise<Result>,
): Promise<Result | Failed> {
  try {
    return await replay;
  } catch (error) {
    if (isStorageError(error) || !(error instanceof Error)) throw error;
    if (!(error instanceof OperatingError)) telemetry.count('unexpected_errors_total', { during: 'replay' });
    telemetry.log('error', 'the replay of an entity failed', {
      entity: entityKey(entity),
      stack: error.stack,
    });
    return { kind: 'failed', detail: `The replay of ${entityKey(entity)} has failed: ${error.message}` };
  }
}

/** The error for a client. */
export function errorOf({ kind, detail }: ReadFailure): OperatingError {
  switch (kind) {
    case 'damaged':
      return new OperatingError('entity_damaged', `${detail}. Use another region, and notify an operator.`);
    case 'unreadable':
      return new OperatingError('entity_quarantined', `${detail}. Deploy that release again.`);
    case 'compacted':
      return new OperatingError('history_compacted', `${detail}.`);
    case 'too-long':
      return new OperatingError('too_large', `${detail}.`);
    case 'failed':
      return new OperatingError('internal', `${detail}.`);
    case 'stopped':
      return new OperatingError('deadline_exceeded', `${detail}.`);
  }
}

import { RequestRejected } from '@atoll/client/admin';
import { messageOf } from '@atoll/core/errors.js';
import { hint } from './hints.js';

/** Numbers, durations and texts for display. */

/** A shorter wait needs no explanation. */
export const noticeableMillis = 300;

export { formatList } from '@atoll/client/admin';

const lengthMax = 120;

/** The beginning of a string that is too long for a line. */
export const shorten = (text: string): string =>
  text.length <= lengthMax ? text : `${text.slice(0, lengthMax).toWellFormed()}…`;

export const formatCount = (count: number): string => count.toLocaleString('en').replaceAll(',', '\u202f');

export const formatEntities = (count: number): string =>
  count === 1 ? '1 entity' : `${formatCount(count)} entities`;

export function formatAge(millis: number): string {
  if (millis < 1_000) return `${Math.max(0, Math.round(millis))} ms`;
  const seconds = Math.round(millis / 1000);
  if (seconds < 120) return `${seconds} s`;
  return seconds < 7_200 ? `${Math.round(seconds / 60)} min` : `${Math.round(seconds / 3600)} h`;
}

export function formatMoment(moment: number | string): string {
  return `${new Date(moment).toISOString().slice(0, 19).replace('T', ' at ')} UTC`;
}

/** The name of a caller. It is empty if the regions have no access tokens, and thus no names. */
export function callerName(caller: string | null, user: string | null = null): string {
  const name = caller === 'local' ? '' : (caller ?? 'the region itself');
  return [name, user].filter(Boolean).join(' for ');
}

/** Formats an error for a visitor, without the error code. */
export function formatError(error: unknown): string {
  return error instanceof RequestRejected ? hint(error.problem.detail) : messageOf(error);
}

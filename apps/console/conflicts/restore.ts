import type { Conflict, WriteResult } from '@atoll/api/types.js';
import type { Restoration } from '@atoll/client/admin';
import { changeEntity, deleteEntity, readConflicts, RequestFailed } from '../console-client.js';
import { addressOf, type EntityPlace } from './describe-conflict.js';

/** The open conflict of a place. Unlike in a list of many entities, it includes what a delete removed. */
export async function readOpen(
  region: string,
  place: EntityPlace,
  after?: string,
): Promise<Conflict | undefined> {
  const { type, entityId: id, field } = place;
  const { conflicts, next } = await readConflicts(region, { type, id, field, after });
  const found = conflicts.find((conflict) => addressOf(conflict) === addressOf(place));
  return found ?? (next === null ? undefined : readOpen(region, place, next));
}

/**
 * Writes if the entity still has this version.
 *
 * @returns `warning` names the fields that were not restored; it is empty if there are none
 * @throws RequestFailed also if the restoration has no write
 */
export async function sendRestoration(
  region: string,
  { type, entityId: id }: EntityPlace,
  restoration: Restoration,
  version: string,
): Promise<{ readonly write: WriteResult; readonly warning: string }> {
  if ('reason' in restoration)
    throw new RequestFailed('invalid_request', `Nothing was written: ${restoration.reason}.`);
  const { kind, operations, left, mutationId } = restoration;
  const write = await (kind === 'delete'
    ? deleteEntity(region, { type, id }, version)
    : changeEntity(
        restoration.region ?? region,
        { type, id },
        { operations, observed: version },
        { ifMatch: version, mutationId },
      ));
  return {
    write,
    warning: left
      .map(
        ({ field, reason }) => `${field === '*' ? 'The whole entity' : field} was not restored: ${reason}.`,
      )
      .join(' '),
  };
}

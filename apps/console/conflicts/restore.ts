import type {
  Conflict,
  ConflictSide,
  EntityTypeDescription,
  JsonObject,
  WriteResult,
} from '@atoll/api/types.js';
import {
  AtollError,
  conditionOfRestore,
  fieldsOfPastRestore,
  fitToRelease,
  newMutationId,
  restoreSide,
  savedTextOf,
  unchangedFieldsInBrowser,
  type Restoration,
} from '@atoll/client/admin';
import { sameValue } from '@atoll/core/encoding/canonical-json.js';
import { definitionOf } from '@atoll/core/policies/definition-of.js';
import { operationIn } from '@atoll/core/policies/policy-definition.js';
import { valueAt } from '@atoll/core/policies/resolve-operation.js';
import { clientOf } from '../cli-requests.js';
import { readConflicts, type EntityHere } from '../region-reads.js';
import type { PreparedWrite } from '../unconfirmed-writes.js';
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
 * Whether the entity already has what a side of a past conflict wrote, for example after its restore. The
 * restore of an open conflict always has an effect: it ends the conflict.
 */
export function isInEffect(
  type: EntityTypeDescription | undefined,
  conflict: Conflict,
  side: ConflictSide,
  present: EntityHere | undefined,
): boolean {
  const value = present?.value;
  if (!type || !value || conflict.metBy === null) return false;
  const restoration = restoreSide(type, conflict, side, present);
  // An increment that lost to a delete is not written again while the entity exists.
  if ('reason' in restoration) return restoration.reason.includes('could count twice');
  const text = savedTextOf(conflict, side);
  if (text !== undefined) return valueAt(value, [conflict.field, ...conflict.path]) === text;
  return restoration.operations.every(({ field, ...operation }) => {
    const definition = definitionOf(type.fields[field]?.policy);
    const before = value[field] ?? definition.initial;
    const after = operationIn(definition, operation)?.preview(before, operation);
    return after !== undefined && sameValue(before, after);
  });
}

export interface Restored {
  readonly write: WriteResult;
  /** Names the fields that were not restored. It is empty if there are none. */
  readonly warning: string;
}

/**
 * Prepares a write that fails if another write has come first.
 *
 * @param version what the user saw
 * @param conflict absent if the user changes an own decision: the entity must then have the version
 * @param shown the entity that the user saw. A past conflict depends only on the fields of it that are
 *   written
 * @throws AtollError also if the restoration has no write
 */
export async function prepareRestoration(
  region: string,
  { type, entityId: id }: EntityPlace,
  planned: Restoration,
  version: string,
  conflict: Conflict | undefined,
  shown?: { readonly value: JsonObject | null; readonly type: EntityTypeDescription },
): Promise<PreparedWrite<Restored>> {
  const restoration = await fitToWriter(planned, type);
  if ('reason' in restoration)
    throw new AtollError('invalid_request', `Nothing was written: ${restoration.reason}.`, {
      retryable: false,
    });
  const { kind, operations, left, mutationId = newMutationId(restoration.region ?? region) } = restoration;
  const fields = conflict && shown && fieldsOfPastRestore(conflict, restoration, shown.value);
  const unchanged = fields && (await unchangedFieldsInBrowser(shown.value, fields, shown.type.fields));
  const ofVersion = conflict ? conditionOfRestore(conflict, version) : { ifMatch: version };
  const options = { mutationId, ...(unchanged ? { conditions: { unchanged } } : ofVersion) };
  const warning = left
    .map(({ field, reason }) => `${field === '*' ? 'The whole entity' : field} was not restored: ${reason}.`)
    .join(' ');
  return async (answering) => {
    const client = clientOf(restoration.region ?? answering);
    const write = await (kind === 'delete'
      ? client.remove({ type, id }, options)
      : client.change({ type, id }, { operations, observed: version, restoring: true }, options));
    return { write, warning };
  };
}

async function fitToWriter(planned: Restoration, type: string): Promise<Restoration> {
  if ('reason' in planned || planned.region === undefined) return planned;
  const there = (await clientOf(planned.region).types()).find(({ name }) => name === type);
  return fitToRelease(planned, planned.region, there);
}

/** Checks that releases differ only in what their clients see and write (PROTOCOL §12). */
import { dotKey } from '@atoll/core/clocks/dot.js';
import { compare } from '@atoll/core/clocks/version-vector.js';
import { policyOf } from '@atoll/core/crdt/field-key.js';
import { sameValue } from '@atoll/core/encoding/canonical-json.js';
import { isObject, type Json, type JsonObject } from '@atoll/core/encoding/json.js';
import { declaredName } from '@atoll/core/entity/declared-fields.js';
import { decodeEntity } from '@atoll/core/entity/entity-state.js';
import type { EntityType, EntityTypes } from '@atoll/core/entity/entity-type.js';
import { entityKey, type Event } from '@atoll/core/events/event.js';
import type { ReadOutcome } from '@atoll/engine/reads/read-result.js';
import type { MemoryDatabase } from '@atoll/adapters/memory/memory-database.js';
import { addressField, floorOf } from '../world/entity-types.js';
import { check, isBookkeepingEvent } from './commit-checks.js';
import type { ObservedWorld } from './observed-world.js';

const fieldKey = /\w+:((lww|mv|max|min|status|g?counter|awset|rwset|text)\b|(flag|map|bounded)\()/;

/** @param text a response, an error or a published record */
export function checkNoKey(text: string): void {
  const [key] = fieldKey.exec(text) ?? [];
  check(key === undefined, `§12: a client receives the field key ${key} in ${text.slice(0, 500)}`);
}

/** A read has exactly the fields that its process declares. */
export function checkDeclaredFields({ fields }: EntityType, { entity, value, conflicts }: ReadOutcome): void {
  const [shown, declared] = [
    Object.keys(value ?? {})
      .sort()
      .join(),
    [...fields.keys()].sort().join(),
  ];
  check(
    !value || shown === declared,
    `§12: ${entityKey(entity)} is shown with ${shown}, not with ${declared}`,
  );
  for (const { field } of conflicts)
    check(
      field === '*' || fields.has(field),
      `§12: ${entityKey(entity)} is shown with a conflict in ${field}`,
    );
}

/** No release drops the floor of an address, when it stores or shows one. */
export function checkAddress(address: Json | undefined): void {
  if (!isObject(address)) return;
  check(
    address['floor'] === floorOf(address['street'] as string),
    `§12: the address ${JSON.stringify(address)} has lost its floor`,
  );
}

/** @param declared the types of the process that has created the event, if it still runs */
export function checkOwnEvent(
  { tally }: ObservedWorld,
  database: MemoryDatabase,
  event: Event,
  declared: EntityTypes | undefined,
): void {
  const type = declared?.get(event.entity.type) ?? { fields: new Map() };
  const isHidden = (key: Event['changes'][number]['fieldKey']): boolean =>
    declared !== undefined && !declaredName(type, key);
  for (const { fieldKey: key, change } of event.changes) {
    if (key === `${addressField}:lww`) checkAddress((change as JsonObject)['value']);
    if (isHidden(key) && isBookkeepingEvent(event)) tally('escrow of a hidden counter moved');
  }
  const row = event.kind === 'delete' && database.entities.get(entityKey(event.entity));
  if (!row) return;
  const { seen, attempts, fields } = decodeEntity(JSON.parse(row.state) as Json);
  const hasSeenAll = compare(seen, new Map(event.context).set(event.dot.actor, event.dot.seq)) === 'equal';
  if (!hasSeenAll || attempts.has(dotKey(event.dot))) return;
  for (const [key, field] of fields) {
    const policy = policyOf(key);
    if (isHidden(key)) tally('hidden field deleted');
    check(
      sameValue(policy.value(field), policy.value(policy.initial())),
      `§12: the delete ${dotKey(event.dot)} leaves ${JSON.stringify(policy.value(field))} in ${key} of ${entityKey(event.entity)}`,
    );
  }
}

import type { ChangedPage, HistoryPage, ListedEntity } from '@atoll/api/types.js';
import { formatDot, regionOf } from '@atoll/core/clocks/dot.js';
import { effectsOf } from '@atoll/core/conflicts/unseen-effects.js';
import type { TextState } from '@atoll/core/crdt/text/text-state.js';
import { assert } from '@atoll/core/encoding/assert.js';
import { decodeBase64, encodeBase64 } from '@atoll/core/encoding/base64.js';
import { declaredField, named, unknownField, type Named } from '@atoll/core/entity/declared-fields.js';
import type { EntityType, EntityTypes } from '@atoll/core/entity/entity-type.js';
import type { ChangeStamp } from '@atoll/core/entity/period-changes.js';
import { OperatingError, ordinaryOutcome, type ErrorCode } from '@atoll/core/errors.js';
import type { FieldChange } from '@atoll/core/events/event.js';
import { definitionOf } from '@atoll/core/policies/definition-of.js';
import type { ChangedEntity } from '@atoll/engine/ports/point-in-time.js';
import type { HistoryEntry } from '@atoll/engine/reads/event-history.js';
import type { ReadOutcome } from '@atoll/engine/reads/read-result.js';
import { typeNamed } from '@atoll/engine/shard/committed-entities.js';
import { encodeVersion, epochField, vectorObject } from '../operations/result.js';
import { inCanonicalOrder } from './canonical-order.js';
import type { MergedValues } from './merged-values.js';
import { restorableValue } from './restorable-value.js';

/** The fields that a response has; `undefined`: all. */
export type Select = readonly string[] | undefined;

/**
 * @param given in a URL, a string with commas
 * @throws OperatingError unknown_field
 */
export function readSelect(type: EntityType, given: Select | string, path = '/select'): Select {
  const isInUrl = typeof given === 'string';
  const names = isInUrl ? given.split(',').filter((name) => name !== '') : given;
  const unknown = names?.find((name) => !type.fields.has(name));
  if (unknown === undefined) return names && [...new Set(names)].sort();
  const [code, detail] = ['unknown_field', unknownField(type, unknown)] as const;
  throw new OperatingError(code, detail, {
    fields: [{ path: isInUrl ? '/query/select' : path, code, detail }],
  });
}

function removalVersions({
  erasures,
  floor,
}: ReadOutcome): Pick<ListedEntity, 'erasureVersion' | 'purgeVersion'> {
  return {
    ...(erasures && { erasureVersion: encodeVersion(erasures) }),
    ...(floor && { purgeVersion: encodeVersion(floor) }),
  };
}

export function listedEntity(values: MergedValues, outcome: ReadOutcome, select: Select): ListedEntity {
  const { entity, value, seen, conflicts, quarantined, stalenessMillis: stalenessMs } = outcome;
  const selected =
    value && select ? Object.fromEntries(select.map((name) => [name, value[name] ?? null])) : value;
  return {
    type: entity.type,
    id: entity.id,
    value: values.forClients(entity, selected),
    version: encodeVersion(seen),
    seen: vectorObject(seen),
    conflicts: conflicts.map(({ field, path }) => ({ field, path })),
    ...removalVersions(outcome),
    quarantined,
    ...epochField(outcome),
    stalenessMs,
  };
}

export function changesForClients(changes: readonly Named<FieldChange>[]): Named<FieldChange>[] {
  return changes.map(({ field, change }) => ({ field, change: inCanonicalOrder(change) }));
}

/** The highest staleness; absent if that of any entity is unknown. */
export function highestStaleness(outcomes: readonly ReadOutcome[]): { readonly stalenessMs?: number } {
  let stalenessMs = 0;
  for (const { stalenessMillis } of outcomes) {
    if (stalenessMillis === null) return {};
    stalenessMs = Math.max(stalenessMs, stalenessMillis);
  }
  return outcomes.length === 0 ? {} : { stalenessMs };
}

/** @throws OperatingError invalid_request, level_not_available, unknown_field */
export function textDifferences(
  types: EntityTypes,
  { entity, fields }: ReadOutcome,
  stateVectors: Readonly<Record<string, string>>,
): ListedEntity['texts'] {
  const type = types.get(entity.type);
  assert(type !== undefined, 'the type of an entity that was read is known');
  if (fields === undefined)
    throw new OperatingError(
      'level_not_available',
      'A strong read cannot return text documents. Read them at level quorum.',
    );
  const rejection = (code: ErrorCode, name: string, detail: string): OperatingError =>
    new OperatingError(code, detail, { fields: [{ path: `/texts/${name}`, code, detail }] });
  const differences = Object.entries(stateVectors).map(([name, base64]) => {
    const field = declaredField(type, name);
    if (!field) throw rejection('unknown_field', name, unknownField(type, name));
    const { fieldKey, policy } = field;
    if (definitionOf(policy.description).kind !== 'text')
      throw rejection('invalid_request', name, `${type.name}.${name} is not a text field.`);
    const { content } = (fields.get(fieldKey) ?? policy.initial()) as TextState;
    const stateVector = decodeBase64(base64);
    const difference = stateVector && content.differenceFrom(stateVector);
    if (!difference)
      throw rejection(
        'invalid_request',
        name,
        `Expected the result of Y.encodeStateVector for ${name}, as base64.`,
      );
    const { update, stateVector: present } = difference;
    return [name, { update: encodeBase64(update), stateVector: encodeBase64(present) }] as const;
  });
  return Object.fromEntries(differences);
}

export function changedEntity(
  values: MergedValues,
  types: EntityTypes,
  { entity, shard, value, seen, inPeriod }: ChangedEntity,
): ChangedPage['entities'][number] {
  const present = { ...entity, value: values.forClients(entity, value), version: encodeVersion(seen) };
  if (inPeriod instanceof OperatingError)
    return {
      ...present,
      first: null,
      deleted: false,
      earlier: null,
      restorable: null,
      left: [],
      later: null,
      error: inPeriod.message,
    };
  const stamp = ({ dot, time: { wallMillis, counter }, caller }: ChangeStamp) => ({
    dot: formatDot(dot, shard),
    time: { wallMillis, counter },
    caller,
  });
  const { first, hasDelete, later } = inPeriod.summary;
  const earlier = values.forClients(entity, inPeriod.value);
  const type = typeNamed(entity.type, types);
  return {
    ...present,
    first: stamp(first),
    deleted: hasDelete,
    earlier,
    ...restorableValue(type, { ...inPeriod, earlier, present: present.value }),
    later: later ? stamp(later) : null,
    error: null,
  };
}

/**
 * `seen` is empty if the region knows no event of the entity, and `version` lets the client write on top of
 * that state.
 */
export function notFound(outcome: ReadOutcome, session: string, absence?: string): OperatingError {
  const { entity, seen, quarantined, stalenessMillis: stalenessMs } = outcome;
  const unknown = `was never written${outcome.floor ? ', or was deleted and purged' : ''}, as far as this region knows.`;
  const detail =
    seen.size === 0 ? unknown : 'is deleted, has passed its deadline, or nothing was added to it yet.';
  return ordinaryOutcome('not_found', `${entity.type}/${entity.id} ${absence ?? detail}`, {
    seen: vectorObject(seen),
    version: encodeVersion(seen),
    session,
    quarantined,
    stalenessMs,
    ...removalVersions(outcome),
    ...epochField(outcome),
  });
}

export function historyEntry(
  type: EntityType,
  { event, hash, bytes, state, reason, lost }: HistoryEntry,
): HistoryPage['entries'][number] {
  return {
    dot: formatDot(event.dot, event.shard),
    origin: regionOf(event.dot.actor),
    kind: event.erasure === undefined ? event.kind : 'erase',
    changes: changesForClients(named(type, event.changes)),
    effects: state === 'applied' ? effectsOf(type, event) : [],
    context: vectorObject(event.context),
    observed: event.observed === undefined ? null : vectorObject(event.observed),
    time: { wallMillis: event.time.wallMillis, counter: event.time.counter },
    schemaVersion: event.schemaVersion,
    mutationId: event.mutation.id,
    met: named(type, event.met ?? []).map((conflict) => ({
      field: conflict.field,
      path: conflict.path,
      kept: conflict.kept.map((dot) => formatDot(dot, event.shard)),
      lost: conflict.lost.map((dot) => formatDot(dot, event.shard)),
    })),
    metOmitted: event.metOmitted ?? 0,
    lost,
    hash,
    prev: event.prev,
    bytes,
    trace: event.trace ?? null,
    caller: event.caller ?? null,
    user: event.user ?? null,
    note: event.note ?? null,
    ...(event.domainEvent && { event: event.domainEvent }),
    ...(event.metadata && { metadata: event.metadata }),
    state,
    reason: reason ?? null,
  };
}

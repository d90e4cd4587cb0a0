import { formatDot, regionOf, type Dot } from '@atoll/core/clocks/dot.js';
import { isKept, type ConflictingChange } from '@atoll/core/conflicts/is-kept.js';
import type { Json } from '@atoll/core/encoding/json.js';
import { everyField } from '@atoll/core/conflicts/footprints.js';
import { fieldsLeftToUsers } from '@atoll/core/conflicts/left-to-users.js';
import { resolvedBy } from '@atoll/core/conflicts/resolutions.js';
import { unknownField } from '@atoll/core/entity/decide-change.js';
import type { EntityTypes } from '@atoll/core/entity/entity-type.js';
import { isRemovedType, shownChange } from '@atoll/core/entity/removed-fields.js';
import { OperatingError } from '@atoll/core/errors.js';
import { canonicalText, compareUtf8 } from '@atoll/core/encoding/canonical-json.js';
import type {
  ConflictPosition,
  ConflictQuery,
  ConflictRow,
  FieldRef,
} from '@atoll/engine/ports/event-log.js';
import { countedConflictsMax, pageBytesMax } from '@atoll/api/limits.js';
import type { ConflictDecision } from '@atoll/api/requests.js';
import type { ConflictResponse, ConflictSummaryResponse } from '@atoll/api/responses.js';
import type { Result } from './result.js';
import { assertType, shownTypes, valueForClients } from './entities.js';
import type { ApiContext } from './api-context.js';
import { inCanonicalOrder } from './canonical-order.js';
import { nextInRegion, readPlace } from './region-pages.js';

export interface ConflictsPage {
  readonly type?: string | undefined;
  readonly id?: string | undefined;
  readonly field?: string | undefined;
  readonly decision?: ConflictDecision | undefined;
  readonly unresolved: boolean;
  readonly after?: string | undefined;
  readonly limit: number;
}

export function conflictOperations(context: ApiContext) {
  const { service, region, types } = context;

  return {
    async conflicts(page: ConflictsPage) {
      if (page.type !== undefined) assertType(context, page.type);
      const rows = await service.conflicts(conflictQuery(context, page));
      const changes = rows.flatMap(({ lowChange, highChange }) => [lowChange, highChange]);
      const bytes = changes.reduce((sum: number, one) => sum + Buffer.byteLength(canonicalText(one)), 0);
      const last = rows.length < page.limit && bytes < pageBytesMax ? undefined : rows.at(-1);
      const next = last === undefined ? null : nextInRegion(region, `${last.detectedMillis}.${last.id}`);
      const shown = rows.filter((row) => isShown(types, row));
      return { body: { conflicts: shown.map((row) => conflictResponse(context, row)), next, region } };
    },

    async conflictSummary(): Promise<Result<ConflictSummaryResponse>> {
      const fields = chooseFields(types, {});
      const counts = await service.countConflicts(fields, countedConflictsMax);
      const decisions = new Map(fields.map((one) => [`${one.type} ${one.field}`, one.decision]));
      const found = counts.map((count) => ({
        ...count,
        decision: decisions.get(`${count.type} ${count.field}`) ?? 'rule',
      }));
      found.sort(
        (a, b) => b.entities - a.entities || compareUtf8(a.type, b.type) || compareUtf8(a.field, b.field),
      );
      return { body: { fields: found, region } };
    },

    async conflict(id: string): Promise<Result<ConflictResponse>> {
      const row = await service.conflict(id);
      if (row === undefined || !isShown(types, row))
        throw new OperatingError('conflict_not_found', `There is no conflict '${id}' here.`);
      if (row.field !== everyField) return { body: conflictResponse(context, row) };
      const removed = await service.removedValue(row);
      return {
        body: { ...conflictResponse(context, row), removed: valueForClients(context, row.entity, removed) },
      };
    },
  };
}

function isShown(types: EntityTypes, { entity, field }: ConflictRow): boolean {
  const type = types.get(entity.type);
  return !type || !(isRemovedType(type) || type.fields.get(field)?.isRemoved);
}

/** @throws OperatingError invalid_request, page_of_other_region, unknown_field */
function conflictQuery({ region, types }: ApiContext, page: ConflictsPage): ConflictQuery {
  const { type, id, field, decision, unresolved, after, limit } = page;
  const chosen = field === undefined && decision === undefined ? undefined : chooseFields(types, page);
  const common = {
    limit,
    bytesMax: pageBytesMax,
    onlyUnresolved: unresolved,
    ...(after === undefined ? {} : { after: readPosition(region, after) }),
  };
  if (type !== undefined && id !== undefined) {
    const fields = chosen?.map((one) => one.field);
    return { ...common, entity: { type, id }, ...(fields && { fields }) };
  }
  if (chosen !== undefined) return { ...common, openIn: chosen };
  return { ...common, ...(type === undefined ? {} : { type }) };
}

interface DecidedField extends FieldRef {
  readonly decision: ConflictDecision;
}

/** The declared fields that match, and `*` of each type for deletes. @throws OperatingError unknown_field */
function chooseFields(
  types: EntityTypes,
  { type, field, decision }: Pick<ConflictsPage, 'type' | 'field' | 'decision'>,
): readonly DecidedField[] {
  const declared = shownTypes({ types }).filter(({ name }) => type === undefined || name === type);
  return declared.flatMap((one) => {
    const names = [everyField, ...one.fields.keys()].filter((name) => !one.fields.get(name)?.isRemoved);
    if (field !== undefined && !names.includes(field)) {
      const detail = unknownField(one, field);
      const error = { path: '/query/field', code: 'unknown_field', detail } as const;
      throw new OperatingError(error.code, detail, { fields: [error] });
    }
    const leftToUsers = fieldsLeftToUsers(one);
    return names
      .map((name): DecidedField => ({
        type: one.name,
        field: name,
        decision: leftToUsers.includes(name) ? 'user' : 'rule',
      }))
      .filter((found) => field === undefined || found.field === field)
      .filter((found) => decision === undefined || found.decision === decision);
  });
}

function readPosition(region: string, after: string): ConflictPosition {
  const [millis, id = ''] = readPlace(region, after, /^(\d{1,15})\.(.+)$/s);
  return { detectedMillis: Number(millis), id };
}

/** A side as the event log stores it. */
interface StoredSide {
  readonly kind: 'update' | 'delete';
  readonly changes: readonly Json[];
  /** The field of each change. Only in a conflict with a delete. */
  readonly fields?: readonly string[];
  readonly wallMillis: number;
  readonly counter: number;
  readonly caller: string | null;
  readonly note: string | null;
}

function conflictResponse({ types }: ApiContext, row: ConflictRow): ConflictResponse {
  const { id, shard, entity, field, policy, low, high, lowChange, highChange, detectedMillis } = row;
  const resolver = resolvedBy(row.resolutions);
  const type = types.get(entity.type);
  const [lowSide, highSide] = [lowChange, highChange] as unknown as readonly [StoredSide, StoredSide];
  const shownChanges = ({ changes, fields }: StoredSide): readonly Json[] =>
    changes
      .map((change, index) => shownChange(type, fields?.[index] ?? field, change))
      .filter((change) => change !== undefined);
  const sideOf = (dot: Dot, own: StoredSide, other: ConflictingChange): ConflictResponse['low'] => ({
    dot: formatDot(dot, shard),
    region: regionOf(dot.actor),
    time: { wallMillis: own.wallMillis, counter: own.counter },
    caller: own.caller,
    note: own.note,
    change: inCanonicalOrder({ changes: shownChanges(own), kind: own.kind }),
    kept: type === undefined ? null : isKept(type, field, changeOf(dot, own), other),
  });
  return {
    id,
    type: entity.type,
    entityId: entity.id,
    field,
    policy,
    low: sideOf(low, lowSide, changeOf(high, highSide)),
    high: sideOf(high, highSide, changeOf(low, lowSide)),
    resolvedBy: resolver === null ? null : formatDot(resolver, shard),
    detectedMillis,
  };
}

function changeOf({ actor }: Dot, { kind, changes, wallMillis, counter }: StoredSide): ConflictingChange {
  return { kind, changes, time: { wallMillis, counter, actor } };
}

import { hash } from 'node:crypto';
import { encodeReadTag } from '@atoll/api/etag.js';
import type { ResponseOf } from '@atoll/api/operations.js';
import type { entityOperations } from '@atoll/api/operations/entities.js';
import type { ChangedPage, HistoryPage, ListedEntity, QueryPage } from '@atoll/api/types.js';
import { formatDot, parseDot, regionOf } from '@atoll/core/clocks/dot.js';
import { effectsOf } from '@atoll/core/conflicts/unseen-effects.js';
import type { TextState } from '@atoll/core/crdt/text/text-state.js';
import { assert } from '@atoll/core/encoding/assert.js';
import { decodeBase64, encodeBase64 } from '@atoll/core/encoding/base64.js';
import { declaredField, named, unknownField, type Named } from '@atoll/core/entity/declared-fields.js';
import { OperatingError, type ErrorCode } from '@atoll/core/errors.js';
import type { ChangeStamp } from '@atoll/core/entity/period-changes.js';
import { isDeclared, type EntityType } from '@atoll/core/entity/entity-type.js';
import type { FieldChange } from '@atoll/core/events/event.js';
import type { ChangedEntity } from '@atoll/engine/ports/point-in-time.js';
import {
  countedEntitiesMax,
  countedEntriesMax,
  pageBytesMax,
  pageSizeDefault,
  pageSizeMax,
  scannedPerMatch,
} from '@atoll/api/limits.js';
import { definitionOf } from '@atoll/core/policies/definition-of.js';
import type { HistoryEntry } from '@atoll/engine/reads/event-history.js';
import { TooStale } from '@atoll/engine/reads/fresh-reads.js';
import type { ReadOutcome } from '@atoll/engine/reads/read-result.js';
import type { ReadOptions } from '@atoll/engine/reads/reader.js';
import { typeNamed } from '@atoll/engine/shard/committed-entities.js';
import type { RequestContext } from '../request-context.js';
import { encodeVersion, epochField, vectorObject, type Result } from '../result.js';
import type { ApiContext } from '../api-context.js';
import type { Call, Handlers } from '../call.js';
import { inCanonicalOrder } from './canonical-order.js';
import { valueForClients } from './merged-value.js';
import { nextInRegion, readArrival } from './region-pages.js';
import { restorableValue } from './restorable-value.js';

export function entityHandlers(context: ApiContext): Handlers<keyof typeof entityOperations> {
  const { service, region } = context;

  return {
    async GetEntity({ request, path: ref, query }) {
      const select = readSelect(assertType(context, ref.type), query.select);
      const outcome = await service.reader.read(ref, readOptions(request)).catch(throwTooStale);
      return entityResult(context, request, outcome, select);
    },

    async GetEntityAt({ request, path: ref, query }) {
      const select = readSelect(assertType(context, ref.type), query.select);
      const before = query.before === undefined ? undefined : parseDot(query.before);
      const moment = before ? { before } : { atMillis: Date.parse(query.at ?? '') };
      const outcome = await service.pointInTime.read(ref, moment, readOptions(request)).catch(throwTooStale);
      return entityResult(context, request, outcome, select, 'did not exist then.');
    },

    async ListChangedEntities({ request, path: { type }, body: { since, until, caller, ...page } }) {
      assertType(context, type);
      const deadline = performance.now() + request.maxWaitMillis;
      await service.queries.awaitLevel(type, readOptions(request)).catch(throwTooStale);
      const maxWaitMillis = Math.max(0, deadline - performance.now());
      const untilMillis = until === undefined ? Infinity : Date.parse(until);
      const period = { sinceMillis: Date.parse(since), untilMillis, caller };
      const query = { ...page, type, period, bytesMax: pageBytesMax };
      const { entities, next } = await service.pointInTime.changed(query, { maxWaitMillis });
      const changed = await service.reader.slices.map(entities, (one) => changedEntity(context, one));
      return { body: { entities: changed, next: next ?? null, region } };
    },

    async GetEntities({ request, path: { type }, body: { ids, texts, select: names } }) {
      const select = readSelect(assertType(context, type), names);
      const refs = ids.map((id) => ({ type, id }));
      const outcomes = await service.reader.readMany(refs, readOptions(request)).catch(throwTooStale);
      const session = sessionAfter(context, request, outcomes);
      const entities = await service.reader.slices.map(outcomes, (outcome) =>
        texts
          ? { ...listedEntity(context, outcome, select), texts: textDifferences(context, outcome, texts) }
          : listedEntity(context, outcome, select),
      );
      const body = { entities, next: null, region, session };
      return { body, session, ...highestStaleness(outcomes) };
    },

    async ListEntities({ request, path: { type }, query: page }) {
      const known = page.removed ? assertKnownType(context, type) : assertType(context, type);
      const select = readSelect(known, page.select);
      await waitForSession(context, request, type);
      const position = await service.barriers.positionBeforeRead();
      const { outcomes, isLast } = await service.reader.list(type, page.after, {
        limit: page.limit,
        bytesMax: pageBytesMax,
        withDeleted: page.deleted,
        select,
        withUndeclared: page.removed,
      });
      const next = isLast ? null : (outcomes.at(-1)?.entity.id ?? null);
      const entities = await service.reader.slices.map(outcomes, (outcome) => ({
        ...listedEntity(context, outcome, select),
        ...(page.removed && { removed: inCanonicalOrder(outcome.undeclared ?? {}) }),
      }));
      return {
        body: { entities, next, region, session: request.session ?? null, position },
        session: request.session,
        ...highestStaleness(outcomes),
      };
    },

    QueryEntities: (call) => query(context, call),

    async GetHistory({ path: ref, query: { limit, after } }) {
      const type = assertType(context, ref.type);
      const before = after === undefined ? {} : { before: readArrival(region, after) };
      const entries = await service.history.ofEntity(ref, { limit, bytesMax: pageBytesMax, ...before });
      const bytes = entries.reduce((sum, entry) => sum + entry.bytes, 0);
      const isLast = entries.length < limit && bytes < pageBytesMax;
      const next = isLast ? null : nextInRegion(region, String(entries.at(-1)?.arrival));
      // After the page, so that it covers a compaction at the same time.
      const untilMillis = await service.history.compactedUntilMillis(ref);
      const compactedUntil = untilMillis === undefined ? null : new Date(untilMillis).toISOString();
      const shown = await service.reader.slices.map(entries, (entry) => historyEntry(type, entry));
      return { body: { ...ref, entries: shown, next, compactedUntil, region } };
    },
  };
}

async function query(
  context: ApiContext,
  { request, path: { type }, body }: Call<'QueryEntities'>,
): Promise<Result<QueryPage>> {
  const { level, session: before, maxWaitMillis } = request;
  const { count: isCounted, withPositions, ...page } = body;
  const select = readSelect(assertType(context, type), body.select);
  const [values = []] = Object.values(body.in ?? {});
  const countMaxPerKey = Math.min(countedEntitiesMax, Math.floor(countedEntriesMax / values.length));
  const limits = {
    bytesMax: pageBytesMax,
    countMax: isCounted ? countedEntitiesMax : undefined,
    countMaxPerKey,
    scannedMax: Math.min(pageSizeMax, Math.max(pageSizeDefault, scannedPerMatch * body.limit)),
  };
  const options = { level, maxWaitMillis, ...(before !== undefined && { session: before }) };
  const position = await context.service.barriers.positionBeforeRead();
  const {
    outcomes,
    next = null,
    count,
    counts,
    normalized,
    positions,
    scanned,
    session,
    stalenessMillis,
  } = await context.service.queries.query(type, { ...page, ...limits }, options).catch(throwTooStale);
  const entities = await context.service.reader.slices.map(outcomes, (outcome) =>
    listedEntity(context, outcome, select),
  );
  return {
    body: {
      entities,
      next,
      ...(count !== undefined && { count }),
      ...(counts && {
        counts: counts.map((count, at) => ({
          value: values[at] ?? null,
          count,
          isCapped: count === countMaxPerKey,
        })),
      }),
      ...(withPositions && { positions: positions() }),
      ...(body.filter && { scanned }),
      ...(normalized && { normalized }),
      region: context.region,
      session,
      position,
    },
    session,
    ...(stalenessMillis !== null && { stalenessMs: stalenessMillis }),
  };
}

/** The fields that a response has; `undefined`: all. */
type Select = readonly string[] | undefined;

/** @param given in a URL, a string with commas @throws OperatingError unknown_field */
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

/** @throws OperatingError not_caught_up, level_not_available; entity_quarantined for an event of the type that the session has seen */
async function waitForSession(
  { service }: ApiContext,
  { level, session, maxWaitMillis }: RequestContext,
  type: string,
): Promise<void> {
  if (level.kind !== 'eventual' && level.kind !== 'session')
    throw new OperatingError(
      'level_not_available',
      'A list is read at level eventual or session. Read the entities with POST …/get for other levels.',
    );
  if (level.kind === 'session' && session !== undefined)
    await service.queries.awaitSession(type, session, { maxWaitMillis });
}

/** The types that the release declares. */
export function shownTypes({ types }: Pick<ApiContext, 'types'>): readonly EntityType[] {
  return [...types.values()].filter(isDeclared);
}

/** @throws OperatingError unknown_type, also for a type that only the catalog has */
export function assertType(context: ApiContext, name: string): EntityType {
  const type = assertKnownType(context, name);
  if (isDeclared(type)) return type;
  const detail = `The release in this region does not declare the entity type '${name}'. Clients can only delete its entities.`;
  throw new OperatingError('unknown_type', detail);
}

/** @throws OperatingError unknown_type */
export function assertKnownType(context: ApiContext, name: string): EntityType {
  const type = context.types.get(name);
  if (type) return type;
  const names = shownTypes(context)
    .map((one) => one.name)
    .join(', ');
  throw new OperatingError('unknown_type', `There is no entity type '${name}'. The types are ${names}.`);
}

export function changesForClients(changes: readonly Named<FieldChange>[]): Named<FieldChange>[] {
  return changes.map(({ field, change }) => ({ field, change: inCanonicalOrder(change) }));
}

function readOptions({ level, session, maxWaitMillis, failsFast }: RequestContext): ReadOptions {
  const required = level.kind === 'eventual' ? undefined : session;
  return { level, maxWaitMillis, failsFast, ...(required !== undefined && { session: required }) };
}

/** The highest staleness; absent if that of any entity is unknown. */
function highestStaleness(outcomes: readonly ReadOutcome[]): { readonly stalenessMs?: number } {
  let stalenessMs = 0;
  for (const { stalenessMillis } of outcomes) {
    if (stalenessMillis === null) return {};
    stalenessMs = Math.max(stalenessMs, stalenessMillis);
  }
  return outcomes.length === 0 ? {} : { stalenessMs };
}

function throwTooStale(error: unknown): never {
  if (!(error instanceof TooStale)) throw error;
  const { stalenessMillis: stalenessMs, regions } = error.freshness;
  throw new OperatingError(error.code, error.message, { properties: { stalenessMs, regions } });
}

/** One session token that covers that of the request and the results of the reads. */
function sessionAfter(
  { service }: ApiContext,
  { level, session }: RequestContext,
  outcomes: readonly ReadOutcome[],
): string {
  // At these levels, the session of the request is part of each read.
  const isCovered = outcomes.length > 0 && (level.kind === 'session' || level.kind === 'causal');
  const previous = session === undefined || isCovered ? [] : [session];
  const [first] = outcomes;
  if (first !== undefined && outcomes.length === 1 && previous.length === 0) return first.session;
  return service.sessions.combine([...previous, ...outcomes.map(({ after }) => after)]);
}

/** @throws OperatingError invalid_request, level_not_available, unknown_field */
function textDifferences(
  { types }: ApiContext,
  { entity, fields }: ReadOutcome,
  stateVectors: Readonly<Record<string, string>>,
): ListedEntity['texts'] {
  const type = types.get(entity.type);
  assert(type !== undefined, 'the type of an entity that was read is known');
  if (fields === undefined)
    throw new OperatingError('level_not_available', 'A strong read has no texts. Read them at level quorum.');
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

export function listedEntity(context: ApiContext, outcome: ReadOutcome, select: Select): ListedEntity {
  const { entity, value, seen, conflicts, quarantined, stalenessMillis: stalenessMs } = outcome;
  const selected =
    value && select ? Object.fromEntries(select.map((name) => [name, value[name] ?? null])) : value;
  return {
    type: entity.type,
    id: entity.id,
    value: valueForClients(context, entity, selected),
    version: encodeVersion(seen),
    seen: vectorObject(seen),
    conflicts: conflicts.map(({ field, path }) => ({ field, path })),
    ...(outcome.erasures && { erasureVersion: encodeVersion(outcome.erasures) }),
    quarantined,
    stalenessMs,
    ...epochField(outcome),
  };
}

/** @throws OperatingError not_found, with `absence` as the reason if it is given */
function entityResult(
  context: ApiContext,
  request: RequestContext,
  outcome: ReadOutcome,
  select: Select,
  absence?: string,
): Result<ResponseOf<'GetEntity'>> {
  const session = sessionAfter(context, request, [outcome]);
  const listed = listedEntity(context, outcome, select);
  const { value, version, conflicts, quarantined } = listed;
  if (value === null) throw notFound(outcome, session, absence);
  return {
    body: { ...listed, value, region: context.region, session },
    version: encodeReadTag(version, hash('sha256', JSON.stringify([value, conflicts, quarantined]))),
    session,
    ...highestStaleness([outcome]),
  };
}

function changedEntity(
  context: ApiContext,
  { entity, shard, value, seen, inPeriod }: ChangedEntity,
): ChangedPage['entities'][number] {
  const present = { ...entity, value: valueForClients(context, entity, value), version: encodeVersion(seen) };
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
  const earlier = valueForClients(context, entity, inPeriod.value);
  const type = typeNamed(entity.type, context.types);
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

/** `seen` is empty if the region knows no event of the entity, and `version` lets the client write on top of that state. */
function notFound(outcome: ReadOutcome, session: string, absence?: string): OperatingError {
  const { entity, seen, quarantined, stalenessMillis: stalenessMs } = outcome;
  const detail =
    seen.size === 0
      ? 'was never written, as far as this region knows.'
      : 'is deleted, or nothing was added to it yet.';
  return new OperatingError('not_found', `${entity.type}/${entity.id} ${absence ?? detail}`, {
    properties: {
      seen: vectorObject(seen),
      version: encodeVersion(seen),
      session,
      quarantined,
      stalenessMs,
      ...(outcome.erasures && { erasureVersion: encodeVersion(outcome.erasures) }),
      ...epochField(outcome),
    },
  });
}

function historyEntry(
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

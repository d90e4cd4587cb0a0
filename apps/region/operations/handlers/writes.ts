import { batchTokensMax, sentValueBytesMax } from '@atoll/api/limits.js';
import type { writeOperations } from '@atoll/api/operations/writes.js';
import type { BatchOutcome, Change, DryRunResult, TransactionResult, WriteResult } from '@atoll/api/types.js';
import { problemOf, type Problem } from '@atoll/api/problem.js';
import { formatDot } from '@atoll/core/clocks/dot.js';
import type { Json } from '@atoll/core/encoding/json.js';
import { unknownField } from '@atoll/core/entity/declared-fields.js';
import { OperatingError, type FieldError } from '@atoll/core/errors.js';
import type { Annotations } from '@atoll/core/events/annotations.js';
import type { EntityRef } from '@atoll/core/events/event.js';
import { definitionOf } from '@atoll/core/policies/definition-of.js';
import { isRegister } from '@atoll/core/policies/policy-definition.js';
import {
  AcksIncomplete,
  type Command,
  type CommandPart,
  type Precondition,
  type WriteOutcome,
} from '@atoll/engine/ports/commands.js';
import { hasPermission } from '../../access/permissions.js';
import type { ApiContext } from '../api-context.js';
import type { Call, Handlers } from '../call.js';
import { requirePermission } from '../check-permissions.js';
import { assertKnownType, assertType, listedEntity, readSelect } from './entities.js';
import { handleCommand } from './merged-value.js';
import { escapePointer } from '../parse-json-body.js';
import { readConditions, readMutationId, readPrecondition, type RequestContext } from '../request-context.js';
import {
  encodeVersion,
  encodeWrittenVersion,
  epochField,
  readVersion,
  vectorObject,
  type Result,
} from '../result.js';
import { toAtollError } from '../to-atoll-error.js';

type BatchChange = Call<'Batch'>['body']['changes'][number];
type DryRunEntity = Call<'DryRun'>['body']['entities'][number];
type TransactionChange = Call<'Transact'>['body']['changes'][number];

export function writeHandlers(context: ApiContext): Handlers<keyof typeof writeOperations> {
  const { service, region } = context;

  const submitOne = async (
    request: RequestContext,
    command: CommandWithoutHeaders,
  ): Promise<Result<WriteResult>> =>
    writeResult(context, command.entity, await submit(context, request, command));

  return {
    async ChangeEntity({ request, path: entity, body }) {
      const command = { entity, ...readChange(body, request) };
      const { returning } = body;
      if (!returning) return submitOne(request, command);
      // The permission `write` includes `read`.
      const type = assertType(context, entity.type);
      const select = returning === true ? undefined : readSelect(type, returning, '/returning');
      const deadline = performance.now() + request.maxWaitMillis;
      const written = await submitOne(request, command);
      const maxWaitMillis = Math.max(0, deadline - performance.now());
      return withEntity(context, { ...request, maxWaitMillis }, written, select);
    },

    async PatchEntity({ request, path: entity, body: fields }) {
      assertType(context, entity.type);
      assertRegisters(context, entity.type, Object.keys(fields));
      const operations = Object.entries(fields).map(([field, value]) => ({ field, op: 'set', value }));
      try {
        return await submitOne(request, { entity, kind: 'update', operations });
      } catch (error) {
        if (error instanceof OperatingError) throw withPaths(error, (path) => patchPath(path, operations));
        throw error;
      }
    },

    async DeleteEntity({ request, path: entity }) {
      return submitOne(request, { entity, kind: 'delete', operations: [] });
    },

    /**
     * Submits all changes without waiting for any, so that they share commits. Changes of one entity keep their order. The session token of
     * the response covers all writes.
     */
    async Batch({ request, body: { changes } }) {
      if (request.mutationId !== undefined || request.ifMatch !== undefined)
        throw new OperatingError(
          'invalid_request',
          'A batch takes no Idempotency-Key or If-Match: give each change its mutationId or ifMatch.',
        );
      checkTokenCount(changes);
      const attempts = await attemptAll(context, changes, (change, index) =>
        attemptChange(context, request, change, index),
      );
      const written = attempts.flatMap((attempt) => (attempt.ok ? [attempt.outcome.after] : []));
      const previous = request.session === undefined ? [] : [request.session];
      const session =
        written.length === 0 ? request.session : service.sessions.combine([...previous, ...written]);
      const outcomes = attempts.map((attempt): BatchOutcome => {
        if (!attempt.ok) return attempt;
        const { entity, outcome } = attempt;
        return { ok: true, write: writeResponse(context, entity, outcome, session ?? outcome.session) };
      });
      return { body: { outcomes, region, session: session ?? null }, ...omitUndefined({ session }) };
    },

    async DryRun({ request, body: { entities } }) {
      if (request.mutationId !== undefined || request.ifMatch !== undefined)
        throw new OperatingError(
          'invalid_request',
          'A dry run takes no Idempotency-Key or If-Match: give each change its ifMatch.',
        );
      const outcomes = await attemptAll(context, entities, (entity, index) =>
        attemptDryRun(context, request, entity, index),
      );
      return { body: { outcomes, region } };
    },

    async Transact({ request, body: { changes, note } }) {
      if (request.ifMatch !== undefined)
        throw new OperatingError(
          'invalid_request',
          'Give each change its ifMatch: there are several entities.',
        );
      const [first, ...also] = changes.map((change, index) => commandPart(change, `/changes/${index}`));
      if (first === undefined) throw new OperatingError('invalid_request', 'The request has no changes.');
      const { maxWaitMillis, failsFast, acks } = request;
      const outcome = await handleCommand(
        context,
        { ...first, also, ...omitUndefined({ note }), ...commandHeaders(request) },
        { maxWaitMillis, failsFast, acks },
      ).catch((error: unknown) => throwIncompleteTransaction(error, changes));
      const { mutationId, replayed, confirmed, session } = outcome;
      const changed = changedEntities(outcome, changes);
      const write = { mutationId, changes: changed, replayed, confirmed };
      return { body: { ...write, ...epochField(outcome), region, session }, session };
    },

    /** Writes of other access tokens are shown to operators only. */
    async GetWrite({ request: { caller }, path: { mutationId } }) {
      const isOperator = caller?.role === 'admin' || caller?.role === 'observe';
      const status =
        (await service.history.writeStatus(mutationId, caller?.name ?? '')) ??
        (isOperator ? await service.history.writeStatus(mutationId) : undefined);
      if (status === undefined || !hasPermission(caller, 'read', status.entity.type))
        throw new OperatingError('write_not_found', `There is no write '${mutationId}' here.`);
      const { entity, state, attempts, note = null } = status;
      return { body: { mutationId, state, type: entity.type, id: entity.id, attempts, note, region } };
    },
  };
}

type CommandHeaders = Pick<
  Command,
  'mutationId' | 'ifMatch' | 'conditions' | 'session' | 'consistency' | 'trace' | 'caller' | 'user'
>;
type CommandWithoutHeaders = Omit<Command, keyof CommandHeaders>;

function commandHeaders(request: RequestContext): CommandHeaders {
  const { mutationId, ifMatch, conditions, session, level, trace, caller, user } = request;
  const consistency = level.kind === 'causal' ? level.kind : undefined;
  return omitUndefined({
    mutationId,
    ifMatch,
    conditions,
    session,
    consistency,
    trace,
    caller: caller?.name,
    user,
  });
}

function readChange(change: Change, { ifMatch }: RequestContext): Omit<CommandWithoutHeaders, 'entity'> {
  const { kind = 'update', operations, note, restoring: isRestoring } = change;
  const observed = readVersion(change.observed, '/observed');
  if (kind === 'update' && operations.length === 0 && !ifMatch) throw missingOperations('/operations');
  return { kind, operations, ...omitUndefined({ observed, note, isRestoring }), ...readAnnotations(change) };
}

function readAnnotations({ event, metadata }: Pick<Change, 'event' | 'metadata'>): Annotations {
  return omitUndefined({
    domainEvent: event && { name: event.name, data: (event.data ?? null) as Json },
    metadata,
  });
}

async function submit(
  context: ApiContext,
  request: RequestContext,
  command: CommandWithoutHeaders,
): Promise<WriteOutcome> {
  assertWritable(context, command);
  const { maxWaitMillis, failsFast, acks } = request;
  const sent = { ...command, ...commandHeaders(request) };
  return handleCommand(context, sent, { maxWaitMillis, failsFast, acks }).catch(throwIncompleteWrite);
}

function assertWritable(context: ApiContext, { kind, entity }: Pick<CommandPart, 'kind' | 'entity'>): void {
  if (kind === 'delete') assertKnownType(context, entity.type);
  else assertType(context, entity.type);
}

/** Adds what is known of the stored write to the problem `acks_incomplete`. */
function throwIncompleteWrite(error: unknown): never {
  if (!(error instanceof AcksIncomplete)) throw error;
  const { mutationId, dot, shard, seen, changed, session, replayed, confirmed } = error.outcome;
  throw new OperatingError('acks_incomplete', error.message, {
    properties: {
      mutationId,
      dot: formatDot(dot, shard),
      version: encodeWrittenVersion(seen, error.outcome.hasUnread === true),
      seen: vectorObject(seen),
      changed,
      session,
      replayed,
      confirmed,
      unconfirmed: error.unconfirmed,
      ...epochField(error.outcome),
    },
  });
}

function throwIncompleteTransaction(error: unknown, changes: readonly TransactionChange[]): never {
  if (!(error instanceof AcksIncomplete)) throw error;
  const { outcome, unconfirmed } = error;
  const { mutationId, session, replayed, confirmed } = outcome;
  const changed = changedEntities(outcome, changes);
  throw new OperatingError('acks_incomplete', error.message, {
    properties: {
      mutationId,
      changes: changed,
      session,
      replayed,
      confirmed,
      unconfirmed,
      ...epochField(outcome),
    },
  });
}

function writeResult(context: ApiContext, entity: EntityRef, outcome: WriteOutcome): Result<WriteResult> {
  const { session } = outcome;
  const body = writeResponse(context, entity, outcome, session);
  return { body, version: body.version, session };
}

/** Adds a read in the session of the write. The write is stored, so a failure only leaves `entity` out. */
async function withEntity(
  context: ApiContext,
  request: RequestContext,
  written: Result<WriteResult>,
  select: readonly string[] | undefined,
): Promise<Result<WriteResult>> {
  const { type, id, session: sessionOfWrite } = written.body;
  const level = { kind: request.level.kind === 'causal' ? 'causal' : 'session' } as const;
  const options = { level, session: sessionOfWrite, maxWaitMillis: request.maxWaitMillis };
  try {
    const outcome = await context.service.reader.read({ type, id }, options);
    const entity = listedEntity(context, outcome, select);
    if (Buffer.byteLength(JSON.stringify(entity.value)) > sentValueBytesMax) return written;
    const { session } = outcome;
    return { ...written, body: { ...written.body, entity, session }, session };
  } catch (error) {
    // Reports an unexpected error.
    toAtollError(error, context.report);
    return written;
  }
}

function writeResponse(
  { region }: ApiContext,
  entity: EntityRef,
  outcome: WriteOutcome,
  session: string,
): WriteResult {
  const { mutationId, replayed, confirmed } = outcome;
  return {
    ...entity,
    mutationId,
    dot: formatDot(outcome.dot, outcome.shard),
    version: encodeWrittenVersion(outcome.seen, outcome.hasUnread === true),
    seen: vectorObject(outcome.seen),
    changed: outcome.changed,
    replayed,
    confirmed,
    ...epochField(outcome),
    region,
    session,
  };
}

function checkTokenCount(changes: readonly BatchChange[]): void {
  let count = 0;
  for (const { session } of changes) {
    count += session?.split(',').length ?? 0;
    if (count > batchTokensMax)
      throw new OperatingError(
        'too_large',
        `The changes of a batch may have ${batchTokensMax} session tokens together.`,
      );
  }
}

type BatchAttempt =
  | { readonly ok: true; readonly entity: EntityRef; readonly outcome: WriteOutcome }
  | { readonly ok: false; readonly error: Problem };

/** Changes with so much JSON start in one turn of the event loop, so they share commits, and messages to peer processes. */
const charactersAtOnce = 128 * 1024;

async function attemptAll<Item, Attempt>(
  context: ApiContext,
  changes: readonly Item[],
  attempt: (change: Item, index: number) => Promise<Attempt>,
): Promise<readonly Attempt[]> {
  const attempts: Promise<Attempt>[] = [];
  const startSome = (): void => {
    let characters = 0;
    for (const change of changes.slice(attempts.length)) {
      attempts.push(attempt(change, attempts.length));
      characters += JSON.stringify(change).length;
      if (characters >= charactersAtOnce) return;
    }
  };
  while (attempts.length < changes.length) await context.service.reader.slices.run(startSome);
  return Promise.all(attempts);
}

async function attemptChange(
  context: ApiContext,
  request: RequestContext,
  change: BatchChange,
  index: number,
): Promise<BatchAttempt> {
  const entity = { type: change.type, id: change.id };
  try {
    requirePermission(context, request.caller, 'write', change.type);
    return { ok: true, entity, outcome: await submitChange(context, request, change) };
  } catch (thrown) {
    return failureAt(`/changes/${index}`, thrown, context, request);
  }
}

async function attemptDryRun(
  context: ApiContext,
  request: RequestContext,
  { type, id, changes }: DryRunEntity,
  index: number,
): Promise<DryRunResult['outcomes'][number]> {
  try {
    requirePermission(context, request.caller, 'write', type);
    const parts = changes.map((change, at) => commandPart({ ...change, type, id }, `/changes/${at}`));
    for (const part of parts) assertWritable(context, part);
    const [first, ...also] = parts as [CommandPart, ...CommandPart[]];
    const { maxWaitMillis, failsFast } = request;
    const outcome = await handleCommand(
      context,
      { ...first, also, isDryRun: true, ...commandHeaders(request) },
      { maxWaitMillis, failsFast },
    );
    return { ok: true, changed: [outcome, ...(outcome.also ?? [])].some(({ changed }) => changed) };
  } catch (thrown) {
    return failureAt(`/entities/${index}`, thrown, context, request);
  }
}

/** The outcome of the item of a request that has this path. */
function failureAt(
  itemPath: string,
  thrown: unknown,
  { report, region }: ApiContext,
  { requestId }: RequestContext,
): { readonly ok: false; readonly error: Problem } {
  const error = withPaths(toAtollError(thrown, report), (path) => itemPath + path);
  return { ok: false, error: problemOf(error, { requestId, region }) };
}

function submitChange(
  context: ApiContext,
  { requestId, caller, user, level, acks, maxWaitMillis, failsFast, trace, session }: RequestContext,
  change: BatchChange,
): Promise<WriteOutcome> {
  const request: RequestContext = {
    requestId,
    caller,
    user,
    level,
    acks,
    maxWaitMillis,
    failsFast,
    trace,
    session: change.session ?? session,
    mutationId: readMutationId(change.mutationId),
    ifMatch: readCondition(change, ''),
  };
  const { type, id } = change;
  return submit(context, request, { entity: { type, id }, ...readChange(change, request) });
}

/** As the headers of a single change. @throws OperatingError invalid_request at `path` */
function readCondition(
  { ifMatch, ifNoneMatch }: Pick<TransactionChange, 'ifMatch' | 'ifNoneMatch'>,
  path: string,
): Precondition | undefined {
  try {
    return readPrecondition(ifMatch, ifNoneMatch);
  } catch (error) {
    if (!(error instanceof OperatingError)) throw error;
    const { code, message: detail } = error;
    throw new OperatingError(code, detail, { fields: [{ path: `${path}/ifMatch`, code, detail }] });
  }
}

function commandPart(
  { type, id, kind, operations, ...change }: TransactionChange,
  path: string,
): CommandPart {
  const observed = readVersion(change.observed, `${path}/observed`);
  const ifMatch = readCondition(change, path);
  const conditions =
    change.conditions === undefined
      ? undefined
      : readConditions(`${path}/conditions`, () => change.conditions);
  if (kind === 'update' && operations.length === 0 && !ifMatch) throw missingOperations(`${path}/operations`);
  return {
    entity: { type, id },
    kind,
    operations,
    ...omitUndefined({ observed, ifMatch, conditions, isRestoring: change.restoring }),
    ...readAnnotations(change),
  };
}

function changedEntities(
  outcome: WriteOutcome,
  changes: readonly TransactionChange[],
): TransactionResult['changes'] {
  const parts = [outcome, ...(outcome.also ?? [])];
  return parts.flatMap(({ dot, seen, changed }, index) => {
    const change = changes[index];
    if (!change) return [];
    const { type, id } = change;
    const version = encodeVersion(seen);
    return [{ type, id, dot: formatDot(dot, outcome.shard), version, seen: vectorObject(seen), changed }];
  });
}

/** A loop, because this runs twice for each write, and `Object.fromEntries` takes several times as long. */
function omitUndefined<T extends object>(values: T): Partial<T> {
  const defined: Partial<T> = {};
  for (const key in values) if (values[key] !== undefined) defined[key] = values[key];
  return defined;
}

function assertRegisters({ types }: ApiContext, type: string, names: readonly string[]): void {
  const declared = types.get(type);
  if (declared === undefined) return;
  for (const name of names) {
    const field = declared.fields.get(name);
    const policy = field?.policy.name;
    if (isRegister(definitionOf(field?.policy.description))) continue;
    const path = `/${escapePointer(name)}`;
    const code = policy === undefined ? 'unknown_field' : 'unknown_operation';
    const detail =
      policy === undefined
        ? unknownField(declared, name)
        : `PATCH sets registers, and '${name}' has the policy ${policy}: use POST …/changes.`;
    throw new OperatingError(code, detail, { fields: [{ path, code, detail }] });
  }
}

function missingOperations(path: string): OperatingError {
  const detail = 'An update needs at least one operation, unless it has If-Match or If-None-Match.';
  return new OperatingError('invalid_request', detail, {
    fields: [{ path, code: 'invalid_request', detail }],
  });
}

/** Converts a path into the change that a patch became, such as `/operations/2/value/name`, to `/<third field>/name`. */
function patchPath(path: string, operations: readonly { readonly field: string }[]): string {
  const [, index, rest = ''] = /^\/operations\/(\d+)(?:\/(?:value|field|op))?(\/.*)?$/.exec(path) ?? [];
  const field = index === undefined ? undefined : operations[Number(index)]?.field;
  return field === undefined ? path : `/${escapePointer(field)}${rest}`;
}

/** The same error with converted paths of its field errors. */
function withPaths(error: OperatingError, convert: (path: string) => string): OperatingError {
  if (error.fields.length === 0) return error;
  const fields = error.fields.map((field): FieldError => ({ ...field, path: convert(field.path) }));
  return new OperatingError(error.code, error.message, {
    fields,
    properties: error.properties,
    cause: error,
  });
}

import { Controller } from '@nestjs/common';
import { summarizedEntitiesMax } from '@atoll/api/limits.js';
import type { Conflict, ConflictQuery } from '@atoll/api/types.js';
import { formatDot, regionOf } from '@atoll/core/clocks/dot.js';
import { everyField } from '@atoll/core/conflicts/conflicts.js';
import { unknownField } from '@atoll/core/entity/declared-fields.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import { OperatingError } from '@atoll/core/errors.js';
import type { ListedConflict } from '@atoll/engine/ports/conflicts.js';
import { ConflictLists } from '@atoll/engine/reads/conflict-lists.js';
import { Reader } from '@atoll/engine/reads/reader.js';
import { PermissionChecks } from '../access/permission-checks.js';
import { hasPermission } from '../access/permissions.js';
import { KnownTypes } from '../engine/known-types.js';
import { ProcessIdentity } from '../engine/process-identity.js';
import { changesForClients } from '../entities/entity-responses.js';
import { MergedValues } from '../entities/merged-values.js';
import { Operation, Valid } from '../http/operation.decorator.js';
import type { Call, ResultOf } from '../operations/call.js';
import { bytesInPage, itemsBytesMax } from '../operations/page-size.js';
import { encodeVersion } from '../operations/result.js';

/** The routes are in `libs/api/operations/conflicts.ts`. */
@Controller()
export class ConflictsController {
  constructor(
    private readonly reader: Reader,
    private readonly conflicts: ConflictLists,
    private readonly types: KnownTypes,
    private readonly values: MergedValues,
    private readonly identity: ProcessIdentity,
    private readonly permissions: PermissionChecks,
  ) {}

  @Operation('ListConflicts')
  async listConflicts(
    @Valid() { request: { caller }, query }: Call<'ListConflicts'>,
  ): Promise<ResultOf<'ListConflicts'>> {
    const { region } = this.identity;
    if (query.type !== undefined) {
      this.permissions.require(caller, 'read', query.type);
      assertField(this.types.requireDeclared(query.type), query.field ?? everyField);
    }
    const mayRead = (type: string): boolean => hasPermission(caller, 'read', type);
    const responseOf = (conflict: ListedConflict): Conflict => conflictResponse(this.values, conflict, query);
    const bytesOf = (conflict: ListedConflict): number => bytesInPage(responseOf(conflict));
    const page = await this.conflicts.page({ ...query, mayRead, bytesMax: itemsBytesMax, bytesOf });
    const conflicts = await this.reader.slices.map(page.conflicts, responseOf);
    return { body: { conflicts, skipped: page.skipped, next: page.next ?? null, region } };
  }

  @Operation('SummarizeConflicts')
  async summarizeConflicts(
    @Valid() { request: { caller } }: Call<'SummarizeConflicts'>,
  ): Promise<ResultOf<'SummarizeConflicts'>> {
    const { region } = this.identity;
    const all = await this.conflicts.summary(summarizedEntitiesMax);
    return { body: { fields: all.filter(({ type }) => hasPermission(caller, 'read', type)), region } };
  }
}

/** @throws OperatingError unknown_field */
function assertField(type: EntityType, name: string): void {
  if (name === everyField || type.fields.has(name)) return;
  const error = { path: '/query/field', code: 'unknown_field', detail: unknownField(type, name) } as const;
  throw new OperatingError(error.code, error.detail, { fields: [error] });
}

function conflictResponse(values: MergedValues, conflict: ListedConflict, query: ConflictQuery): Conflict {
  const { entity, shard, metBy, version } = conflict;
  const hasValues = conflict.field === everyField && query.state === 'open' && query.id !== undefined;
  return {
    type: entity.type,
    entityId: entity.id,
    field: conflict.field,
    path: conflict.path,
    policy: conflict.policy,
    decision: conflict.decision,
    sides: conflict.sides.map((side) => ({
      dot: formatDot(side.dot, shard),
      region: regionOf(side.dot.actor),
      kept: side.kept,
      time: { wallMillis: side.time.wallMillis, counter: side.time.counter },
      caller: side.caller ?? null,
      note: side.note ?? null,
      kind: side.kind,
      changes: changesForClients(side.changes),
      ...(side.undeclared?.length && { undeclared: side.undeclared }),
      ...((hasValues ? side.kind === 'update' : 'value' in side) && {
        value: values.forClients(entity, side.value),
      }),
    })),
    metBy: metBy ? formatDot(metBy, shard) : null,
    version: version ? encodeVersion(version) : null,
    ...(hasValues && {
      removed: values.forClients(entity, conflict.removed),
      withoutDelete: values.forClients(entity, conflict.withoutDelete),
    }),
  };
}

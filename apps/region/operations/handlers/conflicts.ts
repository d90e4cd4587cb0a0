import type { conflictOperations } from '@atoll/api/operations/conflicts.js';
import type { Conflict, ConflictQuery } from '@atoll/api/types.js';
import { pageBytesMax, summarizedEntitiesMax } from '@atoll/api/limits.js';
import { formatDot, regionOf } from '@atoll/core/clocks/dot.js';
import { everyField } from '@atoll/core/conflicts/conflicts.js';
import { unknownField } from '@atoll/core/entity/declared-fields.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import { OperatingError } from '@atoll/core/errors.js';
import type { ListedConflict } from '@atoll/engine/ports/conflicts.js';
import { hasPermission } from '../../access/permissions.js';
import type { ApiContext } from '../api-context.js';
import type { Handlers } from '../call.js';
import { requirePermission } from '../check-permissions.js';
import { assertType, changesForClients } from './entities.js';
import { valueForClients } from './merged-value.js';
import { encodeVersion } from '../result.js';

export function conflictHandlers(context: ApiContext): Handlers<keyof typeof conflictOperations> {
  const { service, region } = context;

  return {
    async ListConflicts({ request: { caller }, query }) {
      if (query.type !== undefined) {
        requirePermission(context, caller, 'read', query.type);
        assertField(assertType(context, query.type), query.field ?? everyField);
      }
      const mayRead = (type: string): boolean => hasPermission(caller, 'read', type);
      const page = await service.conflicts.page({ ...query, mayRead, bytesMax: pageBytesMax });
      const conflicts = await service.reader.slices.map(page.conflicts, (conflict) =>
        conflictResponse(context, conflict, query),
      );
      return { body: { conflicts, skipped: page.skipped, next: page.next ?? null, region } };
    },

    async SummarizeConflicts({ request: { caller } }) {
      const all = await service.conflicts.summary(summarizedEntitiesMax);
      return { body: { fields: all.filter(({ type }) => hasPermission(caller, 'read', type)), region } };
    },
  };
}

/** @throws OperatingError unknown_field */
function assertField(type: EntityType, name: string): void {
  if (name === everyField || type.fields.has(name)) return;
  const error = { path: '/query/field', code: 'unknown_field', detail: unknownField(type, name) } as const;
  throw new OperatingError(error.code, error.detail, { fields: [error] });
}

function conflictResponse(context: ApiContext, conflict: ListedConflict, query: ConflictQuery): Conflict {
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
      ...(hasValues && side.kind === 'update' && { value: valueForClients(context, entity, side.value) }),
    })),
    metBy: metBy ? formatDot(metBy, shard) : null,
    version: version ? encodeVersion(version) : null,
    ...(hasValues && {
      removed: valueForClients(context, entity, conflict.removed),
      withoutDelete: valueForClients(context, entity, conflict.withoutDelete),
    }),
  };
}

import { Controller } from '@nestjs/common';
import { formatDot } from '@atoll/core/clocks/dot.js';
import { erasureStatement } from '@atoll/core/entity/erasure.js';
import { EventHistory } from '@atoll/engine/reads/event-history.js';
import { Reader } from '@atoll/engine/reads/reader.js';
import { PrefixErasures } from '@atoll/engine/writes/prefix-erasures.js';
import { CommandHandler } from '@atoll/engine/writes/command-handler.js';
import { PermissionChecks } from '../access/permission-checks.js';
import { hasPermission } from '../access/permissions.js';
import { ProcessIdentity } from '../engine/process-identity.js';
import { Operation, Valid } from '../http/operation.decorator.js';
import type { Call, ResultOf } from '../operations/call.js';
import { AuditLog } from '../telemetry/audit-log.js';

/** The routes are in `libs/api/operations/cluster.ts` and `status.ts`. */
@Controller()
export class ErasureController {
  constructor(
    private readonly commands: CommandHandler,
    private readonly prefixErasures: PrefixErasures,
    private readonly reader: Reader,
    private readonly history: EventHistory,
    private readonly identity: ProcessIdentity,
    private readonly audit: AuditLog,
    readonly permissions: PermissionChecks,
  ) {}

  @Operation('EraseEntity')
  eraseEntity(
    @Valid() { request, body: { type, id, reason, dryRun } }: Call<'EraseEntity'>,
  ): Promise<ResultOf<'EraseEntity'>> {
    const { region } = this.identity;
    const { maxWaitMillis, caller, user, mutationId } = request;
    const entity = { type, id };
    return this.audit.record(
      request,
      { action: 'EraseEntity', target: { type, id, reason }, dryRun },
      async () => {
        const exists = (await this.reader.read(entity, { maxWaitMillis })).value !== undefined;
        if (dryRun) return { body: { region, applied: false, exists, dot: null } };
        const { dot, shard } = await this.commands.handle(
          {
            entity,
            kind: 'erase',
            operations: [],
            note: reason,
            ...(mutationId !== undefined && { mutationId }),
            ...(caller && { caller: caller.name }),
            ...(user !== undefined && { user }),
          },
          { maxWaitMillis },
        );
        return { body: { region, applied: true, exists, dot: formatDot(dot, shard) } };
      },
    );
  }

  @Operation('EraseAll')
  eraseAll(@Valid() { request, body }: Call<'EraseAll'>): Promise<ResultOf<'EraseAll'>> {
    const { maxWaitMillis, caller, user } = request;
    const { type, prefix, reason, dryRun } = body;
    const sender = { ...(caller && { caller: caller.name }), ...(user !== undefined && { user }) };
    return this.audit.record(
      request,
      { action: 'EraseAll', target: { type, prefix, reason }, dryRun },
      async () => {
        const { erased, next = null } = await this.prefixErasures.step({ ...body, ...sender }, maxWaitMillis);
        return { body: { region: this.identity.region, erased, next } };
      },
    );
  }

  @Operation('GetErasures')
  async getErasures(
    @Valid() { request: { caller }, query: entity }: Call<'GetErasures'>,
  ): Promise<ResultOf<'GetErasures'>> {
    const { region } = this.identity;
    const mayRead = hasPermission(caller, 'read', entity.type);
    const erasures = (await this.history.erasures(entity)).map(
      ({ event, appliedMillis, completedMillis, isSigned }) => ({
        dot: formatDot(event.dot, event.shard),
        caller: event.caller ?? null,
        reason: mayRead ? (event.note ?? null) : null,
        createdAt: new Date(event.time.wallMillis).toISOString(),
        appliedAt: new Date(appliedMillis).toISOString(),
        completedAt: completedMillis === null ? null : new Date(completedMillis).toISOString(),
        statement: mayRead ? erasureStatement(event) : null,
        signature: event.erasure ?? '',
        signed: isSigned,
      }),
    );
    return { body: { region, regions: this.identity.allRegions, erasures } };
  }
}

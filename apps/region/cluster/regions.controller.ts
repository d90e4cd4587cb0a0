import { Controller } from '@nestjs/common';
import { ProtocolSwitch } from '@atoll/engine/lifecycle/protocol-switch.js';
import { RemovalAdmin } from '@atoll/engine/lifecycle/removal-admin.js';
import { ProcessIdentity } from '../engine/process-identity.js';
import { Operation, Valid } from '../http/operation.decorator.js';
import { Engine } from '../injection-tokens.js';
import type { Call, ResultOf } from '../operations/call.js';
import { AuditLog } from '../telemetry/audit-log.js';

/** Joins and removes regions, and ends their upgrade. The routes are in `libs/api/operations/cluster.ts`. */
@Controller()
export class RegionsController {
  constructor(
    private readonly removalAdmin: RemovalAdmin,
    private readonly protocolSwitch: ProtocolSwitch,
    private readonly engine: Engine,
    private readonly identity: ProcessIdentity,
    private readonly audit: AuditLog,
  ) {}

  @Operation('JoinRegion')
  joinRegion(
    @Valid() { request, body: { dryRun, notRestored } }: Call<'JoinRegion'>,
  ): Promise<ResultOf<'JoinRegion'>> {
    const { region } = this.identity;
    const target = { region, ...(notRestored === true && { notRestored }) };
    return this.audit.record(request, { action: 'JoinRegion', target, dryRun }, async () => {
      const {
        state,
        isApplied: applied,
        reason,
        missing,
        onlyHere,
      } = await this.engine.join(!dryRun, { notRestored });
      return { body: { region, applied, state, reason, missingEvents: missing, eventsOnlyHere: onlyHere } };
    });
  }

  @Operation('RemoveRegion')
  removeRegion(
    @Valid() { request, body: { region: removed, dryRun } }: Call<'RemoveRegion'>,
  ): Promise<ResultOf<'RemoveRegion'>> {
    const { region } = this.identity;
    return this.audit.record(request, { action: 'RemoveRegion', target: { removed }, dryRun }, async () => {
      const { state, isApplied: applied } = await this.removalAdmin.remove(removed, {
        apply: !dryRun,
        waitMillis: request.maxWaitMillis,
      });
      return { body: { region, applied, removed, state } };
    });
  }

  @Operation('FinishUpgrade')
  finishUpgrade(
    @Valid() { request, body: { dryRun } }: Call<'FinishUpgrade'>,
  ): Promise<ResultOf<'FinishUpgrade'>> {
    const { region } = this.identity;
    return this.audit.record(request, { action: 'FinishUpgrade', target: {}, dryRun }, async () => {
      const { version, doneIn, pendingIn } = await this.protocolSwitch.finish({
        apply: !dryRun,
        waitMillis: request.maxWaitMillis,
      });
      return { body: { region, applied: !dryRun, protocolVersion: version, doneIn, pendingIn } };
    });
  }
}

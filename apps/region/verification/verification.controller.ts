import { Controller } from '@nestjs/common';
import { VerificationRuns } from '@atoll/engine/verification/verification-runs.js';
import { hasPermission } from '../access/permissions.js';
import { ProcessIdentity } from '../engine/process-identity.js';
import { Operation, Valid } from '../http/operation.decorator.js';
import { Engine } from '../injection-tokens.js';
import type { Call, ResultOf } from '../operations/call.js';
import { AuditLog } from '../telemetry/audit-log.js';

/** The routes are in `libs/api/operations/status.ts` and `cluster.ts`. */
@Controller()
export class VerificationController {
  constructor(
    private readonly verifications: VerificationRuns,
    private readonly engine: Engine,
    private readonly identity: ProcessIdentity,
    private readonly audit: AuditLog,
  ) {}

  @Operation('Verify')
  async verify(
    @Valid() { request: { caller }, body: { deep, ...request } }: Call<'Verify'>,
  ): Promise<ResultOf<'Verify'>> {
    const { region } = this.identity;
    const {
      entities,
      skipped,
      next = null,
      ...step
    } = await this.verifications.step({
      ...request,
      isDeep: deep,
      mayRead: (type) => hasPermission(caller, 'read', type),
    });
    const findings = step.findings.map(({ entity, event = null, ...finding }) => ({
      ...finding,
      type: entity?.type ?? null,
      id: entity?.id ?? null,
      event,
    }));
    const progress = { ...step.progress, total: step.progress.total ?? null };
    return { body: { region, entities, findings, skipped, progress, next } };
  }

  @Operation('GetVerification')
  async getVerification(): Promise<ResultOf<'GetVerification'>> {
    const { region } = this.identity;
    const { last: run, completeMillis } = await this.verifications.results();
    const last = run && {
      endedAt: new Date(run.endedMillis).toISOString(),
      deep: run.isDeep,
      complete: run.isComplete,
      entities: run.entities,
      findings: run.findings,
    };
    const completeAt = completeMillis === undefined ? null : new Date(completeMillis).toISOString();
    return { body: { region, last: last ?? null, completeAt } };
  }

  @Operation('Repair')
  repair(
    @Valid() { request, body: { entity, events, from, dryRun } }: Call<'Repair'>,
  ): Promise<ResultOf<'Repair'>> {
    const { region } = this.identity;
    const target = { ...entity, events: events.join(' '), from };
    return this.audit.record(request, { action: 'Repair', target, dryRun }, async () => {
      const { reason = null, ...result } = await this.engine.process.repair({ entity, events, from, dryRun });
      return { body: { region, ...result, reason } };
    });
  }
}

import { systemClock } from '@atoll/adapters/system/system-clock.js';
import { audited, type Audit, type OperatorAction } from '@atoll/engine/runtime/audited.js';
import type { RequestContext } from '../operations/request-context.js';

/** Records which operator has done what. */
export class AuditLog {
  constructor(private readonly audit: Audit) {}

  /** Executes an action, and records its caller and its outcome. */
  record<T>(
    { caller, user, requestId }: RequestContext,
    action: OperatorAction,
    execute: () => Promise<T>,
  ): Promise<T> {
    const { name, role } = caller ?? { name: 'anonymous', role: 'none' };
    return audited(
      { audit: this.audit, clock: systemClock },
      { caller: name, role, user, requestId },
      action,
      execute,
    );
  }
}

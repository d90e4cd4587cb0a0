import { codeSays } from '@atoll/core/error-codes.js';
import { OperatingError, type ErrorCode } from '@atoll/core/errors.js';
import type { Clock } from '../ports/clock.js';
import type { Telemetry } from '../ports/telemetry.js';
import { toClientError } from './errors.js';

export interface OperatorAction {
  /** Name of the operation in OpenAPI. */
  readonly action: string;
  /** Parameters of the request. */
  readonly target: Readonly<Record<string, string | number | boolean | undefined>>;
  readonly dryRun: boolean;
}

export interface AuditCaller {
  /** Name of the access token, or of the region that sent the request. */
  readonly caller: string;
  /** The role of the token; `region` for another region. */
  readonly role: string;
  /** The user for whom the caller has acted. */
  readonly user?: string | undefined;
  /** The id of the request. Absent for requests of other regions. */
  readonly requestId?: string;
}

/** `requested` is written before the action starts. After `unknown` the action may still take effect. */
type AuditOutcome = 'requested' | 'done' | 'rejected' | 'unknown';

export interface AuditLine extends OperatorAction, AuditCaller {
  readonly outcome: AuditOutcome;
  /** Error code of the outcomes `rejected` and `unknown`. */
  readonly code?: ErrorCode;
  /** Duration; absent for `requested`. */
  readonly millis?: number;
}

export type Audit = (line: AuditLine) => void;

/** Writes the audit to the log. */
export function auditLog(telemetry: Pick<Telemetry, 'log'>): Audit {
  return (line) => telemetry.log('audit', `${line.action}: ${line.outcome}`, { ...line });
}

/**
 * Executes an operator's action, and writes an audit line before and after it. The first line shows actions
 * that a crash interrupted. A dry run writes only the second.
 */
export async function audited<T>(
  { audit, clock }: { readonly audit: Audit; readonly clock: Pick<Clock, 'monotonicMillis'> },
  caller: AuditCaller,
  action: OperatorAction,
  execute: () => Promise<T>,
): Promise<T> {
  const line = { ...action, ...caller };
  const startMillis = clock.monotonicMillis();
  const elapsedMillis = (): number => Math.round(clock.monotonicMillis() - startMillis);
  if (!action.dryRun) audit({ ...line, outcome: 'requested' });
  try {
    const result = await execute();
    audit({ ...line, outcome: 'done', millis: elapsedMillis() });
    return result;
  } catch (thrown) {
    const error = toClientError(thrown);
    const code = error instanceof OperatingError ? error.code : 'internal';
    const outcome = codeSays(code, 'leavesActionOpen') ? 'unknown' : 'rejected';
    audit({ ...line, outcome, code, millis: elapsedMillis() });
    throw error;
  }
}

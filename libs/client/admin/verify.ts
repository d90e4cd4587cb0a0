import type { RequestOf, ResponseOf } from '@atoll/api/operations.js';
import { repairEventsMax } from '@atoll/api/limits.js';
import { pagesOf } from '../failover/pages.js';
import { retryCall } from '../failover/retry.js';
import type { AdminClient } from './operations.js';

/** An entity that is wrong in one region. `events`: those that are missing or damaged there. */
export type VerificationFinding = Omit<ResponseOf<'Verify'>['findings'][number], 'event'> & {
  readonly events: readonly string[];
};
/** The response of a region to a repair, or to its dry run. */
export type RepairOutcome = ResponseOf<'Repair'>;
/** The last verification of all types that a region has made. */
export type LastVerification = ResponseOf<'GetVerification'>;

/** The result of `verify`: the differences that it found, and the parts that it could not compare. */
export interface VerificationResult {
  /** `incomplete`: nothing differs, but something was not compared. */
  readonly outcome: 'equal' | 'different' | 'incomplete';
  readonly entities: number;
  readonly findings: readonly VerificationFinding[];
  /** The parts that were not compared, each with the reason. */
  readonly skipped: readonly string[];
}

const skippedMax = 100;
/** Long enough to retry a step that has timed out. */
const stepMillisMax = 60_000;
/** The longest wait that a region accepts. */
const maxWaitMillis = 30_000;

/**
 * Compares the entities of all regions while they write. It changes no entity, and ends after 1,000 findings.
 *
 * @param onProgress receives the number of events or entities that are checked so far, and an estimate of
 *   their total
 */
export async function verify(
  region: AdminClient,
  request: Omit<RequestOf<'Verify'>['body'], 'after'>,
  onProgress?: (progress: ResponseOf<'Verify'>['progress']) => void,
): Promise<VerificationResult> {
  const findings = new Map<string, VerificationFinding>();
  const skipped = new Set<string>();
  let entities = 0;
  for await (const step of pagesOf((after) => takeStep(region, { ...request, after }))) {
    for (const { event, ...finding } of step.findings) {
      const key = `${finding.region} ${finding.type}/${finding.id ?? event}`;
      const events = [...(findings.get(key)?.events ?? []), ...(event === null ? [] : [event])];
      findings.set(key, { ...finding, events: [...new Set(events)].slice(0, repairEventsMax) });
    }
    for (const reason of step.skipped) if (skipped.size < skippedMax) skipped.add(reason);
    entities += step.entities;
    onProgress?.(step.progress);
  }
  const outcome = findings.size > 0 ? 'different' : skipped.size > 0 ? 'incomplete' : 'equal';
  return { outcome, entities, findings: [...findings.values()], skipped: [...skipped] };
}

/** Retries each step but the first: the restart of a process must not cost a long verification. */
function takeStep(region: AdminClient, request: RequestOf<'Verify'>['body']): Promise<ResponseOf<'Verify'>> {
  const send = () => region.request('POST /v1/admin/verify', { body: request }, { maxWaitMillis });
  return request.after === undefined ? send() : retryCall(send, { timeoutMillis: stepMillisMax });
}

/** Repairs a finding. `region` must be the one that it names. */
export function repair(
  region: AdminClient,
  { type, id, events }: Pick<VerificationFinding, 'type' | 'id' | 'events'>,
  options: { readonly from?: string | undefined; readonly dryRun: boolean },
): Promise<RepairOutcome> {
  const entity = type && id ? { type, id } : undefined;
  return region.request('POST /v1/admin/repair', { body: { entity, events, ...options } }, { maxWaitMillis });
}

/** The last verification of all types that a region has made, also in the background. */
export function readLastVerification(region: AdminClient): Promise<LastVerification> {
  return region.request('GET /v1/admin/verification', {});
}

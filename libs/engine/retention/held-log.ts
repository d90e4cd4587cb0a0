/**
 * Compaction deletes old events only when that is safe. While something prevents it, such as an absent
 * region, the log is held and the disk fills. This file reports each cause to operators, with a remedy and an
 * estimate of the space.
 */
import type { DeploymentProblem } from '../ports/deployment-problems.js';
import type { Telemetry } from '../ports/telemetry.js';

const remedies = {
  region: 'Wait until the region has caught up. atoll status shows how far it is behind',
  quarantine: 'Resolve the quarantined events',
  release: 'Deploy the later release of Atoll again',
  damage: 'Run atoll verify --deep, and repair what it reports',
  replay: 'Check the error in the process log',
  database: 'Repair the row if one is named, or check the Postgres log',
};

/** The remedy for a region that sends no heartbeats. */
export const absenceRemedy =
  'If the region bootstraps a new database, wait. Otherwise bring it back, or give it up with atoll region remove';

/** A reason why old events of a shard are not compacted. */
export interface Hold {
  readonly cause: keyof typeof remedies;
  /** The description for operators, as a sentence without a full stop. */
  readonly detail: string;
  /** The number of stored events that wait for compaction because of this hold. */
  readonly events: number;
  /** Replaces the usual remedy of the cause. */
  readonly remedy?: string;
}

/** The estimated size of an average event in Postgres, with its indexes. */
const eventBytes = 660;

/** Shows all holds of a process in the metrics and in the status, in place of the earlier ones. */
export function reportHolds(telemetry: Telemetry, holds: readonly Hold[]): void {
  const problems: DeploymentProblem[] = [];
  for (const [cause, remedy] of Object.entries(remedies)) {
    const ofCause = holds.filter((hold) => hold.cause === cause);
    const bytes = eventBytes * ofCause.reduce((sum, { events }) => sum + events, 0);
    telemetry.gauge('log_held_bytes', bytes, { cause });
    const [first] = ofCause;
    if (!first) continue;
    const problem = `Compaction is blocked for about ${Math.ceil(bytes / 1e6)} MB of events: ${first.detail}`;
    problems.push({ subject: 'retention', severity: 'warning', problem, remedy: first.remedy ?? remedy });
  }
  telemetry.report('retention', problems);
}

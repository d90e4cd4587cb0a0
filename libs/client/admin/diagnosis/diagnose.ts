import type { HealthProblem } from '../health.js';
import type { Topology, VoterStatus } from '../operations.js';
import { findCauses } from './causes.js';
import { describeEffects, findEffects, type Effect } from './effects.js';
import { RegionReports, type RegionReport } from './region-reports.js';

/** The state of a deployment for an operator: first the effect on users, and then its cause. */
export interface Diagnosis {
  /** Which operations fail or are slow, and in which regions; or that all regions are healthy. Whole sentences. */
  readonly headline: string;
  /** The effects on requests with special options, as sentences. It can be empty. */
  readonly furtherEffects: string;
  /** The effects in each region. */
  readonly effects: ReadonlyMap<string, readonly Effect[]>;
  /** Each failure once, without its symptoms, the most urgent first. It is empty only if there are no effects. */
  readonly causes: readonly HealthProblem[];
  /** Problems that need an operator, although everything works. */
  readonly warnings: readonly HealthProblem[];
  readonly reports: RegionReports;
}

const noResponse = 'All requests from here fail: no region responds.';

const election: HealthProblem = {
  text: 'the regions elect leaders, which should take a few seconds',
  runbook: 'network-partition',
  isContact: false,
};

const silence: HealthProblem = {
  text: 'a region sends no heartbeats',
  runbook: 'network-partition',
  isContact: true,
};

/** Explains the reports of all regions that were asked. `atoll status` and the console show the result. */
export function diagnose(all: readonly RegionReport[]): Diagnosis {
  const reports = new RegionReports(all);
  const effects = findEffects(reports);
  const found = findCauses(reports);
  const failures = describeEffects(effects, 'failure');
  const degradations = describeEffects(effects, 'degradation');
  const minor = describeEffects(effects, 'minor');
  const causes = [...found.causes];
  if (causes.length === 0 && failures.length > 0) causes.push(election);
  if (causes.length === 0 && degradations.length + minor.length > 0) causes.push(silence);
  const major = [...failures, ...degradations];
  const sentences = [
    ...(failures.length + minor.length === 0 ? [describeNoFailure(reports, causes)] : []),
    ...(major.length > 0 ? major : minor),
  ];
  return {
    // The network of the operator is the likely cause then, and users may notice nothing.
    headline: all.length > 1 && reports.lost.length === all.length ? noResponse : sentences.join(' '),
    furtherEffects: major.length > 0 ? minor.join(' ') : '',
    effects,
    causes,
    warnings: found.warnings,
    reports,
  };
}

function describeNoFailure({ operations, removed }: RegionReports, causes: readonly HealthProblem[]): string {
  if (operations.some(({ harmful }) => harmful)) return 'Some requests can fail or wait.';
  if (causes.length > 0) return 'No request is known to fail.';
  return removed.length > 0 ? 'All remaining regions are healthy.' : 'All regions are healthy.';
}

/** The number of strong shards that a region leads with a majority; `undefined` if the owner of a shard does not respond. */
export function countLedShards({ region, shards }: VoterStatus, all: number): number | undefined {
  if (shards.length < all) return undefined;
  return shards.filter(({ leader, leaderless }) => leader === region && !leaderless).length;
}

/** `0.1.0`, or during an upgrade the number of processes with each version: `0.1.0 × 2, 0.2.0 × 1`. */
export function describeVersions(topology: Pick<Topology, 'version' | 'processes'>): string {
  const groups = Map.groupBy(versionsOf(topology).toSorted(), (version) => version);
  if (groups.size === 1) return topology.version;
  return [...groups].map(([version, { length }]) => `${version} × ${length}`).join(', ');
}

/** Whether the processes that respond run different versions, as during an upgrade. */
export function hasMixedVersions(topologies: readonly Pick<Topology, 'version' | 'processes'>[]): boolean {
  return new Set(topologies.flatMap(versionsOf)).size > 1;
}

/** The version of each process that responds. */
function versionsOf({ version, processes }: Pick<Topology, 'version' | 'processes'>): readonly string[] {
  const known = (processes ?? []).flatMap((process) => process.version ?? []);
  return known.length > 0 ? known : [version];
}

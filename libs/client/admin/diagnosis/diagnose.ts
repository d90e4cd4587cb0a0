import { formatList, type HealthProblem } from '../health.js';
import type { Topology, VoterStatus } from '../operations.js';
import { findCauses } from './causes.js';
import { describeEffects, findEffects, type Effect } from './effects.js';
import { RegionReports, type RegionReport } from './region-reports.js';

/** The state of a deployment for an operator: first the effect on users, and then its cause. */
export interface Diagnosis {
  /**
   * Which operations fail or are slow, and in which regions; or that all regions are healthy. Whole
   * sentences.
   */
  readonly headline: string;
  /** The effects on requests with special options, and what is unknown, as sentences. It can be empty. */
  readonly furtherEffects: string;
  /** The effects in each region. */
  readonly effects: ReadonlyMap<string, readonly Effect[]>;
  /**
   * Each failure once, without its symptoms, the most urgent first. It is empty only if there are no effects.
   */
  readonly causes: readonly HealthProblem[];
  /** Problems that need an operator, although everything works. */
  readonly warnings: readonly HealthProblem[];
  /** Whether the only cause is an election, which needs no operator. */
  readonly isElecting: boolean;
  readonly reports: RegionReports;
}

const noResponse = 'All requests from here fail: no region responds.';

const election: HealthProblem = {
  text: 'the regions are electing leaders, which should take a few seconds',
  runbook: 'network-partition',
  regions: [],
  isContact: false,
};

const silence: HealthProblem = {
  text: 'a region sends no heartbeats',
  runbook: 'network-partition',
  regions: [],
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
  if (causes.length === 0) causes.push(...unreportedCause([...effects.values()].flat(), reports));
  const major = [...failures, ...degradations];
  const sentences = [
    ...(failures.length + minor.length === 0
      ? [describeNoFailure(reports, [...causes, ...found.warnings])]
      : []),
    ...(major.length > 0 ? major : minor),
  ];
  return {
    // The network of the operator is the likely cause then, and users may notice nothing.
    headline: all.length > 1 && reports.lost.length === all.length ? noResponse : sentences.join(' '),
    furtherEffects: [...(major.length > 0 ? minor : []), ...describeMaybeCutOff(reports)].join(' '),
    effects,
    causes,
    warnings: found.warnings,
    isElecting: causes.includes(election),
    reports,
  };
}

/** The cause of effects for which no region reports a problem. */
function unreportedCause(
  effects: readonly Effect[],
  { notAsked, removed, running }: RegionReports,
): readonly HealthProblem[] {
  if (effects.length === 0) return [];
  const hasNoMajority = effects.includes('no-majority') || effects.includes('quorum-requests-fail');
  if (hasNoMajority && removed.length > 0) {
    const text = `majorities still count the removed ${formatList(removed)}`;
    return [{ text, runbook: 'close-region', regions: removed, isContact: false }];
  }
  const isLeaderless =
    effects.includes('strong-requests-fail') || effects.includes('some-strong-requests-fail');
  // A leader that has no majority although heartbeats arrive has voters that cannot store its events.
  const leadsInVain = running.some(({ region, strong }) =>
    strong?.shards.some(({ leader, leaderless }) => leaderless && leader === region),
  );
  if (leadsInVain && !hasNoMajority && notAsked.length > 0) {
    const text = `too few voters store strong writes: ask ${formatList(notAsked)} too, whose database may have failed`;
    return [{ text, runbook: 'atoll-not-ready', regions: notAsked, isContact: false }];
  }
  return [isLeaderless && !hasNoMajority ? election : silence];
}

function describeNoFailure(reports: RegionReports, problems: readonly HealthProblem[]): string {
  const { operations, removed, running, notAsked } = reports;
  if (operations.some(({ harmful }) => harmful)) return 'Some requests can fail or wait.';
  if (problems.length > 0) return 'No request is known to fail.';
  if (notAsked.length > 0) {
    const asked = running.map(({ region }) => region);
    const healthy = `${formatList(asked)} ${asked.length === 1 ? 'is' : 'are'} healthy.`;
    return `${healthy} ${formatList(notAsked)} ${notAsked.length === 1 ? 'was' : 'were'} not asked.`;
  }
  return removed.length > 0 ? 'All remaining regions are healthy.' : 'All regions are healthy.';
}

/**
 * From outside, a region behind a network partition looks lost. A refused connection shows that its process
 * is gone.
 */
function describeMaybeCutOff({ lost, running }: RegionReports): readonly string[] {
  const regions = lost.filter(({ error }) => !error.includes('ECONNREFUSED')).map(({ region }) => region);
  if (regions.length === 0 || running.length === 0) return [];
  return [`If the cause is a network partition, services in ${formatList(regions)} can still write there.`];
}

/**
 * The number of strong shards that a region leads with a majority; `undefined` if the owner of a shard does
 * not respond.
 */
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
export function versionsOf({
  version,
  processes,
}: Pick<Topology, 'version' | 'processes'>): readonly string[] {
  const known = (processes ?? []).flatMap((process) => process.version ?? []);
  return known.length > 0 ? known : [version];
}

/**
 * The status of a region. Its shards are divided among its processes, and each process knows the backlogs
 * only of its own shards. `combineStatus` merges their reports. A total that would be incomplete is `null`,
 * so that it cannot look healthy by mistake.
 */
import type { OutboxBacklog } from '../outbox/outbox-relay.js';
import { distinctProblems } from '../ports/deployment-problems.js';
import type { ProcessRow } from '../ports/stores/ownership-store.js';
import type { UnfinishedOperation } from '../ports/unfinished-operation.js';
import type { LinkStatus, ProcessReport } from '../protocol/process-report.js';
import type { IndexStatus } from '../queries/index-builder.js';
import { costliest } from '../shard/large-entities.js';

/** The status that a process knows without asking another process. */
export interface LocalStatus extends ProcessReport {
  readonly region: string;
  readonly actor: string;
  readonly shards: number;
  readonly indexes: readonly IndexStatus[];
  /**
   * The sequence numbers up to which events are stored and applied, for each shard and each database that
   * wrote them.
   */
  readonly cursors: ReadonlyMap<
    number,
    ReadonlyMap<string, { readonly stored: number; readonly applied: number }>
  >;
}

/** A process of the region, as another process sees it. */
export interface ProcessStatus extends Pick<ProcessReport, 'owned' | 'problem'> {
  readonly id: string;
  readonly address: string;
  /** The version of Atoll; `null` if the process does not respond. */
  readonly version: string | null;
  /**
   * `silent`: it renews its leases, and does not respond. `lost`: it has ended without a stop, and none has
   * started since.
   */
  readonly state: 'running' | 'silent' | 'lost';
}

/**
 * The combined status of all processes. Only `process`, `version`, `uptimeMillis`, `owned` and `problem`
 * describe the process that reads it.
 */
export interface RegionStatus extends Omit<LocalStatus, 'pending' | 'quarantined'> {
  /**
   * The number of shards whose owner has responded. If any shard is missing, the counts of events are `null`.
   */
  readonly servedShards: number;
  /**
   * The processes of the region; `null` while the region does not replicate, or its database does not
   * respond.
   */
  readonly processes: readonly ProcessStatus[] | null;
  readonly pending: number | null;
  readonly quarantined: number | null;
}

/** The status of the region, with its unfinished operations and its outbox. */
export interface ServiceStatus extends RegionStatus {
  readonly operations: readonly UnfinishedOperation[];
  /** The protocol version in which this process writes. */
  readonly protocolVersion: number;
  readonly hasExpiringTypes: boolean;
  /** The unsent records for public topics; `null` while the database does not respond. */
  readonly outbox: OutboxBacklog | null;
}

/** A process that the database lists as a holder of leases, with its response. */
export interface AskedProcess extends ProcessRow {
  /**
   * The report of the process, or the failure of the request. It is absent if the lease has lapsed, or
   * another process has the address now.
   */
  readonly answer?: ProcessReport | Error;
}

/**
 * The status of a whole region, from the reports of its processes. A process counts only the events of its
 * own shards, so a sum is known only if each shard has an owner that has reported.
 *
 * @param processes all processes of the region, including this process; `undefined` if they are unknown
 */
export function combineStatus(
  own: LocalStatus,
  processes: readonly AskedProcess[] | undefined,
): RegionStatus {
  const others = (processes ?? []).flatMap(({ id, answer }) =>
    id === own.process || answer === undefined || answer instanceof Error ? [] : [answer],
  );
  const reports = [own, ...others];
  const servedShards = new Set(reports.flatMap(({ owned }) => owned)).size;
  const total: Total = (counts) =>
    servedShards < own.shards || counts.includes(null)
      ? null
      : counts.reduce((sum: number, one) => sum + (one ?? 0), 0);
  return {
    ...own,
    servedShards,
    processes: processes ? processes.flatMap((process) => describeProcess(process, reports)) : null,
    isolated: isAnyIsolated(reports),
    clock: reports.find(({ clock }) => !clock.isTrusted)?.clock ?? own.clock,
    pending: total(reports.map(({ pending }) => pending)),
    quarantined: total(reports.map(({ quarantined }) => quarantined)),
    stoppedStreams: reports.flatMap(({ stoppedStreams }) => stoppedStreams),
    forks: reports.flatMap(({ forks }) => forks),
    largeEntities: costliest(reports.flatMap(({ largeEntities }) => largeEntities)),
    problems: distinctProblems(reports.flatMap(({ problems }) => problems)),
    links: own.links.map(({ region }) =>
      combineLinks(
        region,
        reports.flatMap(({ links }) => links.filter((link) => link.region === region)),
        total,
      ),
    ),
  };
}

/**
 * Adds the counts of the processes. Returns `null` if a count is unknown, or the owner of a shard has not
 * reported.
 */
type Total = (counts: readonly (number | null)[]) => number | null;

/** Whether any process has no connection to the local Kafka; `null` if that is unknown. */
function isAnyIsolated(reports: readonly ProcessReport[]): boolean | null {
  if (reports.some(({ isolated }) => isolated === true)) return true;
  return reports.some(({ isolated }) => isolated === null) ? null : false;
}

/** A process that has ended without releasing its shards is listed until another process starts. */
function describeProcess(
  { id, address, ageMillis, answer }: AskedProcess,
  reports: readonly ProcessReport[],
): readonly ProcessStatus[] {
  const report = reports.find(({ process }) => process === id);
  if (report) {
    const { version, owned, problem } = report;
    return [{ id, address, version, state: 'running', owned, problem }];
  }
  if (answer instanceof Error)
    return [{ id, address, version: null, state: 'silent', owned: [], problem: answer.message }];
  // `ageMillis` is the time since the last lease renewal of this process.
  const hasAnotherStartedSince = reports.some(({ uptimeMillis }) => uptimeMillis < ageMillis);
  if (hasAnotherStartedSince) return [];
  const problem = `it has not renewed a lease for ${Math.round(ageMillis / 1_000)} s`;
  return [{ id, address, version: null, state: 'lost', owned: [], problem }];
}

function combineLinks(region: string, links: readonly LinkStatus[], total: Total): LinkStatus {
  const heartbeats = links.flatMap(({ lastHeartbeatMillisAgo }) => lastHeartbeatMillisAgo ?? []);
  return {
    region,
    removed: links.some(({ removed }) => removed),
    lastHeartbeatMillisAgo: heartbeats.length === 0 ? null : Math.min(...heartbeats),
    failure: links.find(({ failure }) => failure !== null)?.failure ?? null,
    blockedStreams: links.reduce((sum, { blockedStreams }) => sum + blockedStreams, 0),
    behindHere: total(links.map(({ behindHere }) => behindHere)),
    behindThere: total(links.map(({ behindThere }) => behindThere)),
    publishBacklog: total(links.map(({ publishBacklog }) => publishBacklog)),
    incompatibleVersion: links.find((link) => link.incompatibleVersion !== null)?.incompatibleVersion ?? null,
  };
}

/** Explains the acknowledged writes that are missing at the end of a drill, and gives their RPO. */
import { readTopology, readVoters, type RegionClient, type Topology } from '@atoll/client/admin';
import { parseDot } from '@atoll/core/clocks/dot.js';
import { majorityOf, othersNeeded, parseAcks } from '@atoll/core/sessions/acks.js';
import type { AcknowledgedWrite } from './load.js';
import { findMissingWrites, type MissingWrite, type WriteAtRisk } from './lost-writes.js';
import type { ReportProgress } from './phases.js';

/**
 * - `no-acks`: only one region had the write, and that region lost its database. Atoll documents this loss.
 * - `too-few-acks`: the write had `acks` or a strong type, but this failure needs more copies.
 * - `broken-promise`: the write had to survive this failure. This is a bug of Atoll.
 */
export type LossCause = 'no-acks' | 'too-few-acks' | 'broken-promise';

/** An acknowledged write that a region does not have at the end. */
export interface LostWrite extends WriteAtRisk {
  readonly operation: string;
  /** The option `acks` of the write, or `null` without one. */
  readonly acks: string | null;
  readonly isStrong: boolean;
  readonly missingIn: readonly string[];
  /** The time from its acknowledgement to the loss of its region. */
  readonly ageMillis: number;
  readonly cause: LossCause;
}

/** What happened to the databases during a drill. */
export interface DatabaseHistory {
  readonly regions: number;
  /** The number of regions that vote on strong writes. */
  readonly voters: number;
  /** The number of regions whose database was lost, restored or replaced. */
  readonly replaced: number;
  /** The actors of the databases at the end. */
  readonly survivors: readonly string[];
  /** The last time at which each database has answered a health request, by its actor. */
  readonly lastSeenMillis: ReadonlyMap<string, number>;
}

/** The status of each region, and the number of voters. */
export interface DeploymentStatus {
  readonly topologies: readonly Topology[];
  readonly voters: number;
}

export async function readDeploymentStatus(regions: readonly RegionClient[]): Promise<DeploymentStatus> {
  const topologies = await Promise.all(regions.map((region) => readTopology(region)));
  const [first] = regions;
  return { topologies, voters: first === undefined ? 0 : (await readVoters(first)).voters.length };
}

/** What a drill has recorded about its writes and the databases. */
export interface RecordedWrites extends Pick<DatabaseHistory, 'lastSeenMillis'> {
  readonly acknowledged: readonly AcknowledgedWrite[];
  /** From before the first step. */
  readonly start: DeploymentStatus;
}

/** Call it after the regions have converged. */
export async function findLostWrites(
  regions: readonly RegionClient[],
  { acknowledged, start, lastSeenMillis }: RecordedWrites,
  report: ReportProgress,
): Promise<readonly LostWrite[]> {
  const missing = await findMissingWrites(regions, acknowledged, report);
  if (missing.length === 0) return [];
  const end = await readDeploymentStatus(regions);
  // A region gets a new actor when it joins with a database that was lost, restored or replaced.
  const survivors = end.topologies.map(({ actor }) => actor);
  return explainLosses(missing, acknowledged, {
    regions: regions.length,
    voters: Math.min(start.voters, end.voters),
    replaced: start.topologies.filter(({ actor }) => !survivors.includes(actor)).length,
    survivors,
    lastSeenMillis,
  });
}

/**
 * A step does not say at which moment it destroys a database. So a region counts as lost at its last sign of
 * life: its last acknowledged write, or its last health response.
 *
 * @param all every acknowledged write of the drill
 */
export function explainLosses(
  missing: readonly MissingWrite[],
  all: readonly AcknowledgedWrite[],
  history: DatabaseHistory,
): readonly LostWrite[] {
  const lostAtMillis = new Map(history.lastSeenMillis);
  // Another region can replay a write after the loss of its database.
  for (const write of all.filter(({ replayed }) => !replayed))
    lostAtMillis.set(actorOf(write), Math.max(write.atMillis, lostAtMillis.get(actorOf(write)) ?? 0));
  return missing.map(({ write, missingIn }) => {
    const { type, id, mutationId, region, operation, acks, isStrong, atMillis } = write;
    // At least 1, so that an RPO of 0 means that no write is lost.
    const ageMillis = Math.max(1, Math.round((lostAtMillis.get(actorOf(write)) ?? atMillis) - atMillis));
    // The regions have converged, so a write that one of them has must be in all.
    const cause = missingIn.length < history.regions ? 'broken-promise' : causeOf(write, history);
    return {
      type,
      id,
      mutationId,
      acknowledgedBy: region,
      operation,
      acks,
      isStrong,
      missingIn,
      ageMillis,
      cause,
    };
  });
}

/** The recovery point: the age of the oldest lost write when its region was lost, or 0 without one. */
export function rpoMillisOf(lost: readonly LostWrite[]): number {
  return lost.reduce((oldest, { ageMillis }) => Math.max(oldest, ageMillis), 0);
}

const actorOf = ({ dot }: AcknowledgedWrite): string => parseDot(dot)?.dot.actor ?? '';

function causeOf(
  write: AcknowledgedWrite,
  { regions, voters, replaced, survivors }: DatabaseHistory,
): LossCause {
  const { acks, isStrong } = write;
  const requested = 1 + (othersNeeded(parseAcks(acks ?? '') ?? 'local', regions) ?? 1);
  if (isStrong) {
    // With fewer acks than a majority, a new leader can discard the write although no database is lost.
    if (acks !== null && requested < majorityOf(regions)) return 'too-few-acks';
    const copies = Math.max(acks === 'all' ? regions : 1, majorityOf(voters));
    return replaced >= copies ? 'too-few-acks' : 'broken-promise';
  }
  // `replaced` does not say when the databases were lost. So if a drill replaces two, one after the other, a
  // lost write with `acks: '1'` is not reported as a bug.
  if (survivors.includes(actorOf(write)) || replaced < requested) return 'broken-promise';
  return requested === 1 ? 'no-acks' : 'too-few-acks';
}

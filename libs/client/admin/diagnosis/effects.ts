/** What the users of each region notice. `causes.ts` finds the reasons. */
import { majorityOf } from '@atoll/core/sessions/acks.js';
import { isSilent, formatList, processProblemsOf } from '../health.js';
import { hasNoDatabase, type RegionReports, type RunningRegion } from './region-reports.js';

interface Wording {
  /** A sentence for all regions that have the effect. */
  readonly describe: (regions: string, count: number) => string;
  /** `minor`: it concerns only requests with a special option, and follows the headline. */
  readonly weight: 'failure' | 'degradation' | 'minor';
}

const failure = (describe: Wording['describe']): Wording => ({ describe, weight: 'failure' });
const degradation = (describe: Wording['describe']): Wording => ({ describe, weight: 'degradation' });
const minor = (describe: Wording['describe']): Wording => ({ describe, weight: 'minor' });

/**
 * In the order in which they are shown. A lost majority is first, because it hits the regions that look
 * healthy.
 */
const wordings = {
  'no-majority': failure(
    (regions, count) =>
      `Strong writes and reads fail in ${regions}, which ${count === 1 ? 'has' : 'have'} no majority.`,
  ),
  'requests-fail': failure((regions) => `All requests to ${regions} fail.`),
  // Without its database, a process still forwards strong writes to a leader in another region.
  'most-requests-fail': failure((regions) => `Nearly all requests to ${regions} fail.`),
  'writes-fail': failure((regions) => `Writes fail in ${regions}.`),
  'strong-requests-fail': failure((regions) => `Strong writes and reads fail in ${regions}.`),
  'some-strong-requests-fail': failure((regions) => `Some strong writes and reads fail in ${regions}.`),
  'some-requests-fail': failure((regions) => `Some requests to ${regions} fail.`),
  'slow-writes': failure((regions) => `Writes are slow in ${regions}, and can time out.`),
  'slow-strong-writes': failure((regions) => `Strong writes are slow in ${regions}, and can time out.`),
  unknown: failure((regions) => `It is unknown whether requests to ${regions} succeed.`),
  'different-values': degradation((regions) => `Reads in ${regions} can return wrong values.`),
  'stale-reads': degradation((regions) => `Reads can be stale in ${regions}.`),
  'no-kafka': degradation(
    (regions) => `In ${regions}, changes arrive late, and public topics get no events.`,
  ),
  'quorum-requests-fail': minor(
    (regions) => `Quorum reads, and writes with acks of a majority, fail in ${regions}.`,
  ),
  'bounded-reads-fail': minor(
    (regions) => `Bounded reads, and writes with acks of all regions, fail in ${regions}.`,
  ),
  'no-expiry': minor((regions) => `No entity expires or is purged in ${regions} until all regions are back.`),
} satisfies Record<string, Wording>;

/** Something that the users of a region notice. */
export type Effect = keyof typeof wordings;

/** The effects in each region that was asked. */
export function findEffects(reports: RegionReports): ReadonlyMap<string, readonly Effect[]> {
  const effects = new Map<string, readonly Effect[]>();
  for (const one of reports.failed)
    effects.set(one.region, [reports.lost.includes(one) ? 'requests-fail' : 'unknown']);
  for (const one of reports.running)
    if (!reports.removed.includes(one.region)) effects.set(one.region, effectsIn(one, reports));
  return effects;
}

/** The sentences for the effects of one weight. */
export function describeEffects(
  effects: ReadonlyMap<string, readonly Effect[]>,
  weight: Wording['weight'],
): readonly string[] {
  return Object.entries(wordings).flatMap(([effect, wording]) => {
    const regions = [...effects.keys()].filter((region) => effects.get(region)?.includes(effect as Effect));
    if (wording.weight !== weight || regions.length === 0) return [];
    return wording.describe(formatList(regions), regions.length);
  });
}

function effectsIn(here: RunningRegion, reports: RegionReports): readonly Effect[] {
  const { topology } = here;
  if (topology.state !== 'serving') return ['requests-fail'];
  if (hasNoDatabase(here) || topology.servedShards === 0) return ['most-requests-fail'];
  const hasForked =
    topology.forks.length > 0 || topology.stoppedStreams.some(({ reason }) => reason === 'fork');
  const others = here.links.filter(({ removed }) => !removed);
  const inContact = others.filter((link) => !isSilent(link) && canStore(link.region, reports));
  const effects = [
    localFailureIn(here),
    strongFailureIn(here, reports),
    hasForked && 'different-values',
    slownessIn(here, reports),
    isMissingChanges(here, reports) && 'stale-reads',
    topology.isolated === true && 'no-kafka',
    // A removed region counts for as long as the settings list it.
    inContact.length + 1 < majorityOf(here.links.length + 1) && 'quorum-requests-fail',
    inContact.length < others.length && 'bounded-reads-fail',
    inContact.length < others.length && topology.hasExpiringTypes === true && 'no-expiry',
  ] as const;
  return effects.filter((effect) => typeof effect === 'string');
}

/** A region whose database fails can still send heartbeats. One that was not asked counts as able. */
function canStore(region: string, { running, down }: RegionReports): boolean {
  return (
    !down.has(region) &&
    !running.some((one) => one.region === region && localFailureIn(one) === 'writes-fail')
  );
}

/** The requests that fail for a reason inside the region, which still has its database. */
function localFailureIn({ topology }: RunningRegion): Effect | undefined {
  const { problem, processes, servedShards, shards, problems } = topology;
  const isEveryProcess =
    (processes ?? []).filter(({ state }) => state === 'running').length <= 1 ||
    (processes ?? []).every((process) => process.problem !== null);
  if (problem !== null && servedShards === shards && isEveryProcess) return 'writes-fail';
  // Damaged entities cannot be read or written, commands do not reach processes that share an address, and
  // the tokens of an issuer without keys are rejected.
  const rejectsSome = problems.some(
    ({ subject, severity }) =>
      severity === 'error' && (['log', 'processes'].includes(subject) || subject.startsWith('issuer ')),
  );
  const isPartly = problem !== null || rejectsSome || processProblemsOf(topology).length > 0;
  return isPartly ? 'some-requests-fail' : undefined;
}

function strongFailureIn(
  { region, links, strong }: RunningRegion,
  reports: RegionReports,
): Effect | undefined {
  if (strong === undefined) return undefined;
  // A region can receive the heartbeats of a leader that its own requests do not reach.
  const failing = strong.shards.filter(
    ({ leader, leaderless }) => leaderless || (leader !== null && reports.isCut(region, leader)),
  );
  if (failing.length === 0) return undefined;
  if (failing.length < strong.shards.length) return 'some-strong-requests-fail';
  const inContact = strong.voters.filter(
    (voter) =>
      voter.region === region ||
      links.some(
        (link) =>
          link.region === voter.region &&
          !isSilent(link) &&
          canStore(link.region, reports) &&
          !reports.isCut(region, link.region),
      ),
  );
  return inContact.length >= majorityOf(strong.voters.length) ? 'strong-requests-fail' : 'no-majority';
}

function slownessIn({ region, strong }: RunningRegion, { running }: RegionReports): Effect | undefined {
  const slow = running
    .filter(({ topology }) => topology.problems.some(({ subject }) => subject === 'slow commits'))
    .map((one) => one.region);
  if (slow.includes(region)) return 'slow-writes';
  if (strong === undefined) return undefined;
  const fastVoters = strong.voters.filter(
    (voter) => !slow.includes(voter.region) && running.some((one) => one.region === voter.region),
  );
  const hasSlowMajority =
    strong.voters.some((voter) => slow.includes(voter.region)) &&
    fastVoters.length < majorityOf(strong.voters.length);
  const isSlow = strong.shards.some(
    ({ leader, leaderless }) => leader !== null && !leaderless && (hasSlowMajority || slow.includes(leader)),
  );
  return isSlow ? 'slow-strong-writes' : undefined;
}

/** Whether changes of a region that runs do not arrive, not even through a third region. */
function isMissingChanges(here: RunningRegion, reports: RegionReports): boolean {
  const { topology, links } = here;
  if (topology.stoppedStreams.length > 0 || links.some((link) => link.incompatibleVersion !== null))
    return true;
  const sources = new Set([here.region]);
  // The loop also visits the regions that it adds.
  for (const source of sources)
    for (const link of reports.working.find(({ region }) => region === source)?.links ?? [])
      if (!isSilent(link)) sources.add(link.region);
  return links.some(({ region, removed }) => !removed && !sources.has(region) && !reports.down.has(region));
}

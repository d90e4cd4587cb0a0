/**
 * Explains to an operator why a join or a removal does not advance.
 *
 * A new database joins, or a lost region is removed, only after the shard has fetched the events that other
 * regions store. These waits have no time limit, because giving up would lose writes (PROTOCOL §9). So each
 * function here turns the state of a shard into a problem and its remedy, which `Waits` shows in the status.
 */
import { formatDot, regionOf, type Dot } from '@atoll/core/clocks/dot.js';
import { seqOf, type VersionVector } from '@atoll/core/clocks/version-vector.js';
import { awaitedRegions, requiredVector } from '@atoll/core/lifecycle/join-state.js';
import { storedLostEvents } from '@atoll/core/lifecycle/shard-actors.js';
import type { KnownMemberships } from '../consensus/known-memberships.js';
import { causeOf } from '../ports/stores/pending-rows.js';
import type { Receiver } from '../replication/receiver.js';
import { settledVector, storedVector, type ShardState } from '../shard/shard-state.js';
import type { Wait } from './waits.js';

export type StreamFacts = Pick<Receiver, 'isPaused' | 'isUnprovenIn' | 'hasUnknownKey' | 'blockingEvents'>;
type MembershipFacts = Pick<KnownMemberships, 'membershipShard' | 'mayExist'>;

export const pauseRemedy =
  'resolve the quarantine (runbook atoll-events-quarantined), or give the process more memory';
export const blockRemedy = 'follow the runbook atoll-stream-blocked';

export function silentRegionWait(region: string): Wait {
  return {
    problem: `it waits for a response from ${region}`,
    remedy: `start ${region}, or repair the connection to it. If it runs, finish or undo each removal that the status shows. ${removalRemedy(region)}`,
  };
}

/**
 * Describes the wait for the first event that another region stores and this shard is missing; `undefined` if
 * there is none.
 *
 * @param required the events that each other region stores
 */
export function fetchWaitOf(
  state: ShardState,
  required: ReadonlyMap<string, VersionVector>,
  receiver: StreamFacts,
): Wait | undefined {
  const { shard, stoppedStreams } = state;
  const stored = storedVector(state);
  // The order of the responses differs between rounds.
  for (const [region, vector] of [...required].sort(([a], [b]) => a.localeCompare(b))) {
    const next = firstMissing(stored, vector);
    if (!next) continue;
    const waitText = `it waits for ${formatDot(next, shard)}, which ${region} stores`;
    if (
      stoppedStreams.has(next.actor) ||
      receiver.blockingEvents(shard).some(({ actor }) => actor === next.actor)
    )
      return { problem: `${waitText}, but its stream is blocked here`, remedy: blockRemedy };
    if (receiver.hasUnknownKey(shard, next.actor))
      return {
        problem: `${waitText}, but its signature has an unknown key: no key of ${regionOf(next.actor)} in ATOLL_PUBLIC_KEYS verifies it`,
        remedy: `add the public key that ${regionOf(next.actor)} had when it wrote this event to ATOLL_PUBLIC_KEYS in all regions, and restart them. A clone of another deployment needs the public keys of the original`,
      };
    // A region can store the start of a Kafka record without its signature (ADR 0018). If the origin then
    // loses its Postgres and Kafka, no region can fetch that part. The same happens if the source of a clone
    // is lost before the clone has joined. Only that second case has a test (`stored-proofs.spec.ts`).
    if (receiver.isUnprovenIn(region, shard, next))
      return {
        problem: `${waitText} without the signature of ${regionOf(next.actor)}, so ${region} cannot send it`,
        remedy: `the waiting region needs a clone of the database of ${region} (ATOLL_CLONE_OF=${region}). First read the runbook unfinished-operation`,
      };
    if (receiver.isPaused(shard, next.actor))
      return {
        problem: `${waitText}, but its stream is paused here, because too many events are pending or quarantined`,
        remedy: pauseRemedy,
      };
    return {
      problem: `${waitText} but does not deliver`,
      remedy: `look for the cause in the log of ${region}, check that its large responses arrive here, and run: atoll verify. ${removalRemedy(region)}`,
    };
  }
  return undefined;
}

/**
 * Describes the wait that ended the last round of a join. Returns `undefined` if there is none, or
 * `KafkaBacklog` reports it.
 */
export function joinWaitOf(
  state: ShardState,
  others: readonly string[],
  receiver: StreamFacts,
  memberships: MembershipFacts,
): Wait | undefined {
  const { joinState, shard } = state;
  const { step, reports } = joinState;
  // The other regions have recorded where an earlier database's events end. An event beyond that end blocks
  // the join at any step.
  const [lost] = storedLostEvents(state);
  if (lost)
    return {
      problem: `its database has ${formatDot(lost, shard)}, which the other regions have given up`,
      remedy: 'keep this database, and start the region with an empty one',
    };
  switch (step) {
    case 'accept':
    case 'report': {
      const awaited = awaitedRegions(joinState, others, storedVector(state)).toSorted();
      const silent = awaited.find((region) => !reports.has(region));
      if (silent !== undefined) return silentRegionWait(silent);
      const [region] = awaited;
      if (region === undefined) return undefined;
      return {
        problem: `it waits for ${region}, which responds and has not done its part of the step '${step}'`,
        remedy: `apply the remedy that the status of ${region} shows`,
      };
    }
    case 'read-kafka':
      return undefined;
    case 'fetch':
      return fetchWaitOf(
        state,
        new Map([...reports].map(([region, { stored }]) => [region, stored])),
        receiver,
      );
    case 'apply':
      return applyWaitOf(state, others);
    // In both steps the database prepares to vote in leader elections again, for which it must know the
    // voters.
    case 'promise':
      return discardedVotersWaitOf(state, memberships) ?? votersWait;
    case 'membership':
      return votersWait;
    case 'end-streams':
    case 'save':
      return {
        problem: 'it waits for a commit of its database',
        remedy: 'follow the runbook atoll-not-ready',
      };
  }
}

const votersWait: Wait = {
  problem: 'it waits for the record of the current voters',
  remedy: 'start a majority of the voters, and resolve the other waits that the status shows',
};

/**
 * Describes a wait for a change of the voters (a membership record) that this region has discarded.
 *
 * At the step `promise`, the shard stores all events of the other regions. So a membership record that is
 * neither applied nor pending was discarded here. Another region can use that membership only after a fork,
 * and the wait never ends by itself.
 */
function discardedVotersWaitOf(
  { shard, joinState: { reports } }: ShardState,
  memberships: MembershipFacts,
): Wait | undefined {
  if (shard !== memberships.membershipShard) return undefined;
  const regions = [...reports]
    .flatMap(([region, { promised }]) => (memberships.mayExist(promised) ? [] : region))
    .sort();
  if (regions.length === 0) return undefined;
  // If all reporting regions use the change, this region is alone on its branch.
  const rebuilt = regions.length === reports.size ? 'the joining region' : regions.join(' and ');
  return {
    problem: `it has discarded a change of the voters that is in use in ${regions.join(' and ')}`,
    remedy: `the regions have forked. Rebuild ${rebuilt}, as the runbook atoll-fork describes`,
  };
}

/**
 * Describes the step `apply`. The other regions keep writing, so a join ends only if it catches up soon after
 * their reports. A slow shard can therefore wait although no reported event is missing.
 */
function applyWaitOf(state: ShardState, others: readonly string[]): Wait {
  const { shard, joinState, unapplied } = state;
  const next = firstMissing(settledVector(state), requiredVector(joinState));
  if (!next)
    return {
      problem: 'it waits for a round in which it applies the last events within a second',
      remedy: 'reduce the writes of the other regions, or give this region more CPU time',
    };
  const row = [...unapplied.rows()].find(({ dot }) => dot.actor === next.actor && dot.seq === next.seq);
  const cause = row && causeOf(row);
  const waitText = `it waits until ${formatDot(next, shard)} is applied`;
  if (cause?.kind === 'predecessor' || cause?.kind === 'dependency')
    return {
      problem: `${waitText}, which needs ${formatDot(cause.dot, cause.kind === 'dependency' ? cause.shard : shard)}`,
      remedy: others.every((region) => joinState.reports.has(region))
        ? 'wait: another process may still fetch the needed event. If no region knows its database, the event is given up after 10 s. If its region was closed, finish the runbook close-region. After a fork, follow the runbook atoll-fork'
        : 'if all regions respond and none knows the database of the needed event, wait: the event is given up after 10 s. Otherwise start its region, or remove that region if it is lost for good. After a fork, follow the runbook atoll-fork',
    };
  return {
    problem: cause ? `${waitText}, which is pending with the cause '${cause.kind}'` : waitText,
    remedy:
      'finish each deploy and each move of a type that the status shows, and start a majority of the voters',
  };
}

function firstMissing(has: VersionVector, required: VersionVector): Dot | undefined {
  const [actor] = [...required].flatMap(([one, seq]) => (seqOf(has, one) < seq ? one : [])).sort();
  return actor === undefined ? undefined : { actor, seq: seqOf(has, actor) + 1 };
}

function removalRemedy(region: string): string {
  return `If ${region} cannot be repaired, stop it, and give up what only it stores: atoll region remove ${region}. If no other region serves, take it out of ATOLL_PEERS and ATOLL_KAFKA instead`;
}

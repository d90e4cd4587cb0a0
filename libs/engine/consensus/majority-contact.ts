import { isMajority } from '@atoll/core/consensus/membership.js';
import { OperatingError } from '@atoll/core/errors.js';
import type { OwnedShards } from '../executor/owned-shards.js';
import { sleep } from '../ports/clock.js';
import type { CallOptions } from '../ports/commands.js';
import type { PeerTracker } from '../replication/peer-tracker.js';
import type { RegionContext } from '../runtime/region-context.js';
import type { KnownMemberships } from './known-memberships.js';
import type { LeaderTracker } from './leader-tracker.js';

export interface MajorityContactParts {
  readonly ownedShards: OwnedShards;
  readonly leaders: LeaderTracker;
  readonly memberships: KnownMemberships;
  readonly peerTracker: Pick<PeerTracker, 'silentMillis' | 'lastHeartbeatMillisAgo'>;
}

export interface MajorityWait extends Pick<CallOptions, 'failsFast'> {
  readonly deadlineMillis: number;
}

const checksPerHeartbeat = 5;
/**
 * A request with `failsFast` still waits for two heartbeat intervals, because a link may just have recovered.
 * The limit is a number of checks, not a time: after a pause of this process, the time would be over before
 * it has read the heartbeats that arrived meanwhile.
 */
const fastChecksMax = 2 * checksPerHeartbeat;
/**
 * A region that has sent no heartbeat to this process yet may still be connecting. It counts as silent only
 * after this many election timeouts.
 */
const firstHeartbeatTimeouts = 10;

/**
 * A strong request needs a majority of the voting regions. During a network partition, a write on the
 * minority side would time out with an unknown outcome. So this class holds requests back while heartbeats
 * show no majority. They then fail with `no_majority`, early if the caller asks for that (`failsFast`).
 * Safety does not depend on this (PROTOCOL §8).
 *
 * The check comes before a request begins. A request that is in progress when its region loses the majority
 * waits for its whole `Atoll-Max-Wait`.
 */
export class MajorityContact {
  constructor(
    private readonly context: RegionContext,
    private readonly parts: MajorityContactParts,
  ) {}

  /**
   * Waits while one of the shards has no majority in reach.
   *
   * @throws OperatingError no_majority
   */
  async wait(shards: readonly number[], { deadlineMillis, failsFast }: MajorityWait): Promise<void> {
    const { clock, timing } = this.context;
    for (let checks = 0; shards.some((shard) => this.isMajorityUnreachable(shard)); checks += 1) {
      const leftMillis = deadlineMillis - clock.monotonicMillis();
      if (leftMillis < 1 || (failsFast && checks === fastChecksMax)) {
        const silent = this.parts.memberships.latest.voters.filter((region) => this.isSilent(region));
        throw new OperatingError(
          'no_majority',
          `this region cannot reach a majority of the voters: it receives nothing from ${silent.join(', ')}`,
          { properties: { unreachable: silent } },
        );
      }
      await sleep(clock, Math.min(leftMillis, timing.heartbeatMillis / checksPerHeartbeat));
    }
  }

  /** Whether this region reaches neither a majority nor a leader that may have one. */
  private isMajorityUnreachable(shard: number): boolean {
    const { ownedShards, leaders, memberships } = this.parts;
    const { voters } = memberships.latest;
    if (isMajority(voters, (region) => !this.isSilent(region))) return false;
    // The leader may reach a majority although this region does not. Only the owner of the shard knows the
    // leader, so other processes assume that any voter in reach may be the leader.
    const state = ownedShards.stateOf(shard);
    if (state) return !leaders.hasLeaderWithMajority(state);
    return voters.every((region) => region === this.context.identity.region || this.isSilent(region));
  }

  private isSilent(region: string): boolean {
    const { identity, timing } = this.context;
    const { peerTracker } = this.parts;
    const timeouts = peerTracker.lastHeartbeatMillisAgo(region) === null ? firstHeartbeatTimeouts : 1;
    return region !== identity.region && peerTracker.silentMillis(region) > timeouts * timing.electionMillis;
  }
}

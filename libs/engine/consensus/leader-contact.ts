/**
 * Detects a leader that works, but that this region cannot reach. If only the link between eu and the leader
 * us is cut, eu still counts a majority with ap, and ap prevents an election. Each request of eu would wait
 * for its deadline.
 *
 * A dead leader looks the same to eu, and then the request must wait for the election. A probe tells the two
 * apart:
 *
 *     eu ── status ──► us     no response, within a round trip and the time of another heartbeat
 *     eu ── status ──► ap     "us leads, and its last heartbeat arrived 100 ms ago"
 *
 * So us was alive after it should have responded. The request then fails at once, and the client uses another
 * region. An older report would prove nothing, because us may have died since. A probe changes no state, and
 * safety does not depend on it (PROTOCOL §8).
 *
 * Only the leader reports decisions. So while the link is cut, eu does not apply the new strong events of the
 * leader's shards, and its feeds and queries do not show them.
 */
import { OperatingError } from '@atoll/core/errors.js';
import type { OwnedShards } from '../executor/owned-shards.js';
import type { ShardOwners } from '../executor/shard-owners.js';
import { PeerUnavailable } from '../ports/peers.js';
import type { ResponseTo } from '../protocol/messages.js';
import type { PeerRequests } from '../protocol/peer-requests.js';
import type { ProcessRequests } from '../protocol/process-requests.js';
import type { PeerTracker } from '../replication/peer-tracker.js';
import { isTransient } from '../runtime/errors.js';
import type { LinkDelays } from '../runtime/link-delays.js';
import type { RegionContext } from '../runtime/region-context.js';
import { withTimeout } from '../runtime/with-timeout.js';
import type { KnownMemberships } from './known-memberships.js';
import type { LeaderTracker } from './leader-tracker.js';

export interface LeaderContactParts {
  readonly ownedShards: OwnedShards;
  readonly owners: Pick<ShardOwners, 'addressOf'>;
  readonly leaders: Pick<LeaderTracker, 'leaderOf' | 'statusOf'>;
  readonly memberships: KnownMemberships;
  readonly peerTracker: Pick<PeerTracker, 'withoutContactMillis'>;
  readonly linkDelays: Pick<LinkDelays, 'roundTripMillis'>;
  readonly peerRequests: Pick<PeerRequests, 'send'>;
  readonly processRequests: Pick<ProcessRequests, 'send'>;
}

/** `silent`: the leader has not responded, and may be dead. `cut-off`: it has not responded, and is alive. */
type ProbeResult = 'reachable' | 'silent' | 'cut-off';

interface Probe {
  readonly leader: string;
  result?: ProbeResult;
  readonly ended: Promise<unknown>;
}

type Status = ResponseTo<'status'>;

/**
 * A live leader sends its next heartbeat within this many heartbeat intervals, even if it is a little late.
 */
const heartbeatsPerProbe = 1.5;

/** Checks that the leader of a shard can be reached, before a request waits for it. */
export class LeaderContact {
  /** The running probe of each shard. All requests share it. */
  private readonly probes = new Map<number, Probe>();

  constructor(
    private readonly context: RegionContext,
    private readonly parts: LeaderContactParts,
  ) {}

  /**
   * Whether heartbeats have stopped in one of the two directions. Only then do requests to the region need
   * `check`.
   */
  hasMissedHeartbeats(region: string): boolean {
    const { identity, timing } = this.context;
    if (region === identity.region) return false;
    return this.parts.peerTracker.withoutContactMillis(region) > timing.electionMillis;
  }

  /**
   * Resolves if the leader responds to a probe. Called by the owner of the shard.
   *
   * @throws OperatingError not_leader. It is final if `isLeaderCutOff`
   */
  async check(shard: number, leader: string, deadlineMillis: number): Promise<void> {
    const { ownedShards, leaders } = this.parts;
    const hasOtherLeader = (): boolean => {
      const state = ownedShards.stateOf(shard);
      return !state || leaders.leaderOf(state) !== leader;
    };
    const result = await this.waitForProbe(shard, leader, { deadlineMillis, isObsolete: hasOtherLeader });
    if (result === 'cut-off') throw this.cutOffError(leader);
    if (result !== 'reachable') throw unreachableLeader(leader);
  }

  /**
   * Fails a read that waits until an event is decided, if the leader is cut off. Only the leader reports
   * decisions, so the read would wait in vain. Any process can call it.
   *
   * @throws OperatingError not_leader, only if `isLeaderCutOff`
   */
  async rejectIfCutOff(shard: number, deadlineMillis: number): Promise<void> {
    if (!this.context.peers.regions.some((region) => this.hasMissedHeartbeats(region))) return;
    const leader = (await this.ownStatus(shard))?.leader;
    if (leader === undefined || !this.hasMissedHeartbeats(leader)) return;
    const result = await this.waitForProbe(shard, leader, { deadlineMillis, isObsolete: () => false });
    if (result === 'cut-off') throw this.cutOffError(leader);
  }

  /** @returns `undefined` if the deadline comes before the result, or if `isObsolete` is true */
  private async waitForProbe(
    shard: number,
    leader: string,
    { deadlineMillis, isObsolete }: { readonly deadlineMillis: number; readonly isObsolete: () => boolean },
  ): Promise<ProbeResult | undefined> {
    const running = this.probes.get(shard);
    const probe = running?.leader === leader ? running : this.startProbe(shard, leader);
    const waiting = this.context.progress.until(
      () => probe.result !== undefined || isObsolete(),
      deadlineMillis,
    );
    // Await `probe.ended` too, so that an unexpected error of the probe reaches the caller.
    await Promise.race([waiting, probe.ended]);
    return isObsolete() ? undefined : probe.result;
  }

  private startProbe(shard: number, leader: string): Probe {
    const probe: Probe = {
      leader,
      ended: this.probe(shard, leader)
        .then((result) => (probe.result = result))
        .finally(() => {
          if (this.probes.get(shard) === probe) this.probes.delete(shard);
          this.context.progress.notify();
        }),
    };
    this.probes.set(shard, probe);
    return probe;
  }

  private async probe(shard: number, leader: string): Promise<ProbeResult> {
    const { clock, progress } = this.context;
    const millisMax = this.responseTimeoutMillis(leader);
    const deadlineMillis = clock.monotonicMillis() + millisMax;
    try {
      await this.parts.peerRequests.send(leader, { kind: 'status', shard }, millisMax);
      return 'reachable';
    } catch (error) {
      // A rejection is a response too.
      if (error instanceof OperatingError) return 'reachable';
      if (!(error instanceof PeerUnavailable)) throw error;
    }
    // Wait for the whole timeout, even if the connection was refused at once. Before that, the last heartbeat
    // of a leader that has just died could still look recent to the voters.
    await progress.until(() => !this.hasMissedHeartbeats(leader), deadlineMillis);
    const isAlive = this.hasMissedHeartbeats(leader) && (await this.isAlive(shard, leader));
    if (!this.hasMissedHeartbeats(leader)) return 'reachable';
    return isAlive ? 'cut-off' : 'silent';
  }

  /** Whether this region or another voter has received a heartbeat of the leader during the probe. */
  private async isAlive(shard: number, leader: string): Promise<boolean> {
    const { memberships, peerRequests } = this.parts;
    const confirms = (status: Status | undefined): boolean =>
      status?.leader === leader && (status.leaderSilenceMillis ?? Infinity) < this.heartbeatMillisMax;
    if (confirms(await this.ownStatus(shard))) return true;
    const others = this.context.peers.regions.filter(
      (region) => region !== leader && memberships.latest.voters.includes(region),
    );
    const confirmations = others.map(async (region) => {
      const status = await peerRequests.send(
        region,
        { kind: 'status', shard },
        this.responseTimeoutMillis(region),
      );
      if (!confirms(status)) throw new PeerUnavailable(`${region} receives no heartbeats from ${leader}`);
      return true;
    });
    return Promise.any(confirmations).catch(({ errors }: AggregateError) => {
      for (const error of errors) if (!isTransient(error)) throw error;
      return false;
    });
  }

  /** The status of the shard at its owner in this region; `undefined` if that process does not respond. */
  private async ownStatus(shard: number): Promise<Status | undefined> {
    const { clock } = this.context;
    const { ownedShards, owners, leaders, processRequests } = this.parts;
    const state = ownedShards.stateOf(shard);
    if (state) return leaders.statusOf(state);
    try {
      const request = { kind: 'status', shard } as const;
      const sent = processRequests.send(owners.addressOf(shard), { kind: 'request', request });
      const response = await withTimeout(clock, sent, {
        deadlineMillis: clock.monotonicMillis() + this.heartbeatMillisMax,
        timeoutError: () =>
          new OperatingError('owner_moved', 'the process that owns the shard does not respond'),
      });
      return response.kind === 'status' ? response : undefined;
    } catch (error) {
      if (!isTransient(error)) throw error;
      return undefined;
    }
  }

  private responseTimeoutMillis(region: string): number {
    return Math.ceil(this.parts.linkDelays.roundTripMillis(region) + this.heartbeatMillisMax);
  }

  private get heartbeatMillisMax(): number {
    return heartbeatsPerProbe * this.context.timing.heartbeatMillis;
  }

  private cutOffError(leader: string): OperatingError {
    const { region } = this.context.identity;
    const detail = `${region} cannot reach ${leader}, which leads the shard and still runs; send the request to another region`;
    return new OperatingError('not_leader', detail, { properties: { leader } });
  }
}

/**
 * Whether the leader works and cannot be reached from this region. No election will change that, so a retry
 * here is useless.
 */
export function isLeaderCutOff({ code, properties }: OperatingError): boolean {
  return code === 'not_leader' && 'leader' in properties;
}

export function unreachableLeader(leader: string, cause?: unknown): OperatingError {
  const detail = `region ${leader}, which leads the shard, cannot be reached in time`;
  return new OperatingError('not_leader', detail, { cause });
}

import { regionOf } from '@atoll/core/clocks/dot.js';
import { hasStrongType } from '@atoll/core/entity/entity-type.js';
import type { Admission } from '../writes/admission.js';
import type { LeaderTracker } from '../consensus/leader-tracker.js';
import type { ClockGuard } from '../executor/clock-guard.js';
import type { WorkQueue } from '../executor/work-queue.js';
import type { Publisher } from '../replication/publisher.js';
import type { Receiver } from '../replication/receiver.js';
import type { PolicyAgreement } from '../declarations/policy-agreement.js';
import type { AntiEntropy } from '../anti-entropy/anti-entropy.js';
import type { LinkStatus, LocalStatus, ServiceStatus } from '../ports/service.js';
import type { IndexBuilder } from '../queries/index-builder.js';
import type { RegionCursors } from '../anti-entropy/region-cursors.js';
import type { RegionContext } from '../runtime/region-context.js';
import type { EntityCache } from '../shard/entity-cache.js';
import type { OperationsReader } from './operations-reader.js';
import type { ProtocolVersions } from '../declarations/protocol-versions.js';

export interface StatusReaderParts {
  readonly workQueue: WorkQueue;
  readonly cache: Pick<EntityCache, 'tailBytes'>;
  readonly receiver: Pick<Receiver, 'blockedAt'>;
  readonly publisher: Publisher;
  readonly antiEntropy: AntiEntropy;
  readonly agreement: PolicyAgreement;
  readonly clockGuard: Pick<ClockGuard, 'reading'>;
  readonly cursors: RegionCursors;
  readonly admission: Pick<Admission, 'inProgress'>;
  readonly leaders: Pick<LeaderTracker, 'activeLeaderOf'>;
  readonly indexBuilder: Pick<IndexBuilder, 'status'>;
  readonly operations: OperationsReader;
  readonly protocolVersions: Pick<ProtocolVersions, 'refusalOf'>;
}

/** Reads the status of a process for operators: its shards, its links, its backlogs. */
export class StatusReader {
  constructor(
    private readonly context: RegionContext,
    private readonly parts: StatusReaderParts,
  ) {}

  async read(): Promise<ServiceStatus> {
    const local = await this.readLocal();
    return { ...local, operations: await this.parts.operations.read(local.links) };
  }

  async readLocal(): Promise<LocalStatus> {
    const { log, transport, telemetry, processId } = this.context;
    const { workQueue, admission, cursors } = this.parts;
    // Before the first query, which may fail.
    const { requests, bytes, commands } = admission.inProgress;
    telemetry.gauge('requests_in_flight', requests);
    telemetry.gauge('request_bytes_in_flight', bytes);
    telemetry.gauge('commands_in_flight', commands);
    telemetry.gauge('command_queue', workQueue.depths.commands);
    telemetry.gauge('apply_queue_bytes', workQueue.depths.eventBytes);
    telemetry.gauge('cache_unstable_bytes', this.parts.cache.tailBytes);
    await cursors.readOthers(0);
    const { region, actor, shards } = log.identity;
    const owned = workQueue.owned();
    let pending = 0;
    let quarantined = 0;
    for (const shard of owned) {
      const waiting = workQueue.stateOf(shard)?.unapplied;
      pending += waiting?.pending ?? 0;
      quarantined += waiting?.quarantined ?? 0;
    }
    telemetry.gauge('pending_events', pending);
    telemetry.gauge('quarantined_events', quarantined);
    this.countLeaders(owned);
    const stoppedStreams = owned.flatMap((shard) => this.stoppedStreams(shard));
    return {
      region,
      actor,
      process: processId,
      shards,
      owned,
      isolated: !transport.isConnected(),
      clock: this.clock(),
      pending,
      quarantined,
      stoppedStreams,
      problems: telemetry.problems(),
      links: this.context.peers.regions.map((peer) => this.link(peer, stoppedStreams)),
      indexes: this.parts.indexBuilder.status(),
      cursors: this.cursorMap(shards),
    };
  }

  private stoppedStreams(shard: number): LocalStatus['stoppedStreams'] {
    const { receiver, workQueue } = this.parts;
    const stopped = [...(workQueue.stateOf(shard)?.stoppedStreams.values() ?? [])];
    const blocked = receiver.blockedAt(shard).map((dot) => ({ dot, reason: 'unreadable' as const }));
    return [...stopped, ...blocked].map((stream) => ({ shard, ...stream }));
  }

  /** Sets the gauge of every region, so that a former leader does not keep its last value. */
  private countLeaders(owned: readonly number[]): void {
    const { log, peers, telemetry } = this.context;
    const { workQueue, leaders } = this.parts;
    const counts = new Map([log.identity.region, ...peers.regions, 'none'].map((leader) => [leader, 0]));
    for (const shard of owned) {
      const state = workQueue.stateOf(shard);
      if (!state || (!hasStrongType(this.context.userTypes) && state.strong.isUnused)) continue;
      const leader = leaders.activeLeaderOf(state) ?? 'none';
      counts.set(leader, (counts.get(leader) ?? 0) + 1);
    }
    for (const [leader, count] of counts) telemetry.gauge('strong_shards', count, { leader });
  }

  private clock(): LocalStatus['clock'] {
    const { isTrusted, disagreements } = this.parts.clockGuard.reading();
    return { isTrusted, disagreements };
  }

  private link(region: string, stoppedStreams: LocalStatus['stoppedStreams']): LinkStatus {
    const { antiEntropy, publisher, agreement, workQueue } = this.parts;
    const removals = workQueue.owned().map((shard) => workQueue.stateOf(shard)?.actors.removed.has(region));
    const { lastHeartbeatMillisAgo, behindHere, behindThere } = antiEntropy.linkProgress(region);
    const blockedStreams = stoppedStreams.filter(({ dot }) => regionOf(dot.actor) === region).length;
    this.context.telemetry.gauge('blocked_streams', blockedStreams, { from: region });
    return {
      region,
      removed: removals.includes(true),
      lastHeartbeatMillisAgo,
      blockedStreams,
      behindHere,
      behindThere,
      publishBacklog: publisher.backlog(region),
      incompatibleTypes: agreement.incompatibleWith(region),
      incompatibleVersion: this.parts.protocolVersions.refusalOf(region) ?? null,
    };
  }

  private cursorMap(shards: number): LocalStatus['cursors'] {
    const map = new Map<number, Map<string, { readonly stored: number; readonly applied: number }>>();
    for (let shard = 0; shard < shards; shard += 1) {
      const stored = this.parts.cursors.vector(shard, 'stored');
      const applied = this.parts.cursors.vector(shard, 'applied');
      map.set(
        shard,
        new Map(
          [...stored].map(([actor, seq]) => [actor, { stored: seq, applied: applied.get(actor) ?? 0 }]),
        ),
      );
    }
    return map;
  }
}

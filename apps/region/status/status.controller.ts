import { Controller, Optional } from '@nestjs/common';
import type { Quantiles } from '@atoll/adapters/metrics/prometheus.js';
import type { ResponseOf } from '@atoll/api/operations.js';
import { formatDot, regionOf } from '@atoll/core/clocks/dot.js';
import { formatEpoch, noEpoch } from '@atoll/core/consensus/epoch.js';
import { Forks } from '@atoll/engine/lifecycle/forks.js';
import { RegionLifecycle } from '@atoll/engine/lifecycle/region-lifecycle.js';
import type { ShardOwner } from '@atoll/engine/ports/stores/ownership-store.js';
import type { Fork } from '@atoll/engine/protocol/process-report.js';
import { Readiness } from '@atoll/engine/region/readiness.js';
import type { LocalStatus } from '@atoll/engine/region/region-status.js';
import { StatusReader } from '@atoll/engine/region/status-reader.js';
import { KnownTypes } from '../engine/known-types.js';
import { ProcessIdentity } from '../engine/process-identity.js';
import { Operation, Valid } from '../http/operation.decorator.js';
import { Engine, RegionTelemetry } from '../injection-tokens.js';
import type { Call, ResultOf } from '../operations/call.js';
import { vectorObject } from '../operations/result.js';
import { StorageMeter } from '../postgres/storage-meter.js';
import { PeerKeys } from '../replication/peer-keys.js';
import { describeOperation } from './describe-operation.js';

/** Advice for an operator if the region `here` has stopped applying the events of the region `origin`. */
const adviceFor = {
  fork: (origin: string) =>
    `${origin} has signed two different events with this number: it has written with a database that was restored or cloned. Stop the processes of ${origin}, and follow the runbook atoll-fork`,
  rejected: (_origin: string, here: string) =>
    `${here} cannot store or apply this event, and the log shows the cause: fix that, then restart the processes of ${here}`,
  unreadable: (origin: string, here: string) =>
    `${here} cannot read this event: deploy the release of ${origin} in ${here} too, then restart the processes of ${here}`,
} as const;

/** The routes are in `libs/api/operations/status.ts`. */
@Controller()
export class StatusController {
  constructor(
    private readonly status: StatusReader,
    private readonly readiness: Readiness,
    private readonly lifecycle: RegionLifecycle,
    private readonly forks: Forks,
    private readonly engine: Engine,
    private readonly types: KnownTypes,
    private readonly identity: ProcessIdentity,
    private readonly telemetry: RegionTelemetry,
    // A region in memory has neither of these.
    @Optional() private readonly storage?: StorageMeter,
    @Optional() private readonly keys?: PeerKeys,
  ) {}

  @Operation('GetTopology')
  async getTopology(): Promise<ResultOf<'GetTopology'>> {
    const { deployment, region } = this.identity;
    const [status, problem, found, storage] = await Promise.all([
      this.status.read(),
      this.readiness.whyNotReady(),
      this.forks.find(),
      this.describeStorage(),
    ]);
    const byDot = new Map([...status.forks, ...found].map((fork) => [formatDot(fork.dot, fork.shard), fork]));
    const forks = [...byDot].map(([dot, fork]) => ({
      dot,
      kind: fork.kind,
      detail: describeFork(fork, region),
    }));
    const { state, step, waitsFor } = this.lifecycle.standing;
    const ready = {
      ready: problem === undefined,
      problem: problem?.message ?? null,
      state,
      step,
      waitsFor,
    };
    const { actor, process, shards, owned, servedShards, isolated, pending, quarantined } = status;
    const { clock, largeEntities, processes = null } = status;
    const own = {
      deployment,
      region,
      actor,
      process,
      version: status.version,
      protocolVersion: status.protocolVersion,
      hasExpiringTypes: status.hasExpiringTypes,
      regions: this.identity.allRegions,
      shards,
      owned,
      servedShards,
      processes,
    };
    const stoppedStreams = status.stoppedStreams.map(({ dot, shard, reason }) => ({
      dot: formatDot(dot, shard),
      reason,
      advice: adviceFor[reason](regionOf(dot.actor), region),
    }));
    const operations = status.operations.map(describeOperation);
    const keys = this.keys?.fingerprints() ?? [];
    const indexes = status.indexes.map(({ isReady, ...index }) => ({ ...index, ready: isReady }));
    const problems = { pending, quarantined, forks, stoppedStreams, problems: status.problems };
    return {
      body: {
        ...own,
        ...ready,
        isolated,
        clock,
        ...problems,
        operations,
        indexes,
        outbox: status.outbox,
        largeEntities,
        keys,
        storage,
        inMemory: this.storage === undefined,
      },
    };
  }

  @Operation('GetLinks')
  async getLinks(): Promise<ResultOf<'GetLinks'>> {
    const { region } = this.identity;
    const { links } = await this.status.readRegion();
    return { body: { region, links } };
  }

  @Operation('GetShards')
  async getShards(): Promise<ResultOf<'GetShards'>> {
    const { region } = this.identity;
    const [status, owners] = await Promise.all([
      this.status.readLocal(),
      this.engine.process.log.ownership.owners(),
    ]);
    const shards = owners.map((owner) => describeShard(owner, status, this.status.leaders()));
    return { body: { region, shards } };
  }

  @Operation('GetQuarantine')
  async getQuarantine(
    @Valid() { query: { limit } }: Call<'GetQuarantine'>,
  ): Promise<ResultOf<'GetQuarantine'>> {
    const { region } = this.identity;
    const rows = await this.engine.process.log.shards.unapplied({ limit, isQuarantined: true });
    const events = rows.map(({ dot, shard, entity, state, waitsFor, waitsForShard, reason }) => ({
      dot: formatDot(dot, shard),
      ...entity,
      state,
      waitsFor: waitsFor === undefined ? null : formatDot(waitsFor, waitsForShard ?? shard),
      reason: reason ?? null,
    }));
    return { body: { region, events } };
  }

  @Operation('GetDiscarded')
  async getDiscarded(@Valid() { query: { limit } }: Call<'GetDiscarded'>): Promise<ResultOf<'GetDiscarded'>> {
    const { region } = this.identity;
    const rows = await this.engine.process.log.shards.discarded({ limit });
    const events = rows.map(({ dot, shard, entity, epoch, mutationId }) => ({
      dot: formatDot(dot, shard),
      ...entity,
      epoch,
      mutationId,
    }));
    return { body: { region, events } };
  }

  @Operation('GetSlo')
  async getSlo(): Promise<ResultOf<'GetSlo'>> {
    const { region } = this.identity;
    const [status, problem] = await Promise.all([this.status.readRegion(), this.readiness.whyNotReady()]);
    const [lag, commits, staleness, acks] = await Promise.all([
      this.telemetry.quantiles('lag_millis'),
      this.telemetry.quantiles('commit_millis'),
      this.telemetry.quantiles('staleness_millis'),
      this.telemetry.quantiles('acks_millis'),
    ]);
    const { process, isolated, pending, quarantined } = status;
    const lagMillis = lag.map(({ labels: { from = '', to = '' }, ...rest }) => ({
      from: String(from),
      to: String(to),
      ...rest,
    }));
    const stalenessMillis = staleness.map(({ labels: { from = '' }, ...rest }) => ({
      from: String(from),
      ...rest,
    }));
    const commitMillis = withoutLabels(commits);
    const acksMillis = withoutLabels(acks);
    const state = { region, process, ready: problem === undefined, isolated, pending, quarantined };
    const recentLagMillis = this.telemetry
      .recentLag()
      .map(({ labels: { from, to }, history }) => ({ from, to, history }));
    return { body: { ...state, lagMillis, recentLagMillis, stalenessMillis, commitMillis, acksMillis } };
  }

  private async describeStorage(): Promise<ResponseOf<'GetTopology'>['storage']> {
    const measured = await this.storage?.read();
    if (!measured) return null;
    const { bytes, bytesPerDay, bytesByType, isSample } = measured;
    const sized = [...this.types.all.keys()].map((type) => ({
      type,
      bytes: bytesByType.get(type) ?? (isSample ? null : 0),
    }));
    return { bytes, bytesPerDay, types: sized };
  }
}

function describeFork(fork: Fork, here: string): string {
  const dot = formatDot(fork.dot, fork.shard);
  switch (fork.kind) {
    case 'other-event':
      return `${here} and ${fork.region} have different events with the id ${dot}`;
    case 'applied-discarded':
      return `${here} has applied the strong write ${dot}, which the other regions have discarded`;
    case 'two-leaders':
      return `the epoch that begins with ${dot} has two leaders`;
  }
}

function describeShard(
  owner: ShardOwner,
  { cursors }: LocalStatus,
  leaders: ReturnType<StatusReader['leaders']>,
) {
  const { region, epoch } = leaders.get(owner.shard) ?? { region: null, epoch: noEpoch };
  const ofShard = cursors.get(owner.shard) ?? new Map();
  const { actors, batch: _batch, ...described } = owner;
  return {
    ...described,
    joined: actors.isJoined,
    leader: region,
    epoch: formatEpoch(epoch),
    cursors: vectorObject(ofShard),
  };
}

/** Quantiles of a metric without labels; `null` if it has no samples. */
function withoutLabels([first]: readonly Quantiles[]): ResponseOf<'GetSlo'>['commitMillis'] {
  if (first === undefined || first.count === 0) return null;
  const { count, p50, p99, p999 } = first;
  return { count, p50, p99, p999 };
}

import type { ResponseOf } from '@atoll/api/operations.js';
import type { statusOperations } from '@atoll/api/operations/status.js';
import type { Quantiles } from '@atoll/adapters/metrics/prometheus.js';
import { formatDot, regionOf } from '@atoll/core/clocks/dot.js';
import { formatEpoch, noEpoch } from '@atoll/core/consensus/epoch.js';
import { erasureStatement } from '@atoll/core/entity/erasure.js';
import type { ShardOwner } from '@atoll/engine/ports/stores/ownership-store.js';
import type { Fork } from '@atoll/engine/protocol/process-report.js';
import type { RegionProcess } from '@atoll/engine/region/region-process.js';
import type { LocalStatus } from '@atoll/engine/region/region-status.js';
import { hasPermission } from '../../access/permissions.js';
import type { ApiContext } from '../api-context.js';
import type { Handlers } from '../call.js';
import { describeOperation } from './describe-operation.js';
import { vectorObject } from '../result.js';

/** What an operator can do about a stopped stream of the region `origin`, in the region `here`. */
const adviceFor = {
  fork: (origin: string) =>
    `${origin} has signed two different events with this number: it has written with a database that was restored or cloned. Stop the processes of ${origin}, and follow the runbook atoll-fork`,
  rejected: (_origin: string, here: string) =>
    `${here} cannot store or apply this event, and the log names the reason: remove it, then restart the processes of ${here}`,
  unreadable: (origin: string, here: string) =>
    `${here} cannot read this event: deploy the release of ${origin} in ${here} too, then restart the processes of ${here}`,
} as const;

function describeFork(fork: Fork, here: string): string {
  const dot = formatDot(fork.dot, fork.shard);
  switch (fork.kind) {
    case 'other-event':
      return `${here} has another event ${dot} than ${fork.region}`;
    case 'applied-discarded':
      return `${here} has applied the strong write ${dot}, which the other regions have discarded`;
    case 'two-leaders':
      return `the epoch that begins with ${dot} has two leaders`;
  }
}

async function describeStorage({
  storage,
  types,
}: ApiContext): Promise<ResponseOf<'GetTopology'>['storage']> {
  const measured = await storage?.();
  if (!measured) return null;
  const { bytes, bytesPerDay, bytesByType, isSample } = measured;
  const sized = [...types.keys()].map((type) => ({
    type,
    bytes: bytesByType.get(type) ?? (isSample ? null : 0),
  }));
  return { bytes, bytesPerDay, types: sized };
}

export function statusHandlers(context: ApiContext): Handlers<keyof typeof statusOperations> {
  const { service, region } = context;

  return {
    async GetTopology() {
      const [status, problem, found, storage] = await Promise.all([
        service.status.read(),
        service.readiness.whyNotReady(),
        service.forks.find(),
        describeStorage(context),
      ]);
      const byDot = new Map(
        [...status.forks, ...found].map((fork) => [formatDot(fork.dot, fork.shard), fork]),
      );
      const forks = [...byDot].map(([dot, fork]) => ({
        dot,
        kind: fork.kind,
        detail: describeFork(fork, region),
      }));
      const { state, step, waitsFor } = service.lifecycle.standing;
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
        region,
        actor,
        process,
        regions: context.allRegions,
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
      const keys = context.keys?.() ?? [];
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
          inMemory: context.storage === undefined,
        },
      };
    },

    async GetLinks() {
      const { links } = await service.status.readRegion();
      return { body: { region, links } };
    },

    async GetShards() {
      const [status, owners] = await Promise.all([
        service.status.readLocal(),
        service.log.ownership.owners(),
      ]);
      const shards = owners.map((owner) => describeShard(owner, status, service.status.leaders()));
      return { body: { region, shards } };
    },

    async GetQuarantine({ query: { limit } }) {
      const rows = await service.log.shards.unapplied({ limit, isQuarantined: true });
      const events = rows.map(({ dot, shard, entity, state, waitsFor, waitsForShard, reason }) => ({
        dot: formatDot(dot, shard),
        ...entity,
        state,
        waitsFor: waitsFor === undefined ? null : formatDot(waitsFor, waitsForShard ?? shard),
        reason: reason ?? null,
      }));
      return { body: { region, events } };
    },

    async GetDiscarded({ query: { limit } }) {
      const rows = await service.log.shards.discarded({ limit });
      const events = rows.map(({ dot, shard, entity, epoch, mutationId }) => ({
        dot: formatDot(dot, shard),
        ...entity,
        epoch,
        mutationId,
      }));
      return { body: { region, events } };
    },

    async Verify({ request: { caller }, body: { deep, ...request } }) {
      const {
        entities,
        skipped,
        next = null,
        ...step
      } = await service.verifications.step({
        ...request,
        isDeep: deep,
        mayRead: (type) => hasPermission(caller, 'read', type),
      });
      const findings = step.findings.map(({ entity, event = null, ...finding }) => ({
        ...finding,
        type: entity?.type ?? null,
        id: entity?.id ?? null,
        event,
      }));
      return { body: { region, entities, findings, skipped, next } };
    },

    async GetVerification() {
      const { last: run, completeMillis } = await service.verifications.results();
      const last = run && {
        endedAt: new Date(run.endedMillis).toISOString(),
        deep: run.isDeep,
        complete: run.isComplete,
        entities: run.entities,
        findings: run.findings,
      };
      const completeAt = completeMillis === undefined ? null : new Date(completeMillis).toISOString();
      return { body: { region, last: last ?? null, completeAt } };
    },

    async GetErasures({ request: { caller }, query: entity }) {
      const mayRead = hasPermission(caller, 'read', entity.type);
      const erasures = (await service.history.erasures(entity)).map(
        ({ event, appliedMillis, completedMillis, isSigned }) => ({
          dot: formatDot(event.dot, event.shard),
          caller: event.caller ?? null,
          reason: mayRead ? (event.note ?? null) : null,
          createdAt: new Date(event.time.wallMillis).toISOString(),
          appliedAt: new Date(appliedMillis).toISOString(),
          completedAt: completedMillis === null ? null : new Date(completedMillis).toISOString(),
          statement: mayRead ? erasureStatement(event) : null,
          signature: event.erasure ?? '',
          signed: isSigned,
        }),
      );
      return { body: { region, regions: context.allRegions, erasures } };
    },

    async GetSlo() {
      const [status, problem] = await Promise.all([
        service.status.readRegion(),
        service.readiness.whyNotReady(),
      ]);
      const [lag, commits, staleness, acks] = await Promise.all([
        context.quantiles('lag_millis'),
        context.quantiles('commit_millis'),
        context.quantiles('staleness_millis'),
        context.quantiles('acks_millis'),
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
      const recentLagMillis = context
        .recentLag()
        .map(({ labels: { from, to }, history }) => ({ from, to, history }));
      return { body: { ...state, lagMillis, recentLagMillis, stalenessMillis, commitMillis, acksMillis } };
    },
  };
}

function describeShard(
  owner: ShardOwner,
  { cursors }: LocalStatus,
  leaders: ReturnType<RegionProcess['status']['leaders']>,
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

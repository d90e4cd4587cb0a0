import type { Quantiles } from '@atoll/adapters/metrics/prometheus.js';
import type {
  ChangeVotersResponse,
  ErasureResponse,
  ErasuresResponse,
  HandoverResponse,
  LastVerificationResponse,
  VotersResponse,
  MoveTypeResponse,
  RegionJoinResponse,
  RegionRemovalResponse,
  RepairResponse,
  SloResponse,
  TopologyResponse,
  TypesResponse,
  VerificationResponse,
} from '@atoll/api/admin-responses.js';
import type {
  EraseRequest,
  HandoverRequest,
  VotersRequest,
  MoveTypeRequest,
  RepairRequest,
  VerifyRequest,
} from '@atoll/api/requests.js';
import { formatDot, regionOf } from '@atoll/core/clocks/dot.js';
import { formatEpoch, noEpoch } from '@atoll/core/consensus/epoch.js';
import { mayLead, type VoterChange, type Membership } from '@atoll/core/consensus/membership.js';
import { erasureStatement } from '@atoll/core/entity/erasure.js';
import type { EntityRef } from '@atoll/core/events/event.js';
import { OperatingError } from '@atoll/core/errors.js';
import type { ShardOwner } from '@atoll/engine/ports/event-log.js';
import type {
  EscrowOperationResult,
  Fork,
  JoinReport,
  JoinStatement,
  LocalStatus,
  RegionService,
  ShardMode,
} from '@atoll/engine/ports/service.js';
import { audited as withAudit, type OperatorAction } from '@atoll/engine/runtime/audited.js';
import { systemClock } from '@atoll/adapters/system/system-clock.js';
import type { ApiContext } from './api-context.js';
import { describeOperation } from './describe-operation.js';
import type { RequestContext } from './request-context.js';
import { vectorObject, type Result } from './result.js';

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

async function describeStorage({ storage, types }: ApiContext): Promise<TopologyResponse['storage']> {
  const measured = await storage?.();
  if (!measured) return null;
  const { bytes, bytesPerDay, bytesByType, isSample } = measured;
  const sized = [...types.keys()].map((type) => ({
    type,
    bytes: bytesByType.get(type) ?? (isSample ? null : 0),
  }));
  return { bytes, bytesPerDay, types: sized };
}

/** Operators' view of the region: state, lag, unapplied events. */
export function statusOperations(context: ApiContext, whyNotReady: RegionService['whyNotReady']) {
  const { service, region } = context;

  return {
    async topology(): Promise<Result<TopologyResponse>> {
      const [status, problem, found, storage] = await Promise.all([
        service.status(),
        whyNotReady(),
        service.forks(),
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
      const { state, step, waitsFor } = service.standing();
      const standing = { state, step, waitsFor: [...waitsFor] };
      const ready = { ready: problem === undefined, problem: problem?.message ?? null, ...standing };
      const { actor, process, shards, owned, servedShards, isolated, pending, quarantined } = status;
      const allRegions = [...context.allRegions];
      const processes = status.processes?.map((one) => ({ ...one, owned: [...one.owned] })) ?? null;
      const own = {
        region,
        actor,
        process,
        regions: allRegions,
        shards,
        owned: [...owned],
        servedShards,
        processes,
      };
      const clock = { ...status.clock, disagreements: [...status.clock.disagreements] };
      const stoppedStreams = status.stoppedStreams.map(({ dot, shard, reason }) => ({
        dot: formatDot(dot, shard),
        reason,
        advice: adviceFor[reason](regionOf(dot.actor), region),
      }));
      const operations = status.operations.map(describeOperation);
      const keys = (context.keys?.() ?? []).map((list) => ({ ...list, accepted: [...list.accepted] }));
      const indexes = status.indexes.map(({ isReady, ...index }) => ({ ...index, ready: isReady }));
      const problems = { pending, quarantined, forks, stoppedStreams, problems: [...status.problems] };
      return { body: { ...own, ...ready, isolated, clock, ...problems, operations, indexes, keys, storage } };
    },

    async links() {
      const { links } = await service.regionStatus();
      const described = links.map((link) => ({ ...link, incompatibleTypes: [...link.incompatibleTypes] }));
      return { body: { region, links: described } };
    },

    async shards() {
      const [status, owners] = await Promise.all([service.localStatus(), service.owners()]);
      const shards = owners.map((owner) => describeShard(owner, status, service.leaders()));
      return { body: { region, shards } };
    },

    async quarantine(limit: number) {
      const rows = await service.quarantine(limit);
      const events = rows.map(({ dot, shard, entity, state, waitsFor, waitsForShard, reason }) => ({
        dot: formatDot(dot, shard),
        ...entity,
        state,
        waitsFor: waitsFor === undefined ? null : formatDot(waitsFor, waitsForShard ?? shard),
        reason: reason ?? null,
      }));
      return { body: { region, events } };
    },

    async discarded(limit: number) {
      const rows = await service.discarded(limit);
      const events = rows.map(({ dot, shard, entity, epoch, mutationId }) => ({
        dot: formatDot(dot, shard),
        ...entity,
        epoch,
        mutationId,
      }));
      return { body: { region, events } };
    },

    async verify({ deep, ...request }: VerifyRequest): Promise<Result<VerificationResponse>> {
      const { entities, skipped, next = null, ...step } = await service.verify({ ...request, isDeep: deep });
      const findings = step.findings.map(({ entity, event = null, ...finding }) => ({
        ...finding,
        type: entity?.type ?? null,
        id: entity?.id ?? null,
        event,
      }));
      return { body: { region, entities, findings, skipped: [...skipped], next } };
    },

    async lastVerification(): Promise<Result<LastVerificationResponse>> {
      const { last: run, completeMillis } = await service.verificationResults();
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

    async erasures(entity: EntityRef): Promise<Result<ErasuresResponse>> {
      const erasures = (await service.erasures(entity)).map(
        ({ event, appliedMillis, completedMillis, isSigned }) => ({
          dot: formatDot(event.dot, event.shard),
          caller: event.caller ?? null,
          reason: event.note ?? null,
          createdAt: new Date(event.time.wallMillis).toISOString(),
          appliedAt: new Date(appliedMillis).toISOString(),
          completedAt: completedMillis === null ? null : new Date(completedMillis).toISOString(),
          statement: erasureStatement(event),
          signature: event.erasure ?? '',
          signed: isSigned,
        }),
      );
      return { body: { region, regions: [...context.allRegions], erasures } };
    },

    async slo(): Promise<Result<SloResponse>> {
      const [status, problem] = await Promise.all([service.regionStatus(), whyNotReady()]);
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
        .map(({ labels: { from, to }, history }) => ({ from, to, history: [...history] }));
      return { body: { ...state, lagMillis, recentLagMillis, stalenessMillis, commitMillis, acksMillis } };
    },
  };
}

const alreadyJoined = async (): Promise<JoinReport> => ({
  state: 'joined',
  isApplied: false,
  reason: null,
  missing: 0,
  onlyHere: 0,
});

/** Operations that change how the regions work together. All are audited, and dry runs by default. */
export function clusterOperations({ service, region, audit, join = alreadyJoined }: ApiContext) {
  const audited = <T>(
    { caller, requestId }: RequestContext,
    action: OperatorAction,
    execute: () => Promise<T>,
  ): Promise<T> => {
    const { name, role } = caller ?? { name: 'anonymous', role: 'none' };
    return withAudit({ audit, clock: systemClock }, { caller: name, role, requestId }, action, execute);
  };
  /** Result of a dry run. @throws OperatingError */
  const planHandover = async (shard: number, to: string): Promise<Result<HandoverResponse>> => {
    const { membership, shards } = await service.voters();
    if (!mayLead(membership, to))
      throw new OperatingError('invalid_request', `'${to}' is not a voter that can lead a shard`);
    const found = shards.find((one) => one.shard === shard);
    if (found === undefined)
      throw new OperatingError('invalid_request', `shard ${shard} does not exist or has no owner`);
    const leader = found.leader ?? null;
    return { body: { region, shard, applied: false, leader, epoch: formatEpoch(found.decided) } };
  };

  return {
    async voters(): Promise<Result<VotersResponse>> {
      const { membership, former, shards } = await service.voters();
      return {
        body: {
          region,
          ...describeMembership(membership),
          former: former.map(({ isRetired, ...rest }) => ({ ...rest, retired: isRetired })),
          shards: shards.map(({ shard, leader, promised, decided }) => ({
            shard,
            leader: leader ?? null,
            promised: formatEpoch(promised),
            decided: formatEpoch(decided),
          })),
        },
      };
    },

    changeVoters(
      request: RequestContext,
      { dryRun, ...change }: VotersRequest,
    ): Promise<Result<ChangeVotersResponse>> {
      const { maxWaitMillis } = request;
      return audited(request, { action: 'ChangeVoters', target: change, dryRun }, async () => {
        const result = await service.changeVoters(voterChange(change), { dryRun, maxWaitMillis });
        const [before, after] = [describeMembership(result.before), describeMembership(result.after)];
        return { body: { region, applied: result.isApplied, before, after } };
      });
    },

    handover(
      request: RequestContext,
      shard: number,
      { to, force, dryRun }: HandoverRequest,
    ): Promise<Result<HandoverResponse>> {
      const target = { shard, to, force };
      return audited(request, { action: 'HandOver', target, dryRun }, async () => {
        if (dryRun) return planHandover(shard, to);
        const { region: leader, epoch } = await service.handover(shard, to, force);
        return { body: { region, shard, applied: true, leader, epoch: formatEpoch(epoch) } };
      });
    },

    joinRegion(
      request: RequestContext,
      { dryRun, notRestored }: JoinStatement & { readonly dryRun: boolean },
    ): Promise<Result<RegionJoinResponse>> {
      const target = { region, ...(notRestored === true && { notRestored }) };
      return audited(request, { action: 'JoinRegion', target, dryRun }, async () => {
        const { state, isApplied: applied, reason, missing, onlyHere } = await join(!dryRun, { notRestored });
        return { body: { region, applied, state, reason, missingEvents: missing, eventsOnlyHere: onlyHere } };
      });
    },

    removeRegion(
      request: RequestContext,
      { region: removed, dryRun }: { readonly region: string; readonly dryRun: boolean },
    ): Promise<Result<RegionRemovalResponse>> {
      return audited(request, { action: 'RemoveRegion', target: { removed }, dryRun }, async () => {
        const { state, isApplied: applied } = await service.removeRegion(
          removed,
          !dryRun,
          request.maxWaitMillis,
        );
        return { body: { region, applied, removed, state } };
      });
    },

    async types(): Promise<Result<TypesResponse>> {
      const types = await service.typeModes();
      const described = types.map(({ shards, ...rest }) => ({ ...rest, shards: shards.map(describeMode) }));
      return { body: { region, types: described } };
    },

    moveType(
      request: RequestContext,
      type: string,
      { to, abort, dryRun }: MoveTypeRequest,
    ): Promise<Result<MoveTypeResponse>> {
      const { maxWaitMillis } = request;
      return audited(request, { action: 'MoveType', target: { type, to, abort }, dryRun }, async () => {
        const result = await service.moveType({ type, to, isAbort: abort, dryRun }, { maxWaitMillis });
        const { goal, isApplied, isDone, shards } = result;
        const modes = shards.map(describeMode);
        return { body: { region, type, goal, applied: isApplied, done: isDone, shards: modes } };
      });
    },

    repair(
      request: RequestContext,
      { entity, events, from, dryRun }: RepairRequest,
    ): Promise<Result<RepairResponse>> {
      const target = { ...entity, events: events.join(' '), from };
      return audited(request, { action: 'Repair', target, dryRun }, async () => {
        const { reason = null, ...result } = await service.repair({ entity, events, from, dryRun });
        return { body: { region, ...result, reason } };
      });
    },

    erase(
      request: RequestContext,
      { type, id, reason, dryRun }: EraseRequest,
    ): Promise<Result<ErasureResponse>> {
      const { maxWaitMillis, caller } = request;
      const entity = { type, id };
      return audited(request, { action: 'EraseEntity', target: { type, id, reason }, dryRun }, async () => {
        const exists = (await service.read(entity, { maxWaitMillis })).value !== undefined;
        if (dryRun) return { body: { region, applied: false, exists, dot: null } };
        const { dot, shard } = await service.submit(
          { entity, kind: 'erase', operations: [], note: reason, ...(caller && { caller: caller.name }) },
          { maxWaitMillis },
        );
        return { body: { region, applied: true, exists, dot: formatDot(dot, shard) } };
      });
    },

    drainEscrow: (
      request: RequestContext,
      { to, dryRun }: { readonly to: string; readonly dryRun: boolean },
    ) =>
      audited(request, { action: 'DrainEscrow', target: { to }, dryRun }, async () =>
        describeEscrowOperation(region, await service.drainEscrow(to, !dryRun)),
      ),

    revokeEscrow: (
      request: RequestContext,
      { from, dryRun }: { readonly from: string; readonly dryRun: boolean },
    ) =>
      audited(request, { action: 'RevokeEscrow', target: { from }, dryRun }, async () =>
        describeEscrowOperation(region, await service.revokeEscrow(from, !dryRun)),
      ),
  };
}

function describeShard(
  owner: ShardOwner,
  { cursors }: LocalStatus,
  leaders: ReturnType<RegionService['leaders']>,
) {
  const { region, epoch } = leaders.get(owner.shard) ?? { region: null, epoch: noEpoch };
  const ofShard = cursors.get(owner.shard) ?? new Map();
  const { actors, ...described } = owner;
  return {
    ...described,
    joined: actors.isJoined,
    leader: region,
    epoch: formatEpoch(epoch),
    cursors: vectorObject(ofShard),
  };
}

/** Quantiles of a metric without labels; `null` if it has no samples. */
function withoutLabels([first]: readonly Quantiles[]): SloResponse['commitMillis'] {
  if (first === undefined || first.count === 0) return null;
  const { count, p50, p99, p999 } = first;
  return { count, p50, p99, p999 };
}

function voterChange({ change, region, witness, stopped }: Omit<VotersRequest, 'dryRun'>): VoterChange {
  return change === 'add'
    ? { kind: 'add', region, isWitness: witness === true }
    : { kind: 'remove', region, isStopped: stopped === true };
}

function describeMembership({ number, voters, witnesses }: Membership): ChangeVotersResponse['before'] {
  return { number, voters: voters.map((region) => ({ region, witness: witnesses.includes(region) })) };
}

function describeMode({
  shard,
  mode,
  phase,
  closed,
  failure,
}: ShardMode): MoveTypeResponse['shards'][number] {
  return { shard, mode, phase, closed: [...closed], failure: failure ?? null };
}

function describeEscrowOperation(region: string, { isExecuted, found, counters }: EscrowOperationResult) {
  const described = counters.map(({ entity, actor, spend, increment, done }) => ({
    ...entity,
    actor,
    spend,
    increment,
    done,
  }));
  return { body: { region, applied: isExecuted, found, counters: described } };
}

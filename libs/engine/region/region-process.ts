import { formatDot } from '@atoll/core/clocks/dot.js';
import {
  emptySession,
  firstUncovered,
  combineSessions,
  type SessionCursors,
} from '@atoll/core/sessions/session-token.js';
import { OperatingError } from '@atoll/core/errors.js';
import { covers, includes } from '@atoll/core/clocks/version-vector.js';
import type { VoterChange } from '@atoll/core/consensus/membership.js';
import type { RegionStanding } from '@atoll/core/lifecycle/region-state.js';
import type { EntityTypes } from '@atoll/core/entity/entity-type.js';
import type { EntityRef } from '@atoll/core/events/event.js';
import type { ArrivalPage, EventRange, DiscardedRow, ShardOwner, UnappliedRow } from '../ports/event-log.js';
import type { ConflictPage, ConflictQuery, FieldConflicts } from '../ports/conflicts.js';
import type { Forks } from '../lifecycle/forks.js';
import type { LostCommits } from '../lifecycle/lost-commits.js';
import type { RegionLifecycle } from '../lifecycle/region-lifecycle.js';
import type { Admission } from '../writes/admission.js';
import { mapStorageErrors } from '../runtime/errors.js';
import type { ChangedPage } from '../ports/point-in-time.js';
import type { PeerHandlers } from '../ports/peer-handlers.js';
import type { Heartbeat, EscrowRequest } from '../ports/peers.js';
import type { Handover } from '../consensus/elections.js';
import { ChangeFeed, type FeedFilter } from '../feed/change-feed.js';
import type {
  BarrierState,
  CallOptions,
  ChangeNotification,
  Command,
  ErasureStatus,
  Fork,
  HistoryEntry,
  LocalStatus,
  MembershipChangeResult,
  ProcessRoute,
  ReadOptions,
  ReadOutcome,
  RegionService,
  RegionStatus,
  RunningFeed,
  EscrowOperationResult,
  RemovalReport,
  ServiceStatus,
  VoterStatus,
  TypeMove,
  TypeMoveResult,
  TypeModes,
  WriteOptions,
  WriteOutcome,
  WriteStatus,
  EntityPage,
} from '../ports/service.js';
import type { RegionPorts, RegionProcessConfig } from '../ports/region-ports.js';
import type {
  RepairRequest,
  RepairResult,
  VerificationRequest,
  VerificationResults,
  VerificationStep,
} from '../ports/verification.js';
import { decodeLocalMessage, encodeResponse } from '../protocol/messages.js';
import { buildComponents, type Components } from './build-components.js';

/** Unapplied events of a shard that are searched for quarantined ones. */
const unappliedRowsMax = 1_000;

/** One process of a region. */
export class RegionProcess implements RegionService {
  private readonly components: Components;
  private readonly feeds = new Set<ChangeFeed>();
  private stopping: Promise<void> | undefined;

  constructor(
    private readonly ports: RegionPorts,
    config: RegionProcessConfig,
    restart?: () => void,
  ) {
    this.components = buildComponents(ports, config, {
      onDatabaseChange: (change) => {
        if (!restart) return;
        if (change === 'replaced') restart();
        else this.lifecycle.note({ kind: 'server-started', ownsAllShards: change === 'restarted' });
      },
      // A region that has lost commits may also have forgotten votes. So it takes part in nothing more.
      onLoss: (loss) => {
        this.lifecycle.note({ kind: 'loss-found', loss });
        void this.stop().then(() => ports.telemetry.gauge('writes_failing', 1));
      },
    });
  }

  /** Why the process serves nothing now. */
  get rejection(): OperatingError | undefined {
    return this.lifecycle.rejection;
  }

  get lifecycle(): RegionLifecycle {
    return this.components.regionLifecycle;
  }

  get lostCommits(): LostCommits {
    return this.components.lostCommits;
  }

  get forkCheck(): Pick<Forks, 'check'> {
    return this.components.forks;
  }

  /** See `ShardOwners.renewals`. */
  get renewals(): number {
    return this.components.owners.renewals;
  }

  async start(): Promise<void> {
    for (const runnable of this.components.runnables) await runnable.start();
    this.lifecycle.note({ kind: 'components-started' });
  }

  /** Passes the shards to the other processes of the region, if there are any. This process then forwards its commands to them. */
  leave(): Promise<void> {
    return this.components.executor.leave();
  }

  /** Stops first what creates work, and releases the shards last, so that another process takes them over at once. */
  stop(): Promise<void> {
    this.stopping ??= this.stopComponents();
    return this.stopping;
  }

  private async stopComponents(): Promise<void> {
    for (const feed of this.feeds) feed.stop();
    for (const runnable of this.components.runnables.toReversed()) await runnable.stop();
  }

  /** Reads every topic of the local cluster again from its start. Known events are dropped. */
  async rewind(): Promise<void> {
    await this.components.consumer.rewind();
  }

  /** The types that clients can name. The map grows while the process learns from other regions. */
  get types(): EntityTypes {
    return this.components.context.userTypes;
  }

  /** Overload control for the requests of clients. */
  get admission(): Admission {
    return this.components.admission;
  }

  readonly handlers: PeerHandlers = {
    fetch: (range: EventRange) => this.components.antiEntropyHandlers.fetch(range),
    cursors: async (shard: number) => {
      // The database may be missing what this region had confirmed to store, and a majority of regions relies on that.
      if (this.rejection) throw this.rejection;
      return this.components.antiEntropyHandlers.cursors(shard);
    },
    grantEscrow: (request: EscrowRequest) => this.components.transfers.grant(request),
    request: (region: string, payload: Uint8Array) => this.components.router.handleRequest(region, payload),
    forward: async (payload: Uint8Array) => {
      const { ackTracker, commandRouter, leaders, router, status } = this.components;
      const message = decodeLocalMessage(payload, this.ports.hashing);
      switch (message.kind) {
        case 'command':
          return commandRouter.handleForwarded(message);
        case 'request':
          return router.handleRelayed(message.request);
        case 'report':
          return encodeResponse({ kind: 'report', report: status.report() }, this.ports.hashing);
        case 'notification':
          leaders.receive(message.region, message.notification, false);
          return new Uint8Array();
        case 'moved':
          this.components.owners.refresh();
          return new Uint8Array();
        case 'ack':
          ackTracker.receive(message.region, message);
          return new Uint8Array();
      }
    },
    relayHeartbeat: (heartbeat: Heartbeat) => this.components.antiEntropyHandlers.relayHeartbeat(heartbeat),
  };

  forks(): Promise<readonly Fork[]> {
    return this.components.forks.find();
  }

  standing(): RegionStanding {
    return this.lifecycle.standing;
  }

  whyNotReady(): Promise<OperatingError | undefined> {
    return this.components.readiness.whyNotReady();
  }

  /** Whether the database fails for this process, and works for another process of the region. */
  async hasLostDatabaseAlone(): Promise<boolean> {
    const { owners, status } = this.components;
    return owners.isDatabaseFailing && !this.rejection && (await status.hasAnyLease(owners.peerProcesses));
  }

  submit(command: Command, options: WriteOptions): Promise<WriteOutcome> {
    if (this.rejection) return Promise.reject(this.rejection);
    return this.components.commandHandler.handle(command, options);
  }

  /** A read from memory costs no further promise. */
  async read(entity: EntityRef, options: ReadOptions): Promise<ReadOutcome> {
    if (this.rejection) throw this.rejection;
    const { reader } = this.components;
    return reader.readFromMemory(entity, options) ?? mapStorageErrors(() => reader.read(entity, options));
  }

  readMany(entities: readonly EntityRef[], options: ReadOptions): Promise<readonly ReadOutcome[]> {
    return mapStorageErrors(() => this.components.reader.readMany(entities, options));
  }

  list(...query: Parameters<RegionService['list']>): Promise<EntityPage> {
    return mapStorageErrors(() => this.components.reader.list(...query));
  }

  awaitLevel(type: string, options: ReadOptions): Promise<void> {
    return mapStorageErrors(() => this.components.entityQueries.awaitLevel(type, options));
  }

  awaitSession(type: string, session: string, options: CallOptions): Promise<void> {
    return mapStorageErrors(() => this.components.entityQueries.awaitSession(type, session, options));
  }

  query(...query: Parameters<RegionService['query']>): ReturnType<RegionService['query']> {
    if (this.rejection) return Promise.reject(this.rejection);
    return mapStorageErrors(() => this.components.entityQueries.query(...query));
  }

  readAt(...query: Parameters<RegionService['readAt']>): Promise<ReadOutcome> {
    if (this.rejection) return Promise.reject(this.rejection);
    return mapStorageErrors(() => this.components.pointInTimeReads.read(...query));
  }

  changedEntities(...query: Parameters<RegionService['changedEntities']>): Promise<ChangedPage> {
    if (this.rejection) return Promise.reject(this.rejection);
    return mapStorageErrors(() => this.components.pointInTimeReads.changed(...query));
  }

  history(entity: EntityRef, page: ArrivalPage): Promise<readonly HistoryEntry[]> {
    return mapStorageErrors(() => this.components.eventHistory.ofEntity(entity, page));
  }

  compactedUntilMillis(entity: EntityRef): Promise<number | undefined> {
    return mapStorageErrors(() => this.components.eventHistory.compactedUntilMillis(entity));
  }

  erasures(entity: EntityRef): Promise<readonly ErasureStatus[]> {
    return mapStorageErrors(() => this.components.eventHistory.erasures(entity));
  }

  conflicts(query: ConflictQuery): Promise<ConflictPage> {
    return mapStorageErrors(() => this.components.conflictLists.page(query));
  }

  conflictSummary(entitiesMax: number): Promise<readonly FieldConflicts[]> {
    return mapStorageErrors(() => this.components.conflictLists.summary(entitiesMax));
  }

  writeStatus(mutationId: string, caller?: string): Promise<WriteStatus | undefined> {
    return mapStorageErrors(() => this.components.eventHistory.writeStatus(mutationId, caller));
  }

  barrier(): Promise<string> {
    return mapStorageErrors(async () => {
      await this.components.cursors.readOthers(0);
      return this.components.sessions.sign(this.components.cursors.all('stored'));
    });
  }

  awaitBarrier(token: string, options: CallOptions): Promise<BarrierState> {
    return mapStorageErrors(async () => {
      const { sessions, cursors } = this.components;
      const session = sessions.readPosition(token);
      try {
        await cursors.waitUntilCovered(
          session,
          'settled',
          this.ports.clock.monotonicMillis() + options.maxWaitMillis,
        );
        return { reached: true, missing: [], quarantined: await this.quarantinedIn(session) };
      } catch (error) {
        if (!(error instanceof OperatingError) || error.code !== 'not_caught_up') throw error;
        const missing = [...session].flatMap(([shard, vector]) => {
          const first = firstUncovered(new Map([[shard, vector]]), (of) => cursors.vector(of, 'settled'));
          return first ? [formatDot(first.dot, shard)] : [];
        });
        return {
          reached: missing.length === 0,
          missing,
          quarantined: await this.quarantinedIn(session),
        };
      }
    });
  }

  /** The quarantined events that a session covers: the first ones of each shard. */
  private async quarantinedIn(session: SessionCursors): Promise<BarrierState['quarantined']> {
    const { cursors } = this.components;
    const found = await Promise.all(
      [...session].map(async ([shard, vector]) => {
        if (covers(cursors.vector(shard, 'applied'), vector)) return [];
        const rows = await this.ports.log.unapplied({ shard, limit: unappliedRowsMax });
        return rows.filter(({ state, dot }) => state === 'quarantined' && includes(vector, dot));
      }),
    );
    return found.flat().map(({ dot, shard }) => formatDot(dot, shard));
  }

  changes(
    { after, ...filter }: FeedFilter & { readonly after?: string },
    deliver: (notification: ChangeNotification) => Promise<void>,
  ): RunningFeed {
    const { context, workQueue, cursors, sessions, reader, followedEvents } = this.components;
    const parts = { workQueue, cursors, sessions, reader, followed: followedEvents };
    const feed = new ChangeFeed(context, parts, filter, deliver);
    this.feeds.add(feed);
    const ended = feed.run(after).finally(() => this.feeds.delete(feed));
    return { stop: () => feed.stop(), started: feed.started, ended };
  }

  combineSessions(all: Iterable<string | SessionCursors>): string {
    const { sessions } = this.components;
    let combined = emptySession;
    for (const one of all)
      combined = combineSessions(combined, typeof one === 'string' ? sessions.read(one) : one);
    return sessions.issue(combined);
  }

  status(): Promise<ServiceStatus> {
    return mapStorageErrors(() => this.components.status.read());
  }

  regionStatus(): Promise<RegionStatus> {
    return mapStorageErrors(() => this.components.status.readRegion());
  }

  stalenessOfShards(): ReadonlyMap<number, number | null> {
    return this.components.status.stalenessOfShards();
  }

  localStatus(): Promise<LocalStatus> {
    return mapStorageErrors(() => this.components.status.readLocal());
  }

  owners(): Promise<readonly ShardOwner[]> {
    return mapStorageErrors(() => this.ports.log.owners());
  }

  get identity(): RegionService['identity'] {
    return { processId: this.components.context.processId, shards: this.ports.log.identity.shards };
  }

  routes(): readonly ProcessRoute[] {
    return this.components.owners.routes;
  }

  leaders(): ReadonlyMap<number, Handover> {
    const { workQueue, leaders } = this.components;
    const known = new Map<number, Handover>();
    for (const shard of workQueue.owned()) {
      const state = workQueue.stateOf(shard);
      const region = state && leaders.leaderOf(state);
      if (state && region !== undefined) known.set(shard, { region, epoch: state.strong.consensus.promised });
    }
    return known;
  }

  handover(shard: number, to: string, force: boolean): Promise<Handover> {
    return mapStorageErrors(() => this.components.leaderAdmin.handover(shard, to, force));
  }

  voters(): Promise<VoterStatus> {
    return mapStorageErrors(() => this.components.membershipAdmin.show());
  }

  changeVoters(
    change: VoterChange,
    options: CallOptions & { readonly dryRun: boolean },
  ): Promise<MembershipChangeResult> {
    const { dryRun, maxWaitMillis } = options;
    return mapStorageErrors(() => this.components.membershipAdmin.change(change, { dryRun, maxWaitMillis }));
  }

  typeModes(): Promise<readonly TypeModes[]> {
    return mapStorageErrors(() => this.components.typeAdmin.show());
  }

  moveType(move: TypeMove, options: CallOptions): Promise<TypeMoveResult> {
    return mapStorageErrors(() => this.components.typeAdmin.move(move, options));
  }

  removeRegion(region: string, apply: boolean, waitMillis: number): Promise<RemovalReport> {
    return mapStorageErrors(() => this.components.removalAdmin.remove(region, { apply, waitMillis }));
  }

  drainEscrow(to: string, execute: boolean): Promise<EscrowOperationResult> {
    return mapStorageErrors(() => this.components.escrowAdmin.drain(to, execute));
  }

  revokeEscrow(from: string, execute: boolean): Promise<EscrowOperationResult> {
    return mapStorageErrors(() => this.components.escrowAdmin.revoke(from, execute));
  }

  verify(request: VerificationRequest): Promise<VerificationStep> {
    if (this.rejection) return Promise.reject(this.rejection);
    return mapStorageErrors(() => this.components.verifications.step(request));
  }

  verificationResults(): Promise<VerificationResults> {
    return mapStorageErrors(() => this.components.verifications.results());
  }

  repair(request: RepairRequest): Promise<RepairResult> {
    if (this.rejection) return Promise.reject(this.rejection);
    return mapStorageErrors(() => this.components.repair(request));
  }

  discarded(limit: number): Promise<readonly (DiscardedRow & { readonly shard: number })[]> {
    return mapStorageErrors(() => this.ports.log.discarded({ limit }));
  }

  quarantine(limit: number): Promise<readonly (UnappliedRow & { readonly shard: number })[]> {
    return mapStorageErrors(() => this.ports.log.unapplied({ limit, isQuarantined: true }));
  }
}

/** @param restart see `GuardedPorts`. Absent: the process has no `DatabaseGuard`, and ignores that its database may have been replaced */
export function createRegionProcess(
  ports: RegionPorts,
  config: RegionProcessConfig,
  restart?: () => void,
): RegionProcess {
  return new RegionProcess(ports, config, restart);
}

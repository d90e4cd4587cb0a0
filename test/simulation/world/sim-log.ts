import type { EntityRef } from '@atoll/core/events/event.js';
import {
  CommitUnknown,
  LogUnavailable,
  type EventLog,
  type RegionIdentity,
  type ShardCommit,
} from '@atoll/engine/ports/event-log.js';
import type { BootstrapSource, RegionDatabase } from '@atoll/engine/ports/region-database.js';
import type { MemoryDatabase } from '@atoll/simulation/memory-database.js';
import { MemoryEventLog } from '@atoll/simulation/memory-event-log.js';
import { MemoryRegionDatabase } from '@atoll/simulation/memory-region-database.js';
import type { SeededRandom } from '@atoll/simulation/seeded-random.js';
import type { ManualClock } from '@atoll/simulation/manual-clock.js';
import { recordCompaction } from '../checks/compacted-events.js';
import type { Compaction } from '../checks/retention-checks.js';
import type { ProcessLife } from './process-life.js';

/** Probability of each fault per commit. */
export interface CommitFaults {
  crashBefore: number;
  crashAfter: number;
  unknownNotDone: number;
  unknownDone: number;
  /** The response is lost and the commit happens only later, unless it is fenced by then. */
  unknownLater: number;
}

export const noCommitFaults: CommitFaults = {
  crashBefore: 0,
  crashAfter: 0,
  unknownNotDone: 0,
  unknownDone: 0,
  unknownLater: 0,
};

/** A region's database with its current faults. */
export interface SimDatabase {
  /** Another database after a restore. */
  memory: MemoryDatabase;
  readonly clock: ManualClock;
  readonly random: SeededRandom;
  /** Number of faults that keep the server down now. */
  outages: number;
  faults: CommitFaults;
  /** Retention can neither read its watermarks nor compact the log. */
  holdsRetention?: boolean;
  readonly tally: (situation: string) => void;
  readonly newActor: () => string;
  /** Called after every commit, to check invariants. */
  readonly committed: (memory: MemoryDatabase, parts: readonly ShardCommit[]) => void;
  /** Called when a process decides that the database is complete. */
  readonly confirmed: () => void;
  /** Called after every compaction, to check it. */
  readonly compacted: (memory: MemoryDatabase, compaction: Compaction) => void;
  /** Called when a process decides that the database is missing commits. */
  readonly stopped: (memory: MemoryDatabase, reason: string) => void;
  /** Called when the database has finished its bootstrap. */
  readonly bootstrapped: () => void;
}

/** Longest delay of a commit whose response was lost. */
const lateCommitMillisMax = 400;

/** The in-memory event log with latency, outages, and commits of unknown outcome. */
export class SimLog implements EventLog {
  readonly identity: RegionIdentity;
  readonly bootstrapSource: BootstrapSource;
  private connected: {
    readonly memory: MemoryDatabase;
    readonly log: MemoryEventLog;
    readonly database: MemoryRegionDatabase;
  };

  constructor(
    private readonly database: SimDatabase,
    private readonly life: ProcessLife,
    private readonly crash: () => void,
  ) {
    this.identity = database.memory.identity;
    this.connected = this.connect();
    this.bootstrapSource = {
      format: this.inner.bootstrapSource.format,
      openSnapshot: (region) => this.call(() => this.inner.bootstrapSource.openSnapshot(region)),
      closeSnapshot: (region) => this.call(() => this.inner.bootstrapSource.closeSnapshot(region)),
      read: (snapshot, work) => this.call(() => this.inner.bootstrapSource.read(snapshot, work)),
    };
  }

  private connect(): SimLog['connected'] {
    const { memory, newActor } = this.database;
    const log = new MemoryEventLog(memory);
    log.bootstrapSource.isAlive = () => this.life.isAlive;
    return { memory, log, database: new MemoryRegionDatabase(memory, newActor) };
  }

  private get inner(): MemoryEventLog {
    return this.connected.log;
  }

  readonly regionDatabase: RegionDatabase = {
    bootstrap: {
      begin: (progress) => this.call(() => this.connected.database.bootstrap.begin(progress)),
      read: () => this.call(() => this.connected.database.bootstrap.read()),
      store: (...args) => this.call(() => this.connected.database.bootstrap.store(...args)),
      finish: (...args) =>
        this.call(async () => {
          const isFinished = await this.connected.database.bootstrap.finish(...args);
          if (isFinished) this.database.bootstrapped();
          return isFinished;
        }),
    },
    read: () => this.call(() => this.connected.database.read()),
    confirm: (...args) =>
      this.call(async () => {
        await this.connected.database.confirm(...args);
        this.database.confirmed();
      }),
    recordLoss: (reason) =>
      this.call(() => {
        this.database.stopped(this.connected.memory, reason);
        return this.connected.database.recordLoss(reason);
      }),
    replaceActor: (replaces) => this.call(() => this.connected.database.replaceActor(replaces)),
  };

  readonly takeOver: EventLog['takeOver'] = (...args) => this.call(() => this.inner.takeOver(...args));
  readonly raiseOwnerEpoch: EventLog['raiseOwnerEpoch'] = (...args) =>
    this.call(() => this.inner.raiseOwnerEpoch(...args));
  readonly renew: EventLog['renew'] = (...args) => this.call(() => this.inner.renew(...args));
  readonly countRenewal: EventLog['countRenewal'] = () => this.call(() => this.inner.countRenewal());
  readonly saveActors: EventLog['saveActors'] = (...args) => this.call(() => this.inner.saveActors(...args));
  readonly release: EventLog['release'] = (...args) => this.call(() => this.inner.release(...args));
  readonly stillOwned: EventLog['stillOwned'] = (...args) => this.call(() => this.inner.stillOwned(...args));
  readonly owners: EventLog['owners'] = () => this.call(() => this.inner.owners());
  readonly processes: EventLog['processes'] = () => this.call(() => this.inner.processes());
  readonly loadShard: EventLog['loadShard'] = (...args) => this.call(() => this.inner.loadShard(...args));
  readonly prepare: EventLog['prepare'] = (...args) => this.call(() => this.inner.prepare(...args));
  readonly states: EventLog['states'] = (...args) => this.call(() => this.inner.states(...args));
  readonly entityEventRows: EventLog['entityEventRows'] = (...args) =>
    this.call(() => this.inner.entityEventRows(...args));
  readonly learnTypes: EventLog['learnTypes'] = (types) => this.call(() => this.inner.learnTypes(types));
  readonly checkpoint: EventLog['checkpoint'] = (entity) => this.call(() => this.inner.checkpoint(entity));
  readonly saveCheckpoint: EventLog['saveCheckpoint'] = (row) =>
    this.call(() => this.inner.saveCheckpoint(row));
  readonly entityHistory: EventLog['entityHistory'] = (...args) =>
    this.call(() => this.inner.entityHistory(...args));
  readonly range: EventLog['range'] = (range) => this.call(() => this.inner.range(range));
  readonly rangeBytes: EventLog['rangeBytes'] = (range) => this.call(() => this.inner.rangeBytes(range));
  readonly cursors: EventLog['cursors'] = (...args) => this.call(() => this.inner.cursors(...args));
  readonly unapplied: EventLog['unapplied'] = (...args) => this.call(() => this.inner.unapplied(...args));
  readonly unappliedOfType: EventLog['unappliedOfType'] = (...args) =>
    this.call(() => this.inner.unappliedOfType(...args));
  readonly listEntities: EventLog['listEntities'] = (...args) =>
    this.call(() => this.inner.listEntities(...args));
  readonly entityRows: EventLog['entityRows'] = (...args) => this.call(() => this.inner.entityRows(...args));
  readonly eventRows: EventLog['eventRows'] = (...args) => this.call(() => this.inner.eventRows(...args));
  readonly restoreEvent: EventLog['restoreEvent'] = (...args) =>
    this.call(() => this.inner.restoreEvent(...args));
  readonly replaceEntity: EventLog['replaceEntity'] = (...args) =>
    this.call(() => this.inner.replaceEntity(...args));
  readonly hasRows: EventLog['hasRows'] = (...args) => this.call(() => this.inner.hasRows(...args));
  readonly replaceVerificationRecord: EventLog['replaceVerificationRecord'] = (...args) =>
    this.call(() => this.inner.replaceVerificationRecord(...args));
  /** Draws no latency: each process reads it once a minute, which must not change the other random numbers of a run. */
  readonly verificationRecord: EventLog['verificationRecord'] = (name) => this.inner.verificationRecord(name);
  readonly listStates: EventLog['listStates'] = (...args) => this.call(() => this.inner.listStates(...args));
  readonly declareIndexes: EventLog['declareIndexes'] = (...args) =>
    this.call(() => this.inner.declareIndexes(...args));
  readonly buildIndex: EventLog['buildIndex'] = (...args) => this.call(() => this.inner.buildIndex(...args));
  readonly removeUnusedIndexes: EventLog['removeUnusedIndexes'] = (...args) =>
    this.call(() => this.inner.removeUnusedIndexes(...args));
  readonly queryIndex: EventLog['queryIndex'] = (...args) => this.call(() => this.inner.queryIndex(...args));
  readonly entitiesWithConflicts: EventLog['entitiesWithConflicts'] = (...args) =>
    this.call(() => this.inner.entitiesWithConflicts(...args));
  readonly countConflicts: EventLog['countConflicts'] = (...args) =>
    this.call(() => this.inner.countConflicts(...args));
  readonly entitiesWithMet: EventLog['entitiesWithMet'] = (...args) =>
    this.call(() => this.inner.entitiesWithMet(...args));
  readonly hasMet: EventLog['hasMet'] = (...args) => this.call(() => this.inner.hasMet(...args));
  readonly dotsWithMet: EventLog['dotsWithMet'] = (...args) =>
    this.call(() => this.inner.dotsWithMet(...args));
  readonly discarded: EventLog['discarded'] = (...args) => this.call(() => this.inner.discarded(...args));
  readonly newestMutationMillis: EventLog['newestMutationMillis'] = (...args) =>
    this.call(() => this.inner.newestMutationMillis(...args));
  readonly savePublishedOffsets: EventLog['savePublishedOffsets'] = (...args) =>
    this.call(() => this.inner.savePublishedOffsets(...args));
  readonly dropMutations: EventLog['dropMutations'] = (...args) =>
    this.call(() => this.inner.dropMutations(...args));
  readonly mutationHorizonMillis: EventLog['mutationHorizonMillis'] = () =>
    this.call(() => this.inner.mutationHorizonMillis());
  readonly baseSnapshots: EventLog['baseSnapshots'] = (...args) =>
    this.afterCompactions(() => this.inner.baseSnapshots(...args));
  readonly compactEvents: EventLog['compactEvents'] = (owner, changes) =>
    this.compacting(owner.shard, () => this.inner.compactEvents(owner, changes), changes);
  readonly deleteDiscarded: EventLog['deleteDiscarded'] = (...args) =>
    this.compacting(args[0].shard, () => this.inner.deleteDiscarded(...args));
  readonly lastCompacted: EventLog['lastCompacted'] = (...args) =>
    this.afterCompactions(() => this.inner.lastCompacted(...args));
  readonly watermarks: EventLog['watermarks'] = (...args) =>
    this.ofRetention(() => this.inner.watermarks(...args));
  readonly addWatermark: EventLog['addWatermark'] = (...args) =>
    this.call(() => this.inner.addWatermark(...args));
  readonly entitiesIn: EventLog['entitiesIn'] = (...args) => this.call(() => this.inner.entitiesIn(...args));
  readonly retentionProgress: EventLog['retentionProgress'] = (...args) =>
    this.call(() => this.inner.retentionProgress(...args));
  readonly saveRetentionProgress: EventLog['saveRetentionProgress'] = (...args) =>
    this.call(() => this.inner.saveRetentionProgress(...args));
  readonly erasuresOf: EventLog['erasuresOf'] = (...args) => this.call(() => this.inner.erasuresOf(...args));
  readonly openErasures: EventLog['openErasures'] = (...args) =>
    this.afterCompactions(() => this.inner.openErasures(...args));
  readonly completeErasure: EventLog['completeErasure'] = (...args) =>
    this.call(() => this.inner.completeErasure(...args));
  readonly checkWritable: EventLog['checkWritable'] = () => this.call(() => this.inner.checkWritable());
  readonly nowMillis: EventLog['nowMillis'] = () => this.call(() => this.inner.nowMillis());

  private compacting(
    shard: number,
    compaction: () => Promise<number>,
    baseSnapshots: readonly { readonly entity: EntityRef }[] = [],
  ): Promise<number> {
    return this.ofRetention(() => {
      const { memory } = this.connected;
      const { result, events } = recordCompaction(memory, shard, compaction);
      this.database.compacted(memory, { shard, events, entities: baseSnapshots.map(({ entity }) => entity) });
      return result;
    });
  }

  private ofRetention<T>(work: () => Promise<T>): Promise<T> {
    return this.call(() =>
      this.database.holdsRetention ? Promise.reject(new LogUnavailable('retention is held')) : work(),
    );
  }

  /** Draws no latency in a database that has all its events, so that the other random numbers of such a run stay as they are. */
  private afterCompactions<T>(read: () => Promise<T>): Promise<T> {
    return this.database.memory.baseSnapshots.size > 0 ? this.call(read) : read();
  }

  /** The only call whose outcome can be unknown. */
  commit(
    parts: readonly ShardCommit[],
    isAllOrNone = false,
  ): Promise<{ readonly fenced: readonly number[] }> {
    const { faults, random, tally } = this.database;
    const draw = random.fraction();
    let edge = faults.crashBefore;
    if (draw < edge) {
      tally('crash before a commit');
      this.crash();
    } else if (draw < (edge += faults.crashAfter)) {
      return this.call(async () => {
        const result = await this.commitNow(parts, isAllOrNone);
        tally('crash after a commit');
        this.crash();
        return result;
      });
    } else if (draw < (edge += faults.unknownNotDone)) {
      return this.call(() => this.unknown());
    } else if (draw < (edge += faults.unknownDone)) {
      return this.call(async () => {
        await this.commitNow(parts, isAllOrNone);
        return this.unknown();
      });
    } else if (draw < edge + faults.unknownLater) {
      // The database still executes the statement after the connection is lost, unless a newer epoch fences it.
      const { memory } = this.connected;
      const { serverStart } = memory;
      this.database.clock.after(random.between(1, lateCommitMillisMax), () => {
        if (memory === this.database.memory && memory.serverStart === serverStart)
          this.commitNow(parts, isAllOrNone).catch(ignoreRejection);
      });
      return this.call(() => this.unknown());
    }
    return this.call(() => this.commitNow(parts, isAllOrNone));
  }

  private async commitNow(
    parts: readonly ShardCommit[],
    isAllOrNone: boolean,
  ): Promise<{ readonly fenced: readonly number[] }> {
    const result = await this.inner.commit(parts, isAllOrNone);
    if (isAllOrNone && parts.length > 1 && result.fenced.length === 0)
      this.database.tally('commit of dependent shards');
    const stored = parts.filter(({ shard }) => !result.fenced.includes(shard));
    this.database.committed(this.connected.memory, stored);
    return result;
  }

  private unknown(): Promise<never> {
    this.database.tally('commit with unknown outcome');
    return Promise.reject(new CommitUnknown('the connection was lost before the response'));
  }

  /** A restored volume takes the place of the earlier one. If it has another actor, the process starts again. */
  private reconnect(): boolean {
    const { memory, outages } = this.database;
    if (outages > 0) return false;
    if (memory === this.connected.memory) return true;
    if (memory.identity.actor === this.identity.actor) this.connected = this.connect();
    else this.crash();
    return this.life.isAlive;
  }

  /** Adds latency before and after the operation. A process that died in between gets no response. */
  private call<T>(work: () => Promise<T>): Promise<T> {
    const { random, clock } = this.database;
    return new Promise((resolve, reject) => {
      this.life.after(random.fraction() * 2, () => {
        const done = this.reconnect() ? work() : Promise.reject(new LogUnavailable('the database is down'));
        done.then(
          (value) => clock.after(random.fraction() * 2, () => this.life.runWhenActive(() => resolve(value))),
          (error: unknown) =>
            clock.after(random.fraction() * 2, () => this.life.runWhenActive(() => reject(error as Error))),
        );
      });
    });
  }
}

/** A late commit of a shard that has another owner by now is fenced or rejected. */
function ignoreRejection(error: unknown): void {
  if (!(error instanceof Error) || error.name !== 'CommitRejected') throw error;
}

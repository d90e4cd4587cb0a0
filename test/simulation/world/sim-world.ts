import { assert } from '@atoll/core/encoding/assert.js';
import { dotKey, regionOf } from '@atoll/core/clocks/dot.js';
import { driftMillisMax } from '@atoll/core/clocks/hybrid-timestamp.js';
import { decodeVector, emptyVector, seqOf, type VersionVector } from '@atoll/core/clocks/version-vector.js';
import { decodeEvent } from '@atoll/core/events/event-codec.js';
import { entityKey, type EntityRef, type Event } from '@atoll/core/events/event.js';
import type { Json } from '@atoll/core/encoding/json.js';
import { isLogEntity } from '@atoll/core/consensus/records.js';
import type { EntityTypes } from '@atoll/core/entity/entity-type.js';
import { parseJson } from '@atoll/core/encoding/parse-json.js';
import { timingDefault, type Timing } from '@atoll/engine/ports/limits.js';
import type { ShardCommit } from '@atoll/engine/ports/event-log.js';
import type { WriteOutcome } from '@atoll/engine/ports/service.js';
import { testHashing } from '@atoll/simulation/memory-auth.js';
import { MemoryClusters } from '@atoll/simulation/memory-clusters.js';
import { MemoryDatabase } from '@atoll/simulation/memory-database.js';
import { MemoryNetwork } from '@atoll/simulation/memory-peers.js';
import { MemoryTelemetry } from '@atoll/simulation/memory-telemetry.js';
import { ManualClock } from '@atoll/simulation/manual-clock.js';
import { CausalOracle, type KnownEvent } from '../checks/causal-oracle.js';
import type { SeededRandom } from '@atoll/simulation/seeded-random.js';
import { BrokenInvariant, CommitChecks } from '../checks/commit-checks.js';
import { GuaranteeChecks } from '../checks/guarantee-checks.js';
import type { LyingRegion } from './lying-region.js';
import { SimLinks } from './sim-links.js';
import { noCommitFaults, type SimDatabase } from './sim-log.js';
import { SimProcess } from './sim-process.js';
import { checkGroups } from '../checks/group-checks.js';
import { StrongChecks } from '../checks/strong-checks.js';
import { divergentType, oldTypes, simTypes, storedTypes, withOtherPolicy } from './entity-types.js';

/** Shorter than in production, so that a run of a few seconds has many leases, heartbeats and retries. */
const simTiming: Timing = {
  ...timingDefault,
  leaseMillis: 800,
  renewMillis: 200,
  heartbeatMillis: 100,
  gapFetchDelayMillis: 120,
  gapFetchDelayMillisMax: 1_000,
  offsetsSaveMillis: 300,
  electionMillis: 400,
  consensusRequestMillisMax: 300,
  leaderReturnMillis: 1_000,
  // Every region comes back during a run, so its merge policies can always be compared in the end.
  policyGraceMillis: 3_600_000,
};

/** Longest time until a crashed process is restarted. */
const restartMillisMax = 1_500;

export const simShards = 4;

/** Several regions in one simulation. All faults are drawn from one seed. */
export class SimWorld {
  readonly clock = new ManualClock();
  readonly links: SimLinks;
  readonly clusters: MemoryClusters;
  readonly databases = new Map<string, SimDatabase>();
  readonly telemetry = new MemoryTelemetry();
  readonly trace: string[] = [];
  readonly guarantees = new GuaranteeChecks(this);
  readonly shards = simShards;
  /** The region that knows all types from the start. */
  readonly upgradedRegion: string;
  failure: Error | undefined;
  private readonly network: MemoryNetwork;
  private readonly processes = new Map<string, SimProcess>();
  private readonly checks = new CommitChecks(storedTypes);
  private readonly strong: StrongChecks;
  readonly oracle = new CausalOracle();
  /** Number of events that waited for a causal dependency. */
  dependencyWaits = 0;
  private mutationCount = 0;
  private processCount = 0;
  private upgraded = false;
  /**
   * Events that a region has ever quarantined. They do not delay events that depend on them, even if they
   * become pending later.
   */
  private readonly quarantined = new Set<string>();
  /** Probability that a cluster loses or duplicates a record. */
  recordLoss = 0;
  recordDuplication = 0;
  /** The region that invents events of others, if the run has one. */
  liar: LyingRegion | undefined;
  restarts = true;
  /** Number of databases that returned to an earlier state. */
  restored = 0;
  /** How often two of them did at the same moment. */
  restoredInPairs = 0;
  /** A database that has lost events and still writes, with the shards in which it uses their numbers again. */
  private forked: { readonly memory: MemoryDatabase; readonly shards: ReadonlySet<number> } | undefined;
  private readonly storedBefore = new Map<string, number>();

  constructor(
    readonly regions: readonly string[],
    private readonly random: SeededRandom,
    /** Largest relative deviation of the speed of clocks. */
    private readonly driftPart = 0,
  ) {
    const [first] = regions;
    assert(first !== undefined, 'there is at least one region');
    this.upgradedRegion = first;
    const databases = (): readonly MemoryDatabase[] =>
      [...this.databases.values()].map(({ memory }) => memory);
    this.strong = new StrongChecks(storedTypes, databases, regions, (...of) => this.storedIn(...of));
    this.links = new SimLinks(random.branch('links'));
    const recordFaults = random.branch('records');
    this.clusters = new MemoryClusters({
      regions,
      shards: simShards,
      clock: this.clock,
      links: this.links,
      requestTimeoutMillis: 700,
      copies: () =>
        recordFaults.chance(this.recordLoss) ? 0 : recordFaults.chance(this.recordDuplication) ? 2 : 1,
    });
    this.network = new MemoryNetwork({
      regions,
      clock: this.clock,
      links: this.links,
      callTimeoutMillis: 900,
    });
    for (const region of regions) this.databases.set(region, this.databaseOf(region));
  }

  /** Starts one process per region, and two in the first. */
  async start(): Promise<void> {
    for (const region of this.regions) this.spawn(`${region}-a`, region);
    this.spawn(`${this.upgradedRegion}-b`, this.upgradedRegion);
    await this.step(() => [...this.processes.values()].every(({ life }) => life.isAlive), 1_000);
  }

  /**
   * Advances time until the condition holds; returns false if it does not within `millisMax`.
   *
   * @throws the first violated invariant
   */
  async step(condition: () => boolean, millisMax: number): Promise<boolean> {
    const held = await this.clock.runUntil(() => this.failure !== undefined || condition(), millisMax);
    if (this.failure) throw this.failure;
    return held;
  }

  note(line: string): void {
    this.trace.push(`${this.clock.monotonicMillis().toFixed(3).padStart(11)} ${line}`);
  }

  pause(millis: number): Promise<void> {
    return new Promise((resolve) => void this.clock.after(millis, resolve));
  }

  /** Result of the promise, or `undefined` after `millis`. */
  withTimeout<T>(promise: Promise<T>, millis: number): Promise<T | undefined> {
    return new Promise((resolve, reject) => {
      const cancel = this.clock.after(millis, () => resolve(undefined));
      promise.then(resolve, reject).finally(cancel);
    });
  }

  mutationId(region: string): string {
    const millis = this.clock.wallMillis().toString(16).padStart(12, '0');
    this.mutationCount += 1;
    return `${region}.${millis.slice(0, 8)}-${millis.slice(8)}-7000-8000-${this.mutationCount.toString(16).padStart(12, '0')}`;
  }

  /** Number of membership changes of strong shards. */
  get membersChanged(): number {
    return this.strong.known.length - 1;
  }

  process(id: string): SimProcess | undefined {
    return this.processes.get(id);
  }

  processIds(): readonly string[] {
    return [...this.processes.keys()];
  }

  /** A random running process of the region, as a load balancer would pick it. */
  anyProcess(region: string): SimProcess | undefined {
    const living = [...this.processes.values()].filter((one) => one.region === region && one.life.isAlive);
    return living.length === 0 ? undefined : this.random.pick(living);
  }

  /** From now on every process starts with all types. */
  upgrade(): void {
    this.upgraded = true;
  }

  spawn(id: string, region: string): void {
    this.processCount += 1;
    const database = this.databases.get(region);
    assert(database !== undefined, `${region} has a database`);
    const types = this.typesOf(region);
    database.memory.declareTypes(types);
    const process = new SimProcess({
      id: `${id}.${this.processCount}`,
      region,
      regions: this.regions,
      address: `${id}.${this.processCount}`,
      types,
      clock: this.clock,
      skewMillis: this.random.between(-40, 40),
      originMillis: this.random.between(0, 1_000_000),
      rate: this.driftPart === 0 ? 1 : 1 + (2 * this.random.fraction() - 1) * this.driftPart,
      database,
      clusters: this.clusters,
      network: this.network,
      liar: () => (this.liar?.region === region ? this.liar : undefined),
      telemetry: this.telemetry,
      timing: simTiming,
      mutationId: (region) => this.mutationId(region),
      onAck: (ack) => this.guarantees.checkAck(region, ack),
      fraction: () => this.random.fraction(),
      onCrash: () => this.crashed(id, region),
    });
    this.processes.set(id, process);
    this.note(`start ${id}`);
    process.service.start().catch((error: unknown) => this.failed(error, process));
  }

  /** Starts a new process a while after a crash. */
  private crashed(id: string, region: string): void {
    this.note(`crash ${id}`);
    if (!this.restarts) return;
    this.clock.after(this.random.between(50, restartMillisMax), () => {
      if (!this.processes.get(id)?.life.isAlive) this.spawn(id, region);
    });
  }

  /** Before the upgrade, most regions lack some types, and one applies a type otherwise than all others. */
  private typesOf(region: string): EntityTypes {
    const types = this.upgraded || region === this.upgradedRegion ? simTypes : oldTypes;
    return this.isTorn(region) ? withOtherPolicy(types) : types;
  }

  private isTorn(region: string): boolean {
    return !this.upgraded && region === this.regions[1];
  }

  /** PROTOCOL §10: events have a timestamp close to the true time, even if the wall clock of the process is wrong. */
  private checkTimestamp({ identity: { actor } }: MemoryDatabase, { dot, time }: Event): void {
    const aheadMillis = time.wallMillis - this.clock.wallMillis();
    if (dot.actor !== actor || Math.abs(aheadMillis) <= driftMillisMax) return;
    this.failure ??= new BrokenInvariant(
      `§10: ${dotKey(dot)} is stamped ${aheadMillis} ms ahead of the time`,
    );
  }

  /** PROTOCOL §12: regions with different merge policies for a field do not apply each other's changes of it. */
  private checkPolicies(database: MemoryDatabase, { shard, entities }: ShardCommit): void {
    const { region } = database.identity;
    for (const { entity, state } of entities) {
      if (entity.type !== divergentType || this.upgraded) continue;
      const seen = seenOf(state);
      const other = database
        .shard(shard)
        .histories.get(entityKey(entity))
        ?.find(({ actor, seq, bytes }) => {
          if (this.isTorn(regionOf(actor)) === this.isTorn(region) || seq > seqOf(seen, actor)) return false;
          return (decodeEvent(Buffer.from(bytes).toString())?.changes.length ?? 0) > 0;
        });
      if (other === undefined) continue;
      const detail = `${region} applied an event of ${other.actor} to ${entityKey(entity)}`;
      this.failure ??= new BrokenInvariant(`§12: ${detail}, although its merge policy differs`);
    }
  }

  /** A process that cannot start because its database is down exits and is restarted. */
  private failed(error: unknown, process: SimProcess): void {
    if (error instanceof Error && (error.name === 'LogUnavailable' || error.name === 'CommitUnknown'))
      process.crash();
    else this.failure ??= error instanceof Error ? error : new Error(String(error));
  }

  /** INV-9: an acknowledged event is stored in the region that acknowledged it. */
  acknowledged(region: string, outcome: WriteOutcome): void {
    const { dot, shard } = outcome;
    if (this.storedIn(region, shard, dot.actor) < dot.seq) {
      this.failure ??= new BrokenInvariant(
        `INV-9: ${region} acknowledged ${dotKey(dot)} of shard ${shard} without storing it`,
      );
    }
    const { mutationId, replayed, confirmed } = outcome;
    this.note(
      `ok ${region} ${mutationId} ${dotKey(dot)} ${replayed ? 'replayed' : 'new'} ${confirmed.join()}`,
    );
  }

  /**
   * INV-10: a session never reads or writes on a state without its own writes and earlier reads, in any
   * region. This covers read-your-writes, monotonic reads, monotonic writes and writes-follow-reads.
   */
  checkSession(
    past: ReadonlySet<string>,
    entity: EntityRef,
    seen: VersionVector,
    what: 'read' | 'wrote',
  ): void {
    const missing = this.oracle.missingFrom(past, entity, seen);
    if (missing === undefined) return;
    const detail = `a session saw ${missing} of ${entityKey(entity)}, then ${what} without it`;
    this.failure ??= new BrokenInvariant(`INV-10: ${detail}`);
  }

  /** How far a region has ever stored a stream: before a restore, it may have stored more than now. */
  storedIn(region: string, shard: number, actor: string): number {
    const now = this.databases.get(region)?.memory.shard(shard).cursors.get(actor)?.stored ?? 0;
    return Math.max(now, this.storedBefore.get(`${region} ${shard} ${actor}`) ?? 0);
  }

  /**
   * Returns the databases of regions to earlier states, as an operator does with `atoll region join`.
   *
   * @returns `false` if they have events that no other region stores: these would be lost
   */
  restore(snapshots: readonly MemoryDatabase[]): boolean {
    const regions = new Set(snapshots.map(({ identity }) => identity.region));
    const kept = [...this.databases].flatMap(([region, { memory }]) => (regions.has(region) ? [] : [memory]));
    const areElsewhere = (memory: MemoryDatabase): boolean =>
      memory.shards.every((table, shard) =>
        [...table.cursors.values()].every(({ actor, stored }) =>
          kept.some((other) => (other.shard(shard).cursors.get(actor)?.stored ?? 0) >= stored),
        ),
      );
    const databases = [...regions].map((region) => this.databases.get(region) as SimDatabase);
    if (!databases.every(({ memory }) => areElsewhere(memory))) return false;
    for (const snapshot of snapshots) this.replaceDatabase(snapshot);
    this.restored += snapshots.length;
    if (snapshots.length > 1) this.restoredInPairs += 1;
    return true;
  }

  /** Returns the database of a region to an earlier state, with the same actor. */
  restoreUnnoticed(snapshot: MemoryDatabase): void {
    const { memory } = this.databases.get(snapshot.identity.region) as SimDatabase;
    const shards = memory.shards.flatMap(({ lastSeq }, shard) =>
      lastSeq > snapshot.shard(shard).lastSeq ? shard : [],
    );
    this.forked = { memory: snapshot, shards: new Set(shards) };
    this.restart(snapshot);
  }

  /** Lets a region join with another database, under its next actor. */
  replaceDatabase(next: MemoryDatabase): void {
    const { region, actor } = (this.databases.get(next.identity.region) as SimDatabase).memory.identity;
    const number = Number(actor.slice(region.length + 1));
    const earlier = Array.from({ length: number }, (_, index) => `${region}~${index + 1}`);
    this.restart(next.withActor(`${region}~${number + 1}`, earlier));
  }

  private restart(memory: MemoryDatabase): void {
    const { region, actor } = memory.identity;
    const database = this.databases.get(region) as SimDatabase;
    for (const [shard, table] of database.memory.shards.entries())
      for (const { actor: of, stored } of table.cursors.values())
        this.storedBefore.set(`${region} ${shard} ${of}`, Math.max(stored, this.storedIn(region, shard, of)));
    database.memory = memory;
    this.note(`restored ${region} as ${actor}`);
    for (const process of this.processes.values()) if (process.region === region) process.crash();
  }

  private databaseOf(region: string): SimDatabase {
    const memory = new MemoryDatabase({
      region,
      actor: `${region}~1`,
      shards: simShards,
      nowMillis: () => this.clock.wallMillis(),
    });
    return {
      memory,
      clock: this.clock,
      random: this.random.branch(`database ${region}`),
      up: true,
      faults: noCommitFaults,
      stats: { crashedBeforeCommit: 0, crashedAfterCommit: 0, unknownCommits: 0, linkedCommits: 0 },
      committed: (of, parts, fenced) => this.committed(of, parts, fenced),
    };
  }

  private committed(memory: MemoryDatabase, all: readonly ShardCommit[], fenced: readonly number[]): void {
    // The events of a fork stay unknown to the checks, which then report any other database that stores one.
    const parts = all.filter(({ shard }) => this.forked?.memory !== memory || !this.forked.shards.has(shard));
    try {
      this.checks.check(memory, parts, fenced);
      for (const part of parts) {
        if (fenced.includes(part.shard)) continue;
        this.strong.check(memory, part);
        checkGroups(memory, part);
        this.checkPolicies(memory, part);
      }
    } catch (error) {
      this.failure ??= error as Error;
    }
    for (const part of parts) {
      if (fenced.includes(part.shard)) {
        this.note(`fenced ${memory.identity.region} shard ${part.shard}`);
        continue;
      }
      this.note(
        `commit ${memory.identity.region} shard ${part.shard} ${part.events.map(({ event }) => dotKey(event.dot)).join(' ')}`,
      );
      for (const { event } of part.events) {
        this.checkTimestamp(memory, event);
        // Strong events are checked by the history of their clients.
        if (event.epoch !== undefined || isLogEntity(event.entity)) continue;
        const name = `${part.shard} ${dotKey(event.dot)}`;
        const { entity, dot, mutation } = event;
        const isNew = this.oracle.addEvent({ name, entity, dot, mutationId: mutation.id });
        if (isNew) this.guarantees.eventCreated(entity, { shard: part.shard, dot });
      }
      this.dependencyWaits += part.unapplied.filter(
        ({ waitsForShard }) => waitsForShard !== undefined,
      ).length;
    }
    this.checkCauses(memory, parts, fenced);
  }

  /** INV-6: no region shows an event before the events that it depends on. */
  private checkCauses(
    memory: MemoryDatabase,
    parts: readonly ShardCommit[],
    fenced: readonly number[],
  ): void {
    const { region } = memory.identity;
    const fresh: KnownEvent[] = [];
    for (const part of parts) {
      if (fenced.includes(part.shard)) continue;
      for (const { dot, state } of part.unapplied)
        if (state === 'quarantined') this.quarantined.add(`${region} ${part.shard} ${dotKey(dot)}`);
      for (const row of part.entities)
        fresh.push(...this.oracle.recordShown(region, row.entity, seenOf(row.state)));
    }
    for (const effect of fresh) {
      const cause = this.oracle.missingCause(region, effect, ({ name }) =>
        this.quarantined.has(`${region} ${name}`),
      );
      if (cause === undefined) continue;
      this.failure ??= new BrokenInvariant(
        `INV-6: ${region} shows ${effect.name} before ${cause}, on which it depends`,
      );
    }
  }

  /** Hash of the trace, to compare runs. */
  hash(): string {
    return testHashing.sha256Hex(testHashing.utf8(this.trace.join('\n')));
  }
}

function seenOf(state: string): VersionVector {
  const { seen } = parseJson(state) as { readonly seen: Json };
  return decodeVector(seen) ?? emptyVector;
}

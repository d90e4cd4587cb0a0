import { assert } from '@atoll/core/encoding/assert.js';
import { shardOfEntity } from '@atoll/core/events/sharding.js';
import { counter, lastWriterWins } from '@atoll/core/crdt/policies.js';
import type { EntityTypes } from '@atoll/core/entity/entity-type.js';
import type { Memberships } from '@atoll/core/consensus/membership.js';
import { sleep } from '@atoll/engine/ports/clock.js';
import type { Command } from '@atoll/engine/ports/commands.js';
import { LogUnavailable } from '@atoll/engine/ports/event-log.js';
import { limitsDefault, timingDefault, type Limits, type Timing } from '@atoll/engine/ports/limits.js';
import type { ProtocolRange } from '@atoll/engine/ports/peers.js';
import type { RegionPorts, RegionProcessConfig } from '@atoll/engine/ports/region-ports.js';
import type { CounterName } from '@atoll/engine/ports/telemetry.js';
import { buildRegion, type Region } from '@atoll/engine/region/build-region.js';
import { createRegionProcess, type RegionProcess } from '@atoll/engine/region/region-process.js';
import { decodeRequest, type Request } from '@atoll/engine/protocol/messages.js';
import { FixedLinks } from './fixed-links.js';
import { ManualClock } from './manual-clock.js';
import { testAuth, testHashing, testTokenAuth } from './memory-auth.js';
import { MemoryClusters } from '@atoll/adapters/memory/memory-clusters.js';
import { MemoryDatabase } from '@atoll/adapters/memory/memory-database.js';
import { MemoryEventLog } from '@atoll/adapters/memory/memory-event-log.js';
import { lateHandlers, MemoryNetwork, type MemoryPeers } from '@atoll/adapters/memory/memory-peers.js';
import { MemoryRegionDatabase } from '@atoll/adapters/memory/memory-region-database.js';
import { MemoryTelemetry } from './memory-telemetry.js';
import { SeededRandom } from './seeded-random.js';
import { MemoryTransport } from '@atoll/adapters/memory/memory-transport.js';
import { wrapStores } from './wrap-stores.js';

export interface MemoryWorldOptions {
  /** Regions that do not run, and are in no settings before `putIn`. */
  readonly notConfigured?: readonly string[];
  readonly regions: readonly string[];
  readonly types?: EntityTypes;
  readonly shards?: number;
  readonly linkMillis?: number;
  /** Initial voters of strong shards. Absent: all regions. */
  readonly voters?: Memberships;
  /** The region that leads strong shards whenever it can. */
  readonly preferredLeader?: string;
  readonly limits?: Partial<Limits>;
  /** Intervals and retention times that differ from the defaults, by region. */
  readonly timing?: ReadonlyMap<string, Partial<Timing>>;
  /**
   * How far each region's wall clock is ahead from the start. With this option, the clock check is off
   * (PROTOCOL §10).
   */
  readonly skewMillis?: ReadonlyMap<string, number>;
  /** What the releases of single regions, or of processes such as `us#2`, declare. Read when they start. */
  readonly releases?: ReadonlyMap<string, EntityTypes>;
  /** The protocol versions of single regions, or of processes. Read when they start. */
  readonly protocols?: ReadonlyMap<string, ProtocolRange>;
  /** Regions that start only when the test calls `start`. Records published to their clusters are kept. */
  readonly notStarted?: readonly string[];
  /** Regions with a second process, `us#2`, which is hidden from other regions. */
  readonly regionsWithTwoProcesses?: readonly string[];
  /** Each process has the guard and the join command, as in the service: see `guarded`. */
  readonly hasGuards?: boolean;
  /** Wraps what each process uses of the outside, for example to record its calls. */
  readonly observe?: (region: string, ports: RegionPorts) => RegionPorts;
}

/** How long a process that starts again may take to stop. */
const restartMillisMax = 500;

type RunningProcess = Pick<Region, 'process' | 'start' | 'stop'>;

export const likes: EntityTypes = new Map([
  [
    'likes',
    {
      name: 'likes',
      schemaVersion: 1,
      onDelete: 'update-wins',
      consistency: 'eventual',
      fields: new Map([
        ['count', { policy: counter() }],
        ['title', { policy: lastWriterWins() }],
      ]),
    },
  ],
]);

/**
 * The types, of which one has another `onDelete`. A region with them quarantines the events of that type from
 * the other regions.
 */
export function appliedOtherwise(types: EntityTypes, name: string): EntityTypes {
  const type = types.get(name);
  assert(type !== undefined, `there is no type ${name}`);
  const onDelete = type.onDelete === 'update-wins' ? 'delete-wins' : 'update-wins';
  return new Map([...types, [name, { ...type, onDelete }]]);
}

/**
 * Several regions on in-memory adapters, with a clock that the test moves. Faults happen only if the test
 * causes them.
 */
export class MemoryWorld {
  readonly clock = new ManualClock();
  readonly links: FixedLinks;
  readonly databases = new Map<string, MemoryDatabase>();
  readonly clusters: MemoryClusters;
  readonly telemetry = new Map<string, MemoryTelemetry>();
  private readonly processes = new Map<string, RunningProcess>();
  private readonly guardedProcesses = new Map<string, Region>();
  private readonly replacedPeers = new WeakSet<MemoryPeers>();
  private readonly actorCounts = new Map<string, number>();
  readonly network: MemoryNetwork;
  private readonly shards: number;
  private readonly skews = new Map<string, number>();
  private readonly losingClusters = new Set<string>();
  /** Regions whose databases reject all calls. */
  readonly stoppedDatabases = new Set<string>();
  /** Regions whose databases answer reads and renew leases, but store nothing more. */
  readonly fullDisks = new Set<string>();
  private readonly pausedReads = new Map<string, Promise<void>>();
  /** Number of `EntityStore.readForBatch` calls per region. */
  readonly prepareCalls = new Map<string, number>();
  /** Consensus requests that arrived in another region, in order. */
  readonly requests: { readonly from: string; readonly to: string; readonly request: Request }[] = [];
  /** By region: what its faulty processes make of their responses to other regions. */
  readonly changedResponses = new Map<string, (request: Uint8Array, response: Uint8Array) => Uint8Array>();
  private readonly pausedDeliveries = new Map<string, Promise<void>>();
  private readonly random = new SeededRandom(1);
  private mutationCount = 0;

  private constructor(private readonly options: MemoryWorldOptions) {
    const { regions } = options;
    this.links = new FixedLinks(options.linkMillis ?? 10);
    this.shards = options.shards ?? 4;
    for (const [region, millis] of options.skewMillis ?? []) this.skews.set(region, millis);
    this.clusters = new MemoryClusters({
      regions,
      shards: this.shards,
      clock: this.clock,
      links: this.links,
      copies: (cluster) => (this.losingClusters.has(cluster) ? 0 : 1),
    });
    this.network = new MemoryNetwork({ regions, clock: this.clock, links: this.links });
    this.network.regions = regions.filter((region) => !options.notConfigured?.includes(region));
    for (const region of this.network.regions) if (!options.notStarted?.includes(region)) this.join(region);
    for (const region of options.regionsWithTwoProcesses ?? []) this.join(region, 2);
  }

  static async started(options: MemoryWorldOptions): Promise<MemoryWorld> {
    const world = new MemoryWorld(options);
    await world.run(Promise.all([...world.processes.values()].map((process) => process.start())));
    return world;
  }

  /** Starts a region of `notStarted`, or a further process of a region. */
  start(region: string, place = 1): Promise<void> {
    return this.run(this.join(region, place).start());
  }

  /** Stops a region with one process, and starts it again with its database. */
  async restart(region: string): Promise<void> {
    await this.run(this.running(region).stop());
    for (const peers of this.network.of(region)) peers.crash();
    await this.start(region);
  }

  /** Stops a region for good, and restarts the others with settings that do not name it any more. */
  async takeOut(region: string): Promise<void> {
    await this.restartWith(this.network.regions.filter((other) => other !== region));
    this.databases.delete(region);
  }

  /** Starts a new or closed region with its database, and restarts the others with settings that name it. */
  putIn(database: MemoryDatabase): Promise<void> {
    const { region } = database.identity;
    this.databases.set(region, database);
    return this.restartWith([...this.network.regions, region]);
  }

  private async restartWith(regions: readonly string[]): Promise<void> {
    this.network.regions = regions;
    for (const [name, process] of this.processes) {
      await this.run(process.stop());
      for (const peers of this.network.of(name)) peers.crash();
    }
    this.processes.clear();
    for (const other of this.network.regions) this.join(other);
    await this.run(Promise.all([...this.processes.values()].map((process) => process.start())));
  }

  /** Restarts a region whose volume was restored from a snapshot. */
  async restore(region: string, snapshot: MemoryDatabase): Promise<void> {
    await this.run(this.running(region).stop());
    for (const peers of this.network.of(region)) peers.crash();
    this.databases.set(region, snapshot);
    await this.start(region);
  }

  /** A database as the first process of a region creates it, with an actor that the region has not had. */
  emptyDatabase(region: string): MemoryDatabase {
    const nowMillis = (): number => this.clock.wallMillis();
    return MemoryDatabase.created({ region, actor: this.newActor(region), shards: this.shards, nowMillis });
  }

  /** A backup of the database of `source`, after `region` has adopted it with `ATOLL_CLONE_OF`. */
  cloneDatabase(source: string, region: string): MemoryDatabase {
    const clone = this.databases.get(source)?.copy();
    assert(clone !== undefined, `there is no region ${source}`);
    clone.identity = { ...clone.identity, region };
    clone.replaceActor(this.newActor(region), undefined);
    return clone;
  }

  private newActor(region: string): string {
    const count = (this.actorCounts.get(region) ?? 1) + 1;
    this.actorCounts.set(region, count);
    return `${region}~${count}`;
  }

  private join(region: string, place = 1): RunningProcess {
    const name = nameOf(region, place);
    const database =
      this.databases.get(region) ??
      new MemoryDatabase({
        region,
        actor: `${region}~1`,
        shards: this.shards,
        nowMillis: () => this.clock.wallMillis(),
      });
    const { releases, protocols } = this.options;
    const protocol = protocols?.get(name) ?? protocols?.get(region);
    // The first process has created the database.
    if (protocol && !this.databases.has(region))
      database.protocol = { inUse: protocol.version, isSwitched: false };
    this.databases.set(region, database);
    const types = releases?.get(name) ?? releases?.get(region) ?? this.options.types ?? likes;
    database.declareTypes(types);
    const telemetry = new MemoryTelemetry();
    this.telemetry.set(name, telemetry);
    const address = `${region}:${place}`;
    const peers = this.network.join({
      region,
      address,
      isHidden: place > 1,
      handlers: {
        ...lateHandlers(() => this.region(name).handlers),
        request: async (from, payload) => {
          const response = this.region(name).handlers.request(from, payload);
          const change = this.changedResponses.get(region);
          if (change) return change(payload, await response);
          this.requests.push({ from, to: region, request: decodeRequest(payload, testHashing) });
          return response;
        },
      },
    });
    const { observe = (_region: string, ports: RegionPorts) => ports } = this.options;
    const log = new MemoryEventLog(database, undefined, protocol?.version);
    log.bootstrapSource.isAlive = () => this.telemetry.get(name) === telemetry;
    const ports = observe(region, {
      log: wrapStores(this.withPausableReads(region, log), (store) => this.withOutages(region, store)),
      transport: this.withPausableDeliveries(region, new MemoryTransport(this.clusters, region)),
      peers,
      localProcesses: peers,
      auth: testAuth(region),
      tokenAuth: testTokenAuth(region),
      hashing: testHashing,
      random: { mutationId: (of) => this.newMutationId(of), fraction: () => this.random.fraction() },
      clock: {
        wallMillis: () => this.clock.wallMillis() + (this.skews.get(region) ?? 0),
        monotonicMillis: () => this.clock.monotonicMillis(),
        after: (millis, action) => this.clock.after(millis, action),
      },
      telemetry,
    });
    const config: RegionProcessConfig = {
      processId: `${region}-${place}`,
      version: '0.0.0',
      address,
      types,
      allRegions: this.network.regions,
      closedRegions: this.options.regions.filter(
        (one) => !this.network.regions.includes(one) && !this.options.notConfigured?.includes(one),
      ),
      ...(this.options.voters && { voters: this.options.voters }),
      preferredLeader: this.options.preferredLeader,
      protocol,
      limits: { ...limitsDefault, ...this.options.limits },
      timing: {
        ...timingDefault,
        ...(this.options.skewMillis && { clockBoundMillis: Infinity }),
        ...this.options.timing?.get(region),
      },
    };
    if (!this.options.hasGuards) {
      const process = createRegionProcess(ports, config);
      this.processes.set(name, { process, start: () => process.start(), stop: () => process.stop() });
      return this.running(name);
    }
    const built = buildRegion(
      {
        ...ports,
        database: new MemoryRegionDatabase(database, () => this.newActor(region)),
        restart: () => void this.startAgain(region, place, peers),
      },
      config,
    );
    this.processes.set(name, built);
    this.guardedProcesses.set(name, built);
    return built;
  }

  /** Replaces a process by a new one, once, however often it asks for that. */
  private async startAgain(region: string, place: number, peers: MemoryPeers): Promise<void> {
    if (this.replacedPeers.has(peers)) return;
    this.replacedPeers.add(peers);
    await Promise.race([this.running(nameOf(region, place)).stop(), sleep(this.clock, restartMillisMax)]);
    peers.crash();
    await this.join(region, place).start();
  }

  /** Store whose calls fail while its database is stopped. */
  private withOutages<Store extends object>(region: string, store: Store): Store {
    return new Proxy(store, {
      get: (target, key: keyof Store & string) => {
        const property: unknown = target[key];
        if (typeof property !== 'function') return property;
        if (this.fullDisks.has(region) && (key === 'commit' || key === 'checkWritable'))
          return () => Promise.reject(new LogUnavailable('No space left on device [53100]'));
        if (!this.stoppedDatabases.has(region)) return property.bind(target) as unknown;
        return () => Promise.reject(new LogUnavailable('the database is stopped'));
      },
    });
  }

  /** Event log whose `readForBatch` waits while it is paused. */
  private withPausableReads(region: string, log: MemoryEventLog): MemoryEventLog {
    const readForBatch = log.entities.readForBatch.bind(log.entities);
    log.entities.readForBatch = async (wanted) => {
      await this.pausedReads.get(region);
      this.prepareCalls.set(region, (this.prepareCalls.get(region) ?? 0) + 1);
      return readForBatch(wanted);
    };
    return log;
  }

  /** Transport whose deliveries wait while they are paused. */
  private withPausableDeliveries(region: string, transport: MemoryTransport): MemoryTransport {
    const subscribe = transport.subscribe.bind(transport);
    transport.subscribe = ({ deliver, isMissing }) => {
      const deliverLater: typeof deliver = async (records) => {
        await this.pausedDeliveries.get(region);
        await deliver(records);
      };
      return subscribe({ deliver: deliverLater, isMissing });
    };
    return transport;
  }

  /** Delays the reads before each batch until the returned function is called. */
  pauseReads(region: string): () => void {
    return pause(this.pausedReads, region);
  }

  /** Delays records from the region's cluster until the returned function is called. */
  pauseDeliveries(region: string): () => void {
    return pause(this.pausedDeliveries, region);
  }

  region(name: string): RegionProcess {
    return this.running(name).process;
  }

  /** The guard and the join command of a process. Needs the option `hasGuards`. */
  guarded(name: string): Region {
    const region = this.guardedProcesses.get(name);
    assert(region !== undefined, `${name} has no guard`);
    return region;
  }

  private running(name: string): RunningProcess {
    const process = this.processes.get(name);
    assert(process !== undefined, `there is no region ${name}`);
    return process;
  }

  /** While `isLosing`, the region's cluster acknowledges records without storing them. */
  loseRecordsTo(region: string, isLosing: boolean): void {
    if (isLosing) this.losingClusters.add(region);
    else this.losingClusters.delete(region);
  }

  setSkew(region: string, millis: number): void {
    this.skews.set(region, millis);
  }

  /** Cursor of the region `origin` in the database of `region`, for the shard of an entity. */
  cursorOf(
    region: string,
    origin: string,
    type: string,
    id: string,
  ): { readonly stored: number; readonly applied: number } {
    const cursors = this.databases.get(region)?.shard(this.shardOf(type, id)).cursors;
    return cursors?.get(`${origin}~1`) ?? { stored: 0, applied: 0 };
  }

  storedOf(region: string, origin: string, type: string, id: string): number {
    return this.cursorOf(region, origin, type, id).stored;
  }

  /** Advances the clock until the promise settles. */
  run<T>(work: Promise<T>): Promise<T> {
    return this.clock.run(work);
  }

  /** Advances the clock until all regions have stored and applied the same events. */
  async converged(): Promise<void> {
    await this.clock.until(() => {
      const cursors = [...this.databases.values()].map((database) =>
        JSON.stringify(
          database.shards.map((shard) =>
            [...shard.cursors.values()].map(({ actor, stored, applied }) => [actor, stored, applied]).sort(),
          ),
        ),
      );
      return new Set(cursors).size === 1;
    }, 'all regions have equal cursors');
  }

  /** Sum over all regions. */
  count(name: CounterName): number {
    let total = 0;
    for (const { counts } of this.telemetry.values()) total += counts.get(name) ?? 0;
    return total;
  }

  newMutationId(region: string): string {
    const birth = this.clock.wallMillis().toString(16).padStart(12, '0');
    this.mutationCount += 1;
    const rest = this.mutationCount.toString(16).padStart(12, '0');
    return `${region}.${birth.slice(0, 8)}-${birth.slice(8)}-7000-8000-${rest}`;
  }

  /** A command that increments the field `count` of an entity. */
  incrementCommand(type: string, id: string, by: number): Command {
    return { entity: { type, id }, kind: 'update', operations: [{ field: 'count', op: 'increment', by }] };
  }

  shardOf(type: string, id: string): number {
    return shardOfEntity({ type, id }, { shards: this.shards, types: this.options.types ?? likes });
  }
}

function nameOf(region: string, place: number): string {
  return place === 1 ? region : `${region}#${place}`;
}

function pause(paused: Map<string, Promise<void>>, region: string): () => void {
  const { promise, resolve } = Promise.withResolvers<void>();
  paused.set(region, promise);
  return () => {
    paused.delete(region);
    resolve();
  };
}

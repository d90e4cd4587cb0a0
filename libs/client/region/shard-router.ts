import type { EntityRef, Routes } from '@atoll/api/types.js';
import { shardOfEntity, type Layout } from '@atoll/core/events/sharding.js';
import { AtollError, NoResponse } from '../base/errors.js';
import type { HttpResponse } from '../connection/timed-connection.js';
import { DirectProcess, type DirectProcessOptions } from './direct-process.js';

/**
 * The pause between two fetches of the routes. It is needed while shards move, when the processes report
 * different versions.
 */
const fetchPauseMillis = 200;
/**
 * Routes in use are fetched again after this time, so that a client cannot go on without the configured
 * address.
 */
const refreshMillis = 10_000;
/** The routes of a client that was idle for longer are not used. */
const ageMillisMax = 60_000;

export interface ShardRouterOptions extends Pick<
  DirectProcessOptions,
  'connectMillis' | 'clock' | 'connectCalls' | 'connectProbes'
> {
  /** The configured address of the region. */
  readonly url: string;
  /** Asks the configured address, and no other. */
  readonly fetchRoutes: () => Promise<Routes>;
}

interface RouteTable {
  readonly version: string;
  readonly layout: Layout;
  /** The process that owns each shard. */
  readonly owners: ReadonlyMap<number, DirectProcess>;
  readonly fetchedMillis: number;
}

/**
 * Knows which process of a region owns which shard (ADR 0001). That is only a hint: every process can serve
 * every call. No call waits for routes or for a probe.
 */
export class ShardRouter {
  private table: RouteTable | undefined;
  /** The known processes, by id and address. */
  private readonly processes = new Map<string, DirectProcess>();
  /** `Infinity` during a fetch. */
  private nextFetchMillis = -Infinity;
  private isClosed = false;

  constructor(private readonly options: ShardRouterOptions) {}

  /** `undefined`: the call goes to the configured address. */
  ownerOf(entity: EntityRef): DirectProcess | undefined {
    const { table } = this;
    // The region reports a type or an id that is no string.
    if (table === undefined || typeof entity.type !== 'string' || typeof entity.id !== 'string')
      return undefined;
    const ageMillis = this.options.clock.monotonicMillis() - table.fetchedMillis;
    if (ageMillis > refreshMillis) this.refresh();
    if (ageMillis > ageMillisMax) return undefined;
    const owner = table.owners.get(shardOfEntity(entity, table.layout));
    return owner?.isUsable() ? owner : undefined;
  }

  /** Keeps the order within each group. Items without a usable owner are one group. */
  groupByOwner<T>(items: readonly T[], entityOf: (item: T) => EntityRef): readonly (readonly T[])[] {
    const groups = new Map<DirectProcess | undefined, T[]>();
    for (const item of items) {
      const owner = this.ownerOf(entityOf(item));
      const group = groups.get(owner);
      if (group) group.push(item);
      else groups.set(owner, [item]);
    }
    return [...groups.values()];
  }

  /**
   * Each response tells whether the routes are current. A region with one process sends no version, and is
   * never asked.
   */
  noteResponse(headers: HttpResponse['headers']): void {
    if (headers['atoll-routes'] !== this.table?.version) this.refresh();
  }

  close(): void {
    this.isClosed = true;
    this.table = undefined;
    for (const process of this.processes.values()) process.close();
  }

  private refresh(): void {
    if (this.isClosed || this.options.clock.monotonicMillis() < this.nextFetchMillis) return;
    this.nextFetchMillis = Infinity;
    void this.fetch().then(
      (pauseMillis) => (this.nextFetchMillis = this.options.clock.monotonicMillis() + pauseMillis),
    );
  }

  /** @returns the pause before the next fetch */
  private async fetch(): Promise<number> {
    try {
      const routes = await this.options.fetchRoutes();
      if (!this.isClosed) this.use(routes);
      return fetchPauseMillis;
    } catch (error) {
      // Calls work without routes. An overloaded region keeps them: forwarded commands would add to its load.
      if (!(error instanceof AtollError) || error.code !== 'overloaded') this.table = undefined;
      return isTransient(error) ? fetchPauseMillis : refreshMillis;
    }
  }

  private use({ version, shards, partitionKeys, processes }: Routes): void {
    const { url } = this.options;
    const owners = new Map<number, DirectProcess>();
    const named = new Set<DirectProcess>();
    for (const { id, address, shards: owned } of processes) {
      if (!mayCall(url, address)) continue;
      const key = `${id} ${address}`;
      const process = this.processes.get(key) ?? new DirectProcess({ ...this.options, id, address });
      this.processes.set(key, process);
      named.add(process);
      for (const shard of owned) owners.set(shard, process);
      process.probe();
    }
    for (const [key, process] of this.processes) {
      if (named.has(process)) continue;
      process.retire();
      this.processes.delete(key);
    }
    const types = new Map(
      Object.entries(partitionKeys).map(([type, idBefore]) => [type, { partitionBy: { idBefore } }]),
    );
    const table = {
      version,
      layout: { shards, types },
      owners,
      fetchedMillis: this.options.clock.monotonicMillis(),
    };
    this.table = processes.length === 0 ? undefined : table;
  }
}

/** False for a malformed response, and for a gateway that does not pass the path. */
function isTransient(error: unknown): boolean {
  if (error instanceof NoResponse) return (error.proxyStatus ?? 500) >= 500;
  return error instanceof AtollError && error.retryable;
}

/**
 * Plain HTTP to this machine may enter a tunnel that encrypts it. A call to another machine would leave the
 * tunnel out.
 */
function mayCall(url: string, address: string): boolean {
  if (!URL.canParse(`http://${address}`)) return false;
  const configured = new URL(url);
  return (
    configured.protocol === 'https:' || !isLoopback(configured) || isLoopback(new URL(`http://${address}`))
  );
}

function isLoopback({ hostname }: URL): boolean {
  return /^(localhost|\[::1\]|127(\.\d+){3})$/.test(hostname);
}

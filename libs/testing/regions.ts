import type { WriteControls } from '@atoll/devstack/regions/region-controls.js';

/** A server of a region, beside its service. */
export type Server = 'postgres' | 'kafka';

/** A link with long delay or little bandwidth. */
export interface SlowLink {
  /** Added delay in each direction. */
  readonly delayMillis?: number;
  /** Limit in each direction. */
  readonly bytesPerSecond?: number;
}

/** Operations on running regions, wherever they run. */
export interface Regions<Region extends string = string> {
  /**
   * Causes a network partition between two regions, or between one region and all others. The region
   * continues to serve its clients. Waits up to 5 s until the regions have noticed it, so a later strong
   * write without a majority fails with `no_majority`.
   */
  cut(region: Region, from?: Region): Promise<void>;
  /**
   * Makes a region unreachable for the clients that use `regions`. It stays connected to the other regions.
   */
  cutClients(region: Region): Promise<void>;
  /** Makes the links between a region and all others slow. */
  slow(region: Region, link: SlowLink): Promise<void>;
  /**
   * Ends the network partitions and slow links of a region, or all of them. Waits up to 5 s until heartbeats
   * arrive again.
   */
  heal(region?: Region): Promise<void>;
  /**
   * Kills the service of a region at once, or one of its servers if it has them. What it has acknowledged is
   * kept.
   */
  kill(region: Region, server?: Server): Promise<void>;
  /** Suspends the service of a region: connections stay open, and nothing responds. Needs servers. */
  pause(region: Region): Promise<void>;
  /**
   * Starts a killed service or server again, or continues a paused service. Resolves when it is ready. A
   * region that has lost data or was removed is ready only after `join`, so `start` resolves when the region
   * waits for that.
   */
  start(region: Region, server?: Server): Promise<void>;
  /** Kills the Postgres of a region, and promotes its standby. Needs the option `standbys`. */
  failOver(region: Region): Promise<void>;
  /**
   * Kills the asynchronous standby of a region. After `failOver`, the region is missing everything that was
   * written since.
   */
  loseStandby(region: Region): Promise<void>;
  /**
   * Kills the Postgres that `failOver` has promoted, and starts the earlier server in its place. Another
   * `failOver` undoes that.
   */
  returnToOldServer(region: Region): Promise<void>;
  /** Takes a snapshot of the volume of a region's Postgres. It replaces the one before. */
  takeSnapshot(region: Region): Promise<void>;
  /**
   * Kills the Postgres of a region, and starts it with its snapshot: everything that was written since is
   * lost there.
   */
  restoreSnapshot(region: Region): Promise<void>;
  /** Kills the Postgres of a region, and starts it with an empty database. */
  eraseDatabase(region: Region): Promise<void>;
  /**
   * Kills the service of a region, replaces its Postgres by a `pg_basebackup` of that of `source`, and sets
   * `ATOLL_CLONE_OF`. Continue with `start` and `join`.
   */
  cloneDatabase(region: Region, source: Region): Promise<void>;
  /** Stops all regions and removes their data. */
  stop(): Promise<void>;
}

/** Regions that have just started. */
export interface StartedRegions {
  /** Base URL of each region. */
  readonly urls: Readonly<Record<string, string>>;
  /** The same, for operators. It also leads to processes that are not ready. */
  readonly adminUrls: Readonly<Record<string, string>>;
  /** The same as `urls`, for clients that `cutClients` disconnects. */
  readonly clientUrls: Readonly<Record<string, string>>;
  /** `host:port` of the Kafka brokers of each region. */
  readonly brokers: Readonly<Record<string, string[]>>;
  readonly postgresUrls: Readonly<Record<string, string>>;
  readonly controls: Regions;
  /** Only regions in memory have it. */
  readonly writes?: WriteControls | undefined;
  /** Only regions in memory have it. */
  readonly age?: ((hours: number) => Promise<void>) | undefined;
  /** Ends all faults, and starts the regions again with the same addresses, new keys and no data. */
  readonly reset: () => Promise<void>;
  /** The records that the public topic of a type has now. */
  readonly readTopic: (region: string, type: string) => Promise<readonly unknown[]>;
}

/** The regions did not start. The message says why, and what to install or to change. */
export class StartFailed extends Error {
  override readonly name = 'StartFailed';

  constructor(reason: string, options?: ErrorOptions) {
    super(`the regions did not start: ${reason}`, options);
  }
}

/** The last lines of a log, for an error message. */
export class RecentLines {
  private readonly lines: string[] = [];

  add(line: string): void {
    if (this.lines.push(line) > 20) this.lines.shift();
  }

  toString(): string {
    return this.lines.join('\n');
  }
}

import type { StackRegion } from './dev-stack.js';
import { DevStackError } from './errors.js';
import { loadDelayMatrix, type DelayMatrix, type Latency } from './delay-matrix.js';
import { portBaseDefault, portBlockSize, regionsMax } from './ports.js';
import { kafkaProject } from './programs/stack-programs.js';
import { progressTo, type OnProgress, type Progress } from './progress.js';

/** Servers of a region outside the stack. The stack starts those that are missing here. */
export interface ExternalServers {
  /** `postgres://user:password@host:port/database` */
  readonly postgresUrl?: string;
  /** `host:port` of at least one broker. */
  readonly kafkaBrokers?: readonly string[];
  /** The addresses of the brokers for the clients in each other region. Default: `kafkaBrokers`. */
  readonly kafkaBrokersFrom?: Readonly<Record<string, readonly string[] | undefined>>;
}

/** `asynchronous`: a standby that is promoted may be missing the last commits. */
export type Standbys = 'none' | 'synchronous' | 'asynchronous';

export interface StackOptions {
  /** One to seven names, each of lower-case letters, digits and dashes. Default: us, eu, ap. */
  readonly regions?: readonly string[];
  /**
   * First of the 300 ports of the stack. Default: 7400. 0 finds a free block, for tests that run in parallel.
   */
  readonly portBase?: number;
  /** Delay of the links. Default: `global`. */
  readonly latency?: Latency;
  /** Directory where the data is kept. Without it, the data is removed when the stack stops. */
  readonly persist?: string;
  /** Postgres settings by name. They override those of the stack. */
  readonly postgresSettings?: Readonly<Record<string, string>>;
  /** Further databases of each Postgres. Not with `persist`. */
  readonly databases?: readonly string[];
  /** Settings of the Kafka brokers by name. They override those of the stack. */
  readonly kafkaSettings?: Readonly<Record<string, string>>;
  /** A `pom.xml` with another version of Kafka than that of the stack. */
  readonly kafkaProject?: string;
  /** Gives each Postgres a standby, for `failOver`. Default: none. */
  readonly standbys?: Standbys;
  /**
   * The external servers of each region. The environment variables of `externalEnvironment` can also name
   * them.
   */
  readonly external?: Readonly<Record<string, ExternalServers>>;
  readonly onProgress?: OnProgress;
  /**
   * Stops the stack on SIGINT, SIGTERM and SIGHUP, and then ends the process by that signal. Default: false.
   */
  readonly handleSignals?: boolean;
}

export interface ResolvedStackOptions {
  readonly regions: readonly string[];
  readonly portBase: number;
  readonly delays: DelayMatrix;
  readonly persist?: string;
  readonly postgresSettings: Readonly<Record<string, string>>;
  readonly databases: readonly string[];
  readonly kafkaSettings: Readonly<Record<string, string>>;
  readonly kafkaProject: string;
  readonly standbys: Standbys;
  readonly external: Readonly<Record<string, ExternalServers>>;
  readonly progress: Progress;
  readonly handleSignals: boolean;
}

/**
 * Adds defaults and the environment variables.
 *
 * @throws DevStackError `bad_option`
 */
export function resolveStackOptions(options: StackOptions): ResolvedStackOptions {
  const regions = options.regions ?? ['us', 'eu', 'ap'];
  checkRegions(regions);
  const external = Object.fromEntries(
    regions.map((region) => [region, externalServers(region, regions, options)]),
  );
  const { standbys = 'none' } = options;
  if (standbys !== 'none' && Object.values(external).some(({ postgresUrl }) => postgresUrl !== undefined))
    throw new DevStackError('bad_option', 'a Postgres outside the stack cannot get a standby');
  const portBase = options.portBase ?? portBaseDefault;
  const highest = 65_535 - portBlockSize;
  if (!Number.isInteger(portBase) || (portBase !== 0 && (portBase < 1024 || portBase > highest))) {
    throw new DevStackError(
      'bad_option',
      `the port base must be 0 or from 1024 to ${highest}, not ${portBase}`,
    );
  }
  return {
    regions,
    portBase,
    delays: loadDelayMatrix(options.latency ?? 'global'),
    persist: options.persist,
    postgresSettings: options.postgresSettings ?? {},
    databases: options.databases ?? [],
    kafkaSettings: options.kafkaSettings ?? {},
    kafkaProject: options.kafkaProject ?? kafkaProject,
    standbys,
    external,
    progress: progressTo(options.onProgress),
    handleSignals: options.handleSignals ?? false,
  };
}

function checkRegions(regions: readonly string[]): void {
  const bad = regions.find((region) => !/^[a-z][a-z0-9-]{0,30}$/.test(region));
  if (bad !== undefined) {
    throw new DevStackError(
      'bad_option',
      `"${bad}" is not a region name: use lower-case letters, digits and dashes, as in us,eu,ap`,
    );
  }
  if (regions.length === 0 || regions.length > regionsMax) {
    throw new DevStackError(
      'bad_option',
      `a stack must have 1 to ${regionsMax} regions, not ${regions.length}`,
    );
  }
  if (new Set(regions).size !== regions.length) {
    throw new DevStackError('bad_option', `a region is named twice: ${regions.join()}`);
  }
}

const suffixOf = (region: string): string => region.toUpperCase().replaceAll('-', '_');
const postgresVariable = (region: string): string => `ATOLL_DEV_POSTGRES_${suffixOf(region)}`;
const kafkaVariable = (region: string, from = region): string =>
  `ATOLL_DEV_KAFKA_${suffixOf(region)}${from === region ? '' : `_FROM_${suffixOf(from)}`}`;

function externalServers(region: string, regions: readonly string[], options: StackOptions): ExternalServers {
  const given = options.external?.[region] ?? {};
  const brokersFrom = (from: string): readonly string[] | undefined => {
    const brokers = process.env[kafkaVariable(region, from)];
    return brokers ? brokers.split(',').map((one) => one.trim()) : undefined;
  };
  const kafkaBrokers = given.kafkaBrokers ?? brokersFrom(region);
  return {
    postgresUrl: given.postgresUrl ?? (process.env[postgresVariable(region)] || undefined),
    kafkaBrokers,
    kafkaBrokersFrom:
      kafkaBrokers &&
      (given.kafkaBrokersFrom ?? Object.fromEntries(regions.map((from) => [from, brokersFrom(from)]))),
  };
}

/**
 * The environment variables with which another stack uses the servers of these regions, their Kafka links,
 * and one of their databases.
 */
export function externalEnvironment(
  regions: readonly StackRegion[],
  database: string,
): Record<string, string> {
  return Object.fromEntries(
    regions.flatMap(({ region, postgresUrl, kafkaBrokersFrom }) => [
      [postgresVariable(region), new URL(database, postgresUrl).href],
      ...regions.map(({ region: from }) => [kafkaVariable(region, from), kafkaBrokersFrom(from).join()]),
    ]),
  );
}

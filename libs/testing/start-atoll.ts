import { randomBytes } from 'node:crypto';
import { resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { Permission, Role } from '@atoll/api/operations/definition.js';
import type { AtollOptions, PublishedEvent } from '@atoll/client';
import { historyDaysMax } from '@atoll/core/entity/entity-type.js';
import { hoursOf } from '@atoll/core/entity/lifetime.js';
import { awaitHealth, awaitHeartbeats, awaitSilence } from './await-health.js';
import { awaitOutbox } from './await-outbox.js';
import { checkRetries, RetryCheckFailed, type RetryCheck } from './check-retries.js';
import { connectRegions, type ConnectedAtoll } from './connected-atoll.js';
import type { Standbys } from '@atoll/devstack/stack-options.js';
import { startLocalRegions } from './local-regions.js';
import { startRegionContainers } from './region-containers.js';
import { StartFailed, type Regions, type StartedRegions } from './regions.js';

export type DefaultRegion = 'us' | 'eu' | 'ap';
export const defaultRegions: readonly string[] = ['us', 'eu', 'ap'];

type EntitiesOf<S> = S extends { readonly entities: infer Entities } ? Entities : Record<string, unknown>;

const healthyMillisMax = 120_000;

/** An entry of the setting `tokens` (`docs/operating/access.md`). */
export interface TokenEntry {
  readonly name: string;
  /** The access token, of at least 22 characters. */
  readonly token: string;
  readonly role: Role;
  readonly types?: Readonly<Record<string, Permission>>;
}

/** The options of `startAtoll`. */
export interface StartOptions<Region extends string = DefaultRegion> {
  /**
   * The module whose default export is `defineAtoll(…)`: `new URL('../atoll.config.ts', import.meta.url)`, or
   * a path. Default: `atoll.config.ts` in the working directory, or in its `src`.
   */
  readonly config?: URL | string;
  /**
   * Starts a Postgres and a Kafka for each region, which needs Java, Maven and Postgres. `standbys` and
   * `image` imply it. Default: true with `ATOLL_TEST_SERVERS=true` in the environment; otherwise the regions
   * run in memory.
   */
  readonly servers?: boolean;
  /** The names of the regions. Default: us, eu and ap. */
  readonly regions?: readonly Region[];
  /**
   * The access tokens of your services. The regions then require a token, and `token` of the result has the
   * role `admin`.
   */
  readonly tokens?: readonly TokenEntry[];
  /**
   * Delay between regions that run as processes: `none` (the default), `global`, or the path of a JSON file.
   */
  readonly latency?: string;
  /**
   * Gives the Postgres of each region a standby, for `failOver`. An asynchronous one can be missing the last
   * writes. Only for regions that run as processes.
   */
  readonly standbys?: Standbys;
  /** Service processes per region. Default 1. More need `servers`, and no `image`. */
  readonly processes?: number;
  /**
   * Puts a load balancer before the processes of each region, with the two addresses of the Helm chart.
   * Without it, all requests go to the first process. Needs `servers`, and no `image`.
   */
  readonly loadBalancer?: boolean;
  /**
   * Runs the regions in containers of this image, not as processes. Needs Docker and the package
   * `testcontainers`. Default: `ATOLL_REGION_IMAGE` of the environment. `cutClients`, `slow` and `failOver`
   * do not work in containers.
   */
  readonly image?: string | undefined;
  /**
   * The images of the servers, if `image` is set. Default: `ATOLL_POSTGRES_IMAGE` and `ATOLL_KAFKA_IMAGE` of
   * the environment, or `postgres:18` and `apache/kafka:4.4.0`.
   */
  readonly serverImages?: { readonly postgres?: string; readonly kafka?: string };
  /**
   * Called with each step of the start. The first start with servers on a machine downloads Kafka, which can
   * take minutes.
   */
  readonly onProgress?: (line: string) => void;
}

/** Running regions, for a test. `S` is the type of the schema. */
export interface TestAtoll<S = unknown, Region extends string = DefaultRegion>
  extends Regions<Region>, ConnectedAtoll<S, Region>, AsyncDisposable {
  /**
   * The options of `connectAtoll` or `AtollModule` for a service that reaches only this region. `cut` then
   * partitions the service together with its region. With `regions`, it would fail over to the other side of
   * the partition.
   *
   * @throws Error if there is no such region
   */
  only(region: Region): AtollOptions;
  /**
   * `host:port` of the Kafka brokers of each region, for consumers of its public topics. Partitions do not
   * affect them. Needs servers.
   */
  readonly brokers: Readonly<Record<Region, string[]>>;
  /** The URL of each region's Postgres, for its SQL views. Needs servers. */
  readonly postgresUrls: Readonly<Record<Region, string>>;
  /**
   * The records of a type with `publish`, as a consumer reads them from the public topic of a region. It
   * first waits until the region has published all changes that it has applied. The records of one entity are
   * in order. After a fault, a record can be there twice.
   *
   * @throws RequestRejected if the type has no `publish`
   */
  published<Type extends keyof EntitiesOf<S> & string>(
    region: Region,
    type: Type,
  ): Promise<PublishedEvent<EntitiesOf<S>[Type]>[]>;
  /**
   * Removes all data and published records, ends all faults, and replaces the sessions of `in`. Addresses and
   * access tokens stay. The regions then reject earlier session tokens and feed positions. With servers, it
   * takes as long as a start. Restart a service that uses `@OnChange` afterwards.
   */
  reset(): Promise<void>;
  /**
   * Makes all stored writes this much older, such as `'90d'` or `'2h'`, and deletes the entities that have
   * then expired, in all regions. Calls add up, each in whole hours. It moves no clock, so to test a
   * deadline, set a near one. Needs regions in memory, which must all run and be connected. It does not wait
   * for compaction or a purge.
   */
  age(duration: `${number}${'h' | 'd'}`): Promise<void>;
  /**
   * Checks that a request is safe to repeat. It runs the request twice without a fault. Then, for each write,
   * it stores that write without a response, fails all later ones, and retries the request. If there were
   * later writes, one more run lets them succeed. The retry must end with the same entities, named events and
   * result. What differs between the runs without a fault is ignored, and so is `replayed`.
   *
   * Each run begins with `reset()`. Each failed attempt takes the `timeoutMillis` of your client, so set it
   * to about 200. Needs regions in memory. It does not test concurrent attempts, or a retry in another
   * region.
   *
   * @returns a description of each write that it has checked
   * @throws RetryCheckFailed with the write and the difference; also if the request stores nothing, or does
   *   not use the key
   */
  checkRetries(check: RetryCheck): Promise<readonly string[]>;
}

/**
 * Starts regions on free ports: in memory, or each with its own Postgres and Kafka. Resolves when they are in
 * contact with each other. They end with this process, however it ends.
 *
 * The regions use the real time. If a fake `Date` is an hour ahead or a day behind, give each request an
 * idempotency key without a time, such as a random UUID, or its writes fail. Do not fake the timers, which
 * the client needs.
 *
 * @throws StartFailed with what to install or to change
 *
 * @example
 * ```ts
 * import { startAtoll } from '@atoll/testing';
 * import type schema from './atoll.config.js';
 *
 * await using atoll = await startAtoll<typeof schema>();
 * await atoll.cut('eu');
 * await atoll.in.eu.cart.update('42', { coupon: 'SPRING' });
 * await atoll.heal();
 * await atoll.converged();
 * const { value } = await atoll.in.us.cart.read('42'); // has the coupon
 * ```
 */
export async function startAtoll<S = unknown, Region extends string = DefaultRegion>({
  config,
  servers = wantsServers(),
  regions = defaultRegions as readonly Region[],
  tokens = [],
  latency = 'none',
  standbys = 'none',
  processes = 1,
  loadBalancer = false,
  image = process.env['ATOLL_REGION_IMAGE'],
  serverImages,
  onProgress = () => undefined,
}: StartOptions<Region> = {}): Promise<TestAtoll<S, Region>> {
  const { token, entries } = accessOf(tokens, image !== undefined);
  const settings = { config: pathOf(config), tokens: entries, regions, onProgress };
  const started =
    image === undefined
      ? await startLocalRegions({ ...settings, servers, latency, standbys, processes, loadBalancer })
      : await startRegionContainers({
          ...settings,
          images: {
            region: image,
            postgres: process.env['ATOLL_POSTGRES_IMAGE'] ?? 'postgres:18',
            kafka: process.env['ATOLL_KAFKA_IMAGE'] ?? 'apache/kafka:4.4.0',
            ...serverImages,
          },
        });
  return connectStarted(started, token);
}

export const wantsServers = (): boolean =>
  !['', '0', 'false'].includes(process.env['ATOLL_TEST_SERVERS'] ?? '');

export const pathOf = (config: StartOptions['config']): string | undefined =>
  config instanceof URL ? fileURLToPath(config) : config && resolve(config);

/** The token of the test, and the value of `ATOLL_TOKENS`. */
export function accessOf(
  tokens: readonly TokenEntry[],
  isRequired = false,
): { token?: string; entries: string } {
  if (tokens.length === 0 && !isRequired) return { entries: '' };
  const token = randomBytes(24).toString('hex');
  return { token, entries: JSON.stringify([...tokens, { name: 'tests', token, role: 'admin' }]) };
}

/**
 * Connects to started regions, and waits until they are in contact with each other.
 *
 * @throws StartFailed after it has stopped them
 */
export async function connectStarted<S, Region extends string>(
  started: StartedRegions,
  token: string | undefined,
): Promise<TestAtoll<S, Region>> {
  const { urls, adminUrls, clientUrls, brokers, postgresUrls, controls } = started;
  const { atoll, regionClients, clientOf, renewSessions, close } = connectRegions<S, Region>({
    regions: urls as Readonly<Record<Region, string>>,
    adminRegions: adminUrls as Readonly<Record<Region, string>>,
    token,
  });
  const stop = async (): Promise<void> => {
    close();
    await controls.stop();
  };
  const requireHealth = async (): Promise<void> => {
    const problems = await awaitHealth(regionClients, healthyMillisMax).catch((error: unknown) => [
      String(error),
    ]);
    if (problems.length === 0) return;
    await stop();
    throw new StartFailed(problems.join('; '));
  };
  const reset = async (): Promise<void> => {
    await started.reset();
    renewSessions();
    await requireHealth();
  };
  await requireHealth();
  return {
    ...controls,
    ...atoll,
    async cut(region, from) {
      await controls.cut(region, from);
      await awaitSilence(regionClients, region, from);
    },
    async heal(region) {
      await controls.heal(region);
      await awaitHeartbeats(regionClients, region);
    },
    only(region) {
      const { region: nearest } = clientOf(region);
      const regions = Object.entries(clientUrls).filter(([name]) => name === nearest);
      return { nearest, regions: Object.fromEntries(regions), token };
    },
    async published(region, type) {
      await awaitOutbox(clientOf(region), type);
      return (await started.readTopic(region, type)) as never;
    },
    reset,
    async age(duration) {
      const hours = hoursOf(duration) ?? NaN;
      if (!Number.isInteger(hours) || hours > 24 * historyDaysMax)
        throw new TypeError(
          `age: expected whole hours or days, such as '2h' or '90d', got ${String(duration)}`,
        );
      if (!started.age)
        throw new Error('age needs regions in memory: start them with `servers: false`, and without `image`');
      await started.age(hours);
      await atoll.converged();
    },
    async checkRetries(check) {
      const [region] = regionClients;
      const { writes } = started;
      if (!writes || !region)
        throw new RetryCheckFailed(
          'checkRetries needs regions in memory: start them with `servers: false`, and without `image`',
        );
      return checkRetries({ writes, region, reset, converged: () => atoll.converged() }, check);
    },
    stop,
    [Symbol.asyncDispose]: stop,
    regions: clientUrls as Readonly<Record<Region, string>>,
    brokers: brokers as Readonly<Record<Region, string[]>>,
    postgresUrls: postgresUrls as Readonly<Record<Region, string>>,
  };
}

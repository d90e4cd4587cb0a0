import { randomBytes } from 'node:crypto';
import { resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { Permission, Role } from '@atoll/api/operations/definition.js';
import { awaitHealth, awaitHeartbeats } from './await-health.js';
import { connectRegions, type ConnectedAtoll } from './connected-atoll.js';
import type { Standbys } from '@atoll/devstack/stack-options.js';
import { startLocalRegions } from './local-regions.js';
import { startRegionContainers } from './region-containers.js';
import { StartFailed, type Regions } from './regions.js';

type DefaultRegion = 'us' | 'eu' | 'ap';

const healthyMillisMax = 120_000;

/** An entry of the setting `tokens` (`docs/operating/access.md`). */
export interface TokenEntry {
  readonly name: string;
  /** At least 22 characters. */
  readonly token: string;
  readonly role: Role;
  readonly types?: Readonly<Record<string, Permission>>;
}

export interface StartOptions<Region extends string = DefaultRegion> {
  /** The module whose default export is `defineAtoll(…)`: `new URL('../atoll.config.ts', import.meta.url)`, or a path. */
  readonly config: URL | string;
  /** Default: us, eu and ap. */
  readonly regions?: readonly Region[];
  /** The access tokens of your services. The regions then require a token, and `token` of the result has the role `admin`. */
  readonly tokens?: readonly TokenEntry[];
  /** Delay between regions that run as processes: `none` (the default), `global`, or the path of a JSON file. */
  readonly latency?: string;
  /**
   * Gives the Postgres of each region a standby, for `failOver`. An asynchronous one can be missing the last writes. Only for regions
   * that run as processes.
   */
  readonly standbys?: Standbys;
  /** Service processes per region. Default 1. Only for regions that run as processes. */
  readonly processes?: number;
  /**
   * Puts a load balancer before the processes of each region, with the two addresses of the Helm chart. Without it, all requests go to
   * the first process. Only for regions that run as processes.
   */
  readonly loadBalancer?: boolean;
  /**
   * Runs the regions in containers of this image, not as processes. Needs Docker and the package `testcontainers`. Default:
   * `ATOLL_REGION_IMAGE` of the environment.
   */
  readonly image?: string | undefined;
  /**
   * With `image`: the images of the servers. Default: `ATOLL_POSTGRES_IMAGE` and `ATOLL_KAFKA_IMAGE` of the environment, or
   * `postgres:18` and `apache/kafka:4.4.0`.
   */
  readonly serverImages?: { readonly postgres?: string; readonly kafka?: string };
  /** Called with each step of the start. The first start on a machine downloads Kafka, which can take minutes. */
  readonly onProgress?: (line: string) => void;
}

/** Running regions, for a test. `S` is the type of the schema. */
export interface TestAtoll<S = unknown, Region extends string = DefaultRegion>
  extends Regions<Region>, ConnectedAtoll<S, Region>, AsyncDisposable {
  /** `host:port` of the Kafka brokers of each region, for consumers of its public topics. Partitions do not affect them. */
  readonly brokers: Readonly<Record<Region, string[]>>;
}

/**
 * Starts regions, each with its own Postgres and Kafka, on free ports. Resolves when they are in contact with each other.
 * They end with this process, however it ends.
 *
 * @throws StartFailed with what to install or to change
 */
export async function startAtoll<S = unknown, Region extends string = DefaultRegion>({
  config,
  regions = ['us', 'eu', 'ap'] as string[] as Region[],
  tokens = [],
  latency = 'none',
  standbys = 'none',
  processes = 1,
  loadBalancer = false,
  image = process.env['ATOLL_REGION_IMAGE'],
  serverImages,
  onProgress = () => undefined,
}: StartOptions<Region>): Promise<TestAtoll<S, Region>> {
  const needsToken = tokens.length > 0 || image !== undefined;
  const token = needsToken ? randomBytes(24).toString('hex') : undefined;
  const settings = {
    config: config instanceof URL ? fileURLToPath(config) : resolve(config),
    regions,
    tokens: needsToken ? JSON.stringify([...tokens, { name: 'tests', token, role: 'admin' }]) : '',
    onProgress,
  };
  const { urls, adminUrls, clientUrls, brokers, controls } =
    image === undefined
      ? await startLocalRegions({ ...settings, latency, standbys, processes, loadBalancer })
      : await startRegionContainers({
          ...settings,
          images: {
            region: image,
            postgres: process.env['ATOLL_POSTGRES_IMAGE'] ?? 'postgres:18',
            kafka: process.env['ATOLL_KAFKA_IMAGE'] ?? 'apache/kafka:4.4.0',
            ...serverImages,
          },
        });
  const { atoll, regionClients, close } = connectRegions<S, Region>({
    regions: urls as Readonly<Record<Region, string>>,
    adminRegions: adminUrls as Readonly<Record<Region, string>>,
    token,
  });
  const stop = async (): Promise<void> => {
    close();
    await controls.stop();
  };
  const problems = await awaitHealth(regionClients, healthyMillisMax).catch((error: unknown) => [
    String(error),
  ]);
  if (problems.length > 0) {
    await stop();
    throw new StartFailed(problems.join('; '));
  }
  return {
    ...controls,
    ...atoll,
    async heal(region) {
      await controls.heal(region);
      await awaitHeartbeats(regionClients, region);
    },
    stop,
    [Symbol.asyncDispose]: stop,
    regions: clientUrls as Readonly<Record<Region, string>>,
    brokers: brokers as Readonly<Record<Region, string[]>>,
  };
}

import { text as readAll } from 'node:stream/consumers';
import type { Command } from 'commander';
import type { RunningStack } from '@atoll/devstack/dev-stack.js';
import { createRegionClient, type RegionClient, type RegionClientOptions } from '@atoll/client/admin';
import { usage } from '../terminal/exit.js';
import { readCount } from './invocation.js';
import { findRunningStack, portBaseDefault } from './running-stack.js';

/** Options that select the regions a command sends requests to. */
export interface EndpointFlags {
  readonly portBase?: number;
  /** Path of the operator.yaml of `atoll init`. */
  readonly settings?: string;
  /** `region=url` each. Without it: the regions of the running development stack. */
  readonly endpoint?: readonly string[];
  readonly deployment?: string;
  readonly token?: string;
  readonly region?: string;
}

export function addEndpointOptions(command: Command, { withRegion = true } = {}): Command {
  command
    .option(
      '--port-base <port>',
      `first port of the development stack on this machine (default: ${portBaseDefault})`,
      readCount,
    )
    .option('--settings <file>', 'the operator.yaml of deployed regions (or ATOLL_OPERATOR_SETTINGS)')
    .option(
      '--endpoint <region=url...>',
      'deployed regions, instead of a development stack (or ATOLL_ENDPOINTS)',
    )
    .option(
      '--deployment <name>',
      'the deployment of the regions; any other deployment rejects the command (or ATOLL_DEPLOYMENT)',
    )
    .option('--token <token>', 'bearer token, or - to read it from standard input (or ATOLL_TOKEN)');
  if (withRegion) command.option('--region <name>', 'the region that gets the request; default: the first');
  return command;
}

/**
 * The deployed regions. The first of these names them: `--endpoint`, `--settings`, ATOLL_ENDPOINTS
 * (`us=http://…;eu=http://…`), ATOLL_OPERATOR_SETTINGS. With `--port-base`, no variable does. So a variable
 * that was exported for another deployment never redirects an option.
 */
function deployedOf(flags: EndpointFlags): {
  readonly named: readonly string[] | undefined;
  readonly path: string | undefined;
  readonly deployment: string | undefined;
} {
  const environment = flags.portBase === undefined && flags.settings === undefined ? process.env : {};
  const ofVariable = (environment['ATOLL_ENDPOINTS'] ?? '').split(';').filter((part) => part !== '');
  const named = flags.endpoint ?? (ofVariable.length > 0 ? ofVariable : undefined);
  // The token of an exported file is only for the regions of that file.
  const path = flags.settings ?? (named === undefined ? environment['ATOLL_OPERATOR_SETTINGS'] : undefined);
  return { named, path, deployment: flags.deployment ?? (environment['ATOLL_DEPLOYMENT'] || undefined) };
}

/**
 * The stack for a command that has no effect on deployed regions.
 *
 * @throws CommandFailed if such regions are named
 */
export function requireStack(flags: EndpointFlags): Promise<RunningStack> {
  if (!Object.values(deployedOf(flags)).some(Boolean)) return findRunningStack(flags.portBase);
  throw usage(
    'this command works only on the development stack, but an option or a variable names deployed regions. For the stack, give only --port-base',
  );
}

/** The deployed regions, else those of the running stack, with the token. */
export async function readEndpoints(
  flags: EndpointFlags,
): Promise<readonly Pick<RegionClientOptions, 'region' | 'deployment' | 'url' | 'otherUrls' | 'token'>[]> {
  const { named, path, deployment: name } = deployedOf(flags);
  const file = path ? (await import('../init/operator-settings.js')).useOperatorSettings(path) : undefined;
  const exported = process.env['ATOLL_TOKEN'];
  // An exported token may belong to another deployment than the file of `--settings`.
  const token =
    (flags.token === '-' ? await readTokenOfInput() : flags.token) ??
    (flags.settings === undefined ? exported || file?.tokenSource() : (file?.tokenSource() ?? exported));
  const deployment = { name: name ?? file?.deployment };
  const given = named ?? file?.listEndpoints() ?? [];
  const endpoints = given.length > 0 ? given.map(readEndpoint) : await endpointsOfStack(flags.portBase);
  return Promise.all(
    [...new Set(endpoints.map(([region]) => region))].map(async (region) => {
      const urls = endpoints.flatMap(([name, url]) => (name === region ? [url] : []));
      const url = await chooseUrl({ region, deployment }, urls);
      return {
        region,
        deployment,
        url,
        ...(urls.length > 1 && { otherUrls: urls.filter((other) => other !== url) }),
        ...(token ? { token } : {}),
      };
    }),
  );
}

/** A command can connect several times, and the input can be read once. */
let standardInput: Promise<string> | undefined;

async function readTokenOfInput(): Promise<string> {
  const token = (await (standardInput ??= readAll(process.stdin))).trim();
  if (/^\S+$/.test(token)) return token;
  throw usage(
    '--token -: standard input must contain only the token; `kubectl exec` and `docker exec` need -i',
  );
}

const probeMillisMax = 3_000;

/**
 * The first URL at which a process responds, ready or not; else the last one.
 *
 * @throws RequestRejected `wrong_region`
 */
async function chooseUrl(
  expected: Pick<RegionClientOptions, 'region' | 'deployment'>,
  [url = '', ...others]: readonly string[],
): Promise<string> {
  if (others.length === 0) return url;
  const client = createRegionClient({ ...expected, url });
  const isReady = await client.isReady(probeMillisMax).finally(() => client.close());
  return isReady === undefined ? chooseUrl(expected, others) : url;
}

/** A client for each of `readEndpoints`. */
export async function connectRegions(flags: EndpointFlags): Promise<readonly RegionClient[]> {
  return (await readEndpoints(flags)).map((endpoint) =>
    createRegionClient({ ...endpoint, retriesAtOnce: true }),
  );
}

/** A client for the region of `--region`, else for the first region. */
export async function connectRegion(flags: EndpointFlags): Promise<RegionClient> {
  return chooseRegion(await connectRegions(flags), flags.region);
}

/** The region with this name; the first if no name is given. */
export function chooseRegion(regions: readonly RegionClient[], name: string | undefined): RegionClient {
  const found = name === undefined ? regions[0] : regions.find(({ region }) => region === name);
  if (found !== undefined) return found;
  const known = regions.map(({ region }) => region).join(', ');
  throw usage(`there is no region ${name}; the regions are ${known}`);
}

async function endpointsOfStack(portBase?: number): Promise<readonly (readonly [string, string])[]> {
  const { regions } = await findRunningStack(portBase);
  return regions.map(({ region, ports }) => [region, `http://127.0.0.1:${ports.http}`]);
}

function readEndpoint(text: string): readonly [string, string] {
  const cut = text.indexOf('=');
  const [region, url] = [text.slice(0, Math.max(cut, 0)).trim(), text.slice(cut + 1).trim()];
  const { protocol, username, password, search, hash } = URL.parse(url) ?? {};
  if (region === '' || (protocol !== 'http:' && protocol !== 'https:')) {
    throw usage(
      `an endpoint must be region=url, for example us=http://127.0.0.1:7410, not ${JSON.stringify(text)}`,
    );
  }
  if ([username, password, search, hash].some(Boolean)) {
    throw usage(`the endpoint of ${region} must not have a user, a query or a fragment`);
  }
  return [region, url];
}

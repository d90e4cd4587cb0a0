import { Option, type Command } from 'commander';
import { createRegionClient, type RegionClient, type RegionClientOptions } from '@atoll/client/admin';
import { usage } from '../terminal/exit.js';
import { readCount } from './invocation.js';
import { findRunningStack, portBaseDefault } from './running-stack.js';

/** Options that select the regions a command sends requests to. */
export interface EndpointFlags {
  readonly portBase: number;
  /** Path of the operator.yaml of `atoll init`. */
  readonly settings?: string;
  /** `region=url` each. Without it: the regions of the running development stack. */
  readonly endpoint?: readonly string[];
  readonly token?: string;
  readonly region?: string;
}

export function addEndpointOptions(command: Command, { withRegion = true } = {}): Command {
  command
    .addOption(
      new Option('--port-base <port>', 'first port of the development stack on this machine')
        .default(portBaseDefault)
        .argParser(readCount),
    )
    .option('--settings <file>', 'the operator.yaml of deployed regions (or ATOLL_OPERATOR_SETTINGS)')
    .option(
      '--endpoint <region=url...>',
      'deployed regions, instead of a development stack (or ATOLL_ENDPOINTS)',
    )
    .option('--token <token>', 'bearer token (or ATOLL_TOKEN)');
  if (withRegion) command.option('--region <name>', 'the region that gets the request; default: the first');
  return command;
}

/**
 * The regions with the token. The first of these names them: `--endpoint`, `--settings`, ATOLL_ENDPOINTS (`us=http://…;eu=http://…`),
 * ATOLL_OPERATOR_SETTINGS, the running stack. So a variable that was exported for another system never redirects an option.
 */
export async function readEndpoints(
  flags: EndpointFlags,
): Promise<readonly Pick<RegionClientOptions, 'region' | 'url' | 'token'>[]> {
  const ofVariable = (process.env['ATOLL_ENDPOINTS'] ?? '').split(';').filter((part) => part !== '');
  const named =
    flags.endpoint ?? (flags.settings === undefined && ofVariable.length > 0 ? ofVariable : undefined);
  // The token of an exported file is only for the regions of that file.
  const path = flags.settings ?? (named === undefined ? process.env['ATOLL_OPERATOR_SETTINGS'] : undefined);
  const file = path ? (await import('../init/operator-settings.js')).useOperatorSettings(path) : undefined;
  const token = flags.token ?? (process.env['ATOLL_TOKEN'] || file?.readToken());
  const given = named ?? file?.listEndpoints() ?? [];
  const endpoints = given.length > 0 ? given.map(readEndpoint) : await endpointsOfStack(flags.portBase);
  return endpoints.map(([region, url]) => ({ region, url, ...(token ? { token } : {}) }));
}

/** A client for each of `readEndpoints`. */
export async function connectRegions(flags: EndpointFlags): Promise<readonly RegionClient[]> {
  return (await readEndpoints(flags)).map((endpoint) => createRegionClient(endpoint));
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

async function endpointsOfStack(portBase: number): Promise<readonly (readonly [string, string])[]> {
  const { regions } = await findRunningStack(portBase);
  return regions.map(({ region, ports }) => [region, `http://127.0.0.1:${ports.http}`]);
}

function readEndpoint(text: string): readonly [string, string] {
  const cut = text.indexOf('=');
  const [region, url] = [text.slice(0, Math.max(cut, 0)).trim(), text.slice(cut + 1).trim()];
  const { protocol, username, password, search, hash } = URL.parse(url) ?? {};
  if (region === '' || (protocol !== 'http:' && protocol !== 'https:')) {
    throw usage(
      `an endpoint is region=url, for example us=http://127.0.0.1:7410, not ${JSON.stringify(text)}`,
    );
  }
  if ([username, password, search, hash].some(Boolean)) {
    throw usage(`the endpoint of ${region} must not have a user, a query or a fragment`);
  }
  return [region, url];
}

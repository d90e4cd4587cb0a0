import { isIP } from 'node:net';
import { usage } from '../terminal/exit.js';
import { grpcPort, httpPort } from './templates.js';

export interface InitFlags {
  readonly dir: string;
  readonly regions?: readonly string[];
  readonly add?: readonly string[];
  readonly deployment?: string;
  readonly kafka?: readonly string[];
  readonly adminHost?: readonly string[];
  readonly clientHost?: readonly string[];
  readonly renew?: boolean;
}

type PerRegion<Value = string> = ReadonlyMap<string, readonly Value[]>;

/** A load balancer or a process, with its two ports. */
interface AdminAddress {
  readonly host: string;
  readonly http: number;
  readonly grpc: number;
}

/** The options of `atoll init`, each valid by itself. */
export interface InitRequest {
  readonly dir: string;
  /** The regions of `--regions` or `--add`. Only these get new keys. */
  readonly named: readonly string[];
  readonly adds: boolean;
  readonly deployment: string | undefined;
  readonly brokers: PerRegion;
  /** Hosts are DNS names and IP addresses, without brackets. */
  readonly adminAddresses: PerRegion<AdminAddress>;
  readonly clientHosts: PerRegion;
  readonly renews: boolean;
}

/** @throws CommandFailed */
export function readInitRequest(flags: InitFlags): InitRequest {
  const named = flags.regions ?? flags.add ?? [];
  for (const region of named) checkName('region', region);
  if (named.includes('secrets')) throw usage('a region cannot have the name of the folder "secrets"');
  const twice = named.find((region, index) => named.indexOf(region) < index);
  if (twice !== undefined) throw usage(`the region ${twice} is named twice`);
  if (flags.deployment !== undefined) checkName('deployment', flags.deployment);
  return {
    dir: flags.dir,
    named,
    adds: flags.add !== undefined,
    deployment: flags.deployment,
    brokers: readPerRegion('--kafka', flags.kafka, 'us=kafka-1:9092', (text) =>
      isAddress(text) ? text : undefined,
    ),
    adminAddresses: readPerRegion(
      '--admin-host',
      flags.adminHost,
      `us=HOST, or us=HOST:${httpPort}:${grpcPort} with the ports of HTTP and gRPC`,
      readAdminAddress,
    ),
    clientHosts: readPerRegion(
      '--client-host',
      flags.clientHost,
      'us=atoll.us.example.org, without a port',
      (text) => (isHost(text) ? text : undefined),
    ),
    renews: flags.renew === true,
  };
}

/** A name becomes a folder, a part of topics, and a label of a DNS name. */
export function checkName(kind: 'region' | 'deployment', name: string): void {
  if (/^[a-z0-9]([a-z0-9-]{0,30}[a-z0-9])?$/.test(name)) return;
  throw usage(
    `the name of a ${kind} must have 1 to 32 characters from a-z, 0-9 and -, with a letter or digit at both ends, not ${JSON.stringify(name)}`,
  );
}

/** @param read returns `undefined` for an invalid value */
function readPerRegion<Value>(
  option: string,
  texts: readonly string[] | undefined,
  example: string,
  read: (text: string) => Value | undefined,
): PerRegion<Value> {
  const values = new Map<string, readonly Value[]>();
  for (const text of texts ?? []) {
    const [, region, list = ''] = /^([^=]+)=(.*)$/.exec(text) ?? [];
    const parts = list.split(',').map((part) => read(part.trim().toLowerCase()));
    if (region === undefined || !parts.every((part) => part !== undefined))
      throw usage(`${option} takes values such as ${example}, not ${JSON.stringify(text)}`);
    values.set(region, [...(values.get(region) ?? []), ...parts]);
  }
  return values;
}

function readAdminAddress(text: string): AdminAddress | undefined {
  if (isHost(text)) return { host: text, http: httpPort, grpc: grpcPort };
  const [, host = '', http, grpc] = /^(.+):(\d+):(\d+)$/.exec(text) ?? [];
  if (![http, grpc].every((port) => isAddress(`${host}:${port}`))) return undefined;
  return { host: host.replace(/^\[|\]$/g, ''), http: Number(http), grpc: Number(grpc) };
}

function isHost(text: string): boolean {
  return isIP(text) !== 0 || /^\w[\w-]*(\.\w[\w-]*)*$/.test(text);
}

function isAddress(text: string): boolean {
  const [, host = '', port] = /^(\[.+\]|[^:]+):(\d+)$/.exec(text) ?? [];
  return isHost(host.replace(/^\[|\]$/g, '')) && Number(port) > 0 && Number(port) < 65_536;
}

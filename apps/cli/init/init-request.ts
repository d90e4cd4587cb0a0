import { isIP } from 'node:net';
import { usage } from '../terminal/exit.js';

export interface InitFlags {
  readonly dir: string;
  readonly regions?: readonly string[];
  readonly add?: readonly string[];
  readonly system?: string;
  readonly kafka?: readonly string[];
  readonly adminHost?: readonly string[];
  readonly clientHost?: readonly string[];
  readonly renew?: boolean;
}

type PerRegion = ReadonlyMap<string, readonly string[]>;

/** The options of `atoll init`, each valid by itself. */
export interface InitRequest {
  readonly dir: string;
  /** The regions of `--regions` or `--add`. Only these get new keys. */
  readonly named: readonly string[];
  readonly adds: boolean;
  readonly system: string | undefined;
  readonly brokers: PerRegion;
  /** DNS names and IP addresses, without brackets. */
  readonly adminHosts: PerRegion;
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
  if (flags.system !== undefined) checkName('system', flags.system);
  const host = { isValid: isHost, example: 'us=atoll.us.example.org, without a port' };
  return {
    dir: flags.dir,
    named,
    adds: flags.add !== undefined,
    system: flags.system,
    brokers: readPerRegion('--kafka', flags.kafka, { isValid: isAddress, example: 'us=kafka-1:9092' }),
    adminHosts: readPerRegion('--admin-host', flags.adminHost, host),
    clientHosts: readPerRegion('--client-host', flags.clientHost, host),
    renews: flags.renew === true,
  };
}

/** A name becomes a folder, a part of topics, and a label of a DNS name. */
export function checkName(kind: 'region' | 'system', name: string): void {
  if (/^[a-z0-9]([a-z0-9-]{0,30}[a-z0-9])?$/.test(name)) return;
  throw usage(
    `the name of a ${kind} must be 1 to 32 of a-z, 0-9 and -, with a letter or digit at both ends, not ${JSON.stringify(name)}`,
  );
}

function readPerRegion(
  option: string,
  texts: readonly string[] = [],
  { isValid, example }: { readonly isValid: (value: string) => boolean; readonly example: string },
): PerRegion {
  const values = new Map<string, readonly string[]>();
  for (const text of texts) {
    const [, region, list = ''] = /^([^=]+)=(.*)$/.exec(text) ?? [];
    const parts = list.split(',').map((part) => part.trim().toLowerCase());
    if (region === undefined || !parts.every(isValid))
      throw usage(`${option} takes values such as ${example}, not ${JSON.stringify(text)}`);
    values.set(region, [...(values.get(region) ?? []), ...parts]);
  }
  return values;
}

function isHost(text: string): boolean {
  return isIP(text) !== 0 || /^\w[\w-]*(\.\w[\w-]*)*$/.test(text);
}

function isAddress(text: string): boolean {
  const [, host = '', port] = /^(\[.+\]|[^:]+):(\d+)$/.exec(text) ?? [];
  return isHost(host.replace(/^\[|\]$/g, '')) && Number(port) > 0 && Number(port) < 65_536;
}

import type { z } from 'zod';
import { isLoopback } from '@atoll/adapters/system/is-loopback.js';
import { isKeyPair } from '@atoll/adapters/system/record-auth.js';
import { isUrl, parseKeySet, whyNeverMatched, type Issuer, type Issuers } from './access-settings.js';
import { checkPostgresFiles, readSecurity, readText, securityConflicts } from './cluster-security.js';
import {
  definitions,
  findSettings,
  nonEmpty,
  resolvePaths,
  type Definition,
  type Environment,
  type FoundSetting,
  type FoundSettings,
} from './find-settings.js';
import { readCertificates } from './read-certificates.js';
import { requireEncryption } from './require-encryption.js';
import {
  exampleOf,
  settingDefinitions,
  SettingsError,
  type Endpoint,
  type ParsedSettings,
  type SettingName,
  type Settings,
} from './settings.js';

/**
 * Reads and validates the settings of a region process. Environment variables override the settings file.
 *
 * @param file path of the settings file
 * @throws SettingsError
 */
export async function readSettings(
  environment: Environment,
  file = nonEmpty(environment.ATOLL_SETTINGS),
): Promise<Settings> {
  const found = await findSettings(environment, file);
  try {
    return await complete(resolvePaths(validate(found), found));
  } catch (error) {
    if (file === undefined || !(error instanceof SettingsError)) throw error;
    throw new SettingsError(withNamesOfFile(error.message, environment));
  }
}

/**
 * Replaces the names of environment variables by those of the settings file, except where the variable is in
 * use.
 */
export function withNamesOfFile(message: string, environment: Environment): string {
  return message.replace(/\b(ATOLL_[A-Z_]+)(?:=('[^']*'|\S+))?/g, (all, variable: string, value?: string) => {
    const [name] = definitions.find(([, { env }]) => env === variable) ?? [];
    // Each process has its own `advertise`, and all have the same file.
    if (name === undefined || name === 'advertise' || name === 'advertiseHttp') return all;
    if (nonEmpty(environment[variable]) ?? nonEmpty(environment[`${variable}_FILE`])) return all;
    return value === undefined ? `\`${name}\`` : `\`${name}: ${value.replace(/^'|'$/g, '')}\``;
  });
}

/** Checks the settings against each other, and reads the files that they name. */
async function complete(parsed: ParsedSettings): Promise<Settings> {
  if (parsed.advertise === undefined && isWildcard(parsed.grpc.host)) {
    throw new SettingsError(
      `ATOLL_ADVERTISE is missing: ATOLL_GRPC listens on all addresses, so set the one that other processes can reach; for example ${exampleOf(settingDefinitions.advertise)}`,
    );
  }
  const { tls, kafkaTls, kafkaSasl, ...plain } = parsed;
  const security = { kafkaTls, kafkaSasl };
  const regions = [...plain.kafka.keys()];
  const advertise = parsed.advertise ?? formatEndpoint(parsed.grpc);
  const settings = { ...plain, advertise, advertiseHttp: advertisedHttp(parsed, advertise) };
  const conflicts = [...conflictsBetween(settings), ...securityConflicts(security, regions)];
  if (conflicts.length > 0) throw new SettingsError(conflicts.join('\n'));
  await checkPostgresFiles(settings.postgresUrl);
  const completed = {
    ...settings,
    ...(tls === undefined ? {} : { certificates: await readCertificates(tls, settings.region) }),
    kafkaSecurity: await readSecurity(security, regions),
    issuers: await readIssuers(parsed.issuers),
  };
  await requireEncryption(completed);
  return completed;
}

async function readIssuers(issuers: ParsedSettings['issuers']): Promise<Issuers> {
  const { env } = settingDefinitions.issuers;
  const read = new Map<string, Issuer>();
  for (const [name, issuer] of issuers) {
    const keys = isUrl(issuer.keys) ? issuer.keys : parseKeySet(await readText(issuer.keys, env));
    if (keys === undefined)
      throw new SettingsError(`${env}: ${issuer.keys} is not a JSON Web Key Set of public keys`);
    read.set(name, { ...issuer, keys });
  }
  return read;
}

function advertisedHttp({ advertiseHttp, http }: ParsedSettings, advertise: string): string | undefined {
  if (advertiseHttp !== undefined) return advertiseHttp === 'none' ? undefined : advertiseHttp;
  if (http.port === 0) return undefined;
  return isWildcard(http.host) ? advertise.replace(/\d+$/, String(http.port)) : formatEndpoint(http);
}

export function formatEndpoint({ host, port }: Endpoint): string {
  return host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`;
}

function validate(found: FoundSettings): ParsedSettings {
  const problems: string[] = [];
  const parsed: Partial<Record<SettingName, unknown>> = {};
  for (const [name, key] of definitions) {
    const raw = found[name];
    const result = key.schema.safeParse(raw?.value);
    if (result.success) parsed[name] = result.data;
    else problems.push(describeProblem(key, raw, result.error, JSON.stringify(found.kafka?.value ?? '')));
  }
  if (problems.length > 0) throw new SettingsError(problems.join('\n'));
  return parsed as ParsedSettings;
}

/**
 * Shows the invalid value, unless it is a secret.
 *
 * @param regions text that contains the names of the regions
 */
function describeProblem(
  key: Definition,
  raw: FoundSetting | undefined,
  error: z.ZodError,
  regions: string,
): string {
  const why = 'ifMissing' in key ? `: ${key.ifMissing}` : '';
  if (raw === undefined) return `${key.env} is missing${why}; for example ${exampleOf(key)}`;
  const empty = emptyPlaces(raw.value);
  if (empty.length > 0 && !('secret' in key))
    return `${raw.from}: fill in ${empty.join(', ')}; for example ${exampleOf(key)}`;
  const issues = 'secret' in key ? error.issues.map((issue) => withoutSecrets(issue, regions)) : error.issues;
  const reasons = new Set(issues.flatMap((issue) => messagesOf(issue, [])));
  const shown = 'secret' in key ? '' : `, not ${JSON.stringify(raw.value)}`;
  return `${raw.from}: ${[...reasons].join('; ')}${shown}; for example ${exampleOf(key)}`;
}

/** The parts of a setting that have no value yet, as in a file that `atoll init` wrote without addresses. */
function emptyPlaces(value: unknown): readonly string[] {
  if (value === '') return ['its value'];
  const entries = typeof value === 'object' && value !== null ? Object.entries(value) : [];
  return entries.filter(([, inner]) => inner === '').map(([name]) => `the value of ${name}`);
}

/** Fields of entries in secret settings. */
const secretFields =
  /^(token|role|name|types|issuer|claims|user|mechanism|username|password|passwordFile|tokenFile|\*)$/;

/** A secret in the wrong place can become a field or the name of a region, which messages would repeat. */
function withoutSecrets(issue: z.core.$ZodIssue, regions: string): z.core.$ZodIssue {
  const path = issue.path.map((part) =>
    typeof part === 'number' || secretFields.test(String(part)) || regions.includes(String(part))
      ? part
      : '(hidden)',
  );
  if (issue.code === 'unrecognized_keys') return { ...issue, path, message: 'has an unknown field' };
  if (issue.code !== 'invalid_union') return { ...issue, path };
  const errors = issue.errors.map((branch) => branch.map((inner) => withoutSecrets(inner, regions)));
  return { ...issue, path, errors } as z.core.$ZodIssue;
}

function messagesOf(issue: z.core.$ZodIssue, above: readonly PropertyKey[]): string[] {
  const path = [...above, ...issue.path];
  const branches = issue.code === 'invalid_union' ? issue.errors.flat() : [];
  if (branches.length > 0) return branches.flatMap((branch) => messagesOf(branch, path)).slice(0, 1);
  return [path.length === 0 ? issue.message : `${path.map(String).join('.')} ${issue.message}`];
}

/** Checks that involve several settings. */
function conflictsBetween(settings: Omit<Settings, 'kafkaSecurity'>): string[] {
  const { region, kafka, peers, peerKeys, signingKey, publicKeys, http, grpc, tokens } = settings;
  const found: string[] = [];
  const others = [...kafka.keys()].filter((name) => name !== region);
  if (!kafka.has(region))
    found.push(
      `ATOLL_KAFKA has no brokers for this region, '${region}'; for example ${exampleOf(settingDefinitions.kafka)}`,
    );
  if (!sameNames(others, [...peers.keys()])) {
    found.push(
      `ATOLL_PEERS names [${[...peers.keys()].join(', ')}], but ATOLL_KAFKA names [${others.join(', ')}] besides this region; both must name every other region`,
    );
  }
  const withoutKey = [region, ...others].filter((name) => !peerKeys.has(name));
  if (withoutKey.length > 0)
    found.push(
      `ATOLL_PEER_KEYS has no key for ${withoutKey.join(', ')}; for example ${exampleOf(settingDefinitions.peerKeys)}`,
    );
  const withoutPublicKey = [region, ...others].filter((name) => !publicKeys.has(name));
  if (withoutPublicKey.length > 0)
    found.push(
      `ATOLL_PUBLIC_KEYS has no key for ${withoutPublicKey.join(', ')}; for example ${exampleOf(settingDefinitions.publicKeys)}`,
    );
  else if (!publicKeys.get(region)?.some((key) => isKeyPair(signingKey, key)))
    found.push(
      `ATOLL_SIGNING_KEY does not belong to a key of ${region} in ATOLL_PUBLIC_KEYS: other regions would reject all events; print its public key with openssl pkey -pubout`,
    );
  const unknownVoters = [...(settings.voters?.keys() ?? [])].filter((name) => !kafka.has(name));
  if (unknownVoters.length > 0)
    found.push(`ATOLL_VOTERS names ${unknownVoters.join(', ')}, which ATOLL_KAFKA does not`);
  const { preferredLeader } = settings;
  if (preferredLeader !== undefined && settings.voters?.get(preferredLeader) === 'witness')
    found.push(`ATOLL_PREFERRED_LEADER is ${preferredLeader}, which is a witness in ATOLL_VOTERS`);
  if (preferredLeader !== undefined && !kafka.has(preferredLeader))
    found.push(`ATOLL_PREFERRED_LEADER names ${preferredLeader}, which ATOLL_KAFKA does not`);
  if (settings.voters && ![...settings.voters.values()].includes('replica'))
    found.push(
      `ATOLL_VOTERS has no region that can lead a shard; for example ${exampleOf(settingDefinitions.voters)}`,
    );
  for (const entry of tokens.filter((one) => 'issuer' in one)) {
    const issuer = settings.issuers.get(entry.issuer);
    const reason = issuer && whyNeverMatched(entry, tokens, issuer);
    if (reason !== undefined) found.push(`ATOLL_TOKENS: '${entry.name}' never matches, because ${reason}`);
    if (issuer === undefined)
      found.push(
        `ATOLL_TOKENS: the issuer of '${entry.name}' is not a name in ATOLL_ISSUERS; for example ${exampleOf(settingDefinitions.issuers)}`,
      );
  }
  for (const [env, endpoint] of [
    ['ATOLL_HTTP', http],
    ['ATOLL_GRPC', grpc],
  ] as const) {
    if (isLoopback(endpoint.host) || tokens.length > 0) continue;
    found.push(
      `${env}=${formatEndpoint(endpoint)} is not a loopback address, and there are no access tokens: set ATOLL_TOKENS (for example ${exampleOf(settingDefinitions.tokens)}), or bind to 127.0.0.1`,
    );
  }
  return found;
}

function sameNames(a: readonly string[], b: readonly string[]): boolean {
  return [...a].sort().join() === [...b].sort().join();
}

/** True if the address stands for all addresses of the machine. */
function isWildcard(host: string): boolean {
  return host === '0.0.0.0' || /^[0:]+$/.test(host);
}

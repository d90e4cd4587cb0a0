import { X509Certificate } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import { createSecureContext } from 'node:tls';
import { decodeTextFile } from '@atoll/core/encoding/decode-text-file.js';
import {
  tlsOptionsOf,
  type ClusterSasl,
  type ClusterSecurity,
  type ClusterTls,
} from '@atoll/adapters/kafka/cluster.js';
import { exampleOf, settingDefinitions, SettingsError, type SaslLogin, type TlsFiles } from './settings.js';

/** TLS files and credentials per region, or for `*`. */
export interface SecuritySettings {
  readonly kafkaTls: ReadonlyMap<string, TlsFiles>;
  readonly kafkaSasl: ReadonlyMap<string, SaslLogin>;
}

/** Error messages for settings that do not fit together. */
export function securityConflicts(
  { kafkaTls, kafkaSasl }: SecuritySettings,
  regions: readonly string[],
): readonly string[] {
  const unknownRegions = ([env, map]: readonly [string, ReadonlyMap<string, unknown>]): string[] => {
    const unknown = [...map.keys()].filter((name) => name !== '*' && !regions.includes(name));
    return unknown.length === 0 ? [] : [`${env} names ${unknown.join(', ')}, which ATOLL_KAFKA does not`];
  };
  const unencrypted = (mechanism: SaslLogin['mechanism'], secret: string): string[] => {
    const exposed = regions.filter(
      (region) =>
        forRegion(kafkaSasl, region)?.mechanism === mechanism && forRegion(kafkaTls, region) === undefined,
    );
    if (exposed.length === 0) return [];
    return [
      `ATOLL_KAFKA_SASL: ${mechanism} sends the ${secret} to ${exposed.join(', ')} unencrypted: set ATOLL_KAFKA_TLS too, for example ${exampleOf(settingDefinitions.kafkaTls)}, or use scram-sha-512`,
    ];
  };
  return [
    ...[
      [settingDefinitions.kafkaTls.env, kafkaTls] as const,
      [settingDefinitions.kafkaSasl.env, kafkaSasl] as const,
    ].flatMap(unknownRegions),
    ...unencrypted('plain', 'password'),
    ...unencrypted('oauthbearer', 'token'),
  ];
}

/**
 * Reads the files that the settings name.
 *
 * @throws SettingsError
 */
export async function readSecurity(
  { kafkaTls, kafkaSasl }: SecuritySettings,
  regions: readonly string[],
): Promise<ReadonlyMap<string, ClusterSecurity>> {
  const read = new Map<string, ClusterSecurity>();
  for (const region of regions) {
    const [files, login] = [forRegion(kafkaTls, region), forRegion(kafkaSasl, region)];
    if (files === undefined && login === undefined) continue;
    read.set(region, {
      ...(files === undefined ? {} : { tls: await readTls(files) }),
      ...(login === undefined ? {} : { sasl: await readSasl(login) }),
    });
  }
  return read;
}

/**
 * Checks the files in the Postgres URL at once. Otherwise every attempt to connect would fail.
 *
 * @throws SettingsError
 */
export async function checkPostgresFiles(postgresUrl: string): Promise<void> {
  const { searchParams } = new URL(postgresUrl);
  for (const name of ['sslrootcert', 'sslcert', 'sslkey']) {
    const file = searchParams.get(name);
    if (file !== null) await readText(file, `${settingDefinitions.postgresUrl.env}: ${name}`);
  }
}

function forRegion<T>(map: ReadonlyMap<string, T>, region: string): T | undefined {
  return map.get(region) ?? map.get('*');
}

async function readTls({ ca, cert, key }: TlsFiles): Promise<ClusterTls> {
  const { env } = settingDefinitions.kafkaTls;
  const text = (file: string | undefined): Promise<string | undefined> =>
    file === undefined ? Promise.resolve(undefined) : readText(file, env);
  const tls: ClusterTls = { ca: await text(ca), cert: await text(cert), key: await text(key) };
  try {
    // Node accepts an invalid CA, and then trusts no server.
    if (tls.ca !== undefined) new X509Certificate(tls.ca);
    createSecureContext(tlsOptionsOf(tls));
  } catch (error) {
    const files = [ca, cert, key].filter((file) => file !== undefined).join(', ');
    throw new SettingsError(`${env}: ${files} contain no valid PEM: ${(error as Error).message}`);
  }
  return tls;
}

async function readSasl(login: SaslLogin): Promise<ClusterSasl> {
  if (login.mechanism === 'oauthbearer')
    return { mechanism: login.mechanism, token: await readCredential(login.tokenFile) };
  const { mechanism, username, password, passwordFile = '' } = login;
  return { mechanism, username, password: password ?? (await readCredential(passwordFile)) };
}

async function readCredential(file: string): Promise<string> {
  const { env } = settingDefinitions.kafkaSasl;
  const found = (await readText(file, env)).trim();
  if (found === '') throw new SettingsError(`${env}: ${file} is empty`);
  return found;
}

/**
 * @param from the setting that names the file, for the error message
 * @throws SettingsError
 */
export async function readText(file: string, from: string): Promise<string> {
  try {
    return decodeTextFile(await readFile(file));
  } catch (error) {
    throw new SettingsError(`${from}: cannot read ${file}: ${(error as Error).message}`);
  }
}

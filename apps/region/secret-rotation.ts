import { setTimeout as pause } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import { Inject, Injectable } from '@nestjs/common';
import { TlsCertificates } from '@atoll/adapters/grpc/tls-certificates.js';
import { messageOf } from '@atoll/core/errors.js';
import { BearerTokens } from './access/bearer-tokens.js';
import { SettingsError, type Settings } from './config/settings.js';
import { LatestSettings } from './config/settings.module.js';
import { RegionTelemetry } from './injection-tokens.js';
import { PeerKeys } from './replication/peer-keys.js';

/**
 * A file that is half written can be valid, for example with a token and without its `types`. So two reads
 * must agree.
 */
const settleMillis = 250;

/**
 * Replaces the tokens, keys, passwords and certificates of a running process. All other settings need a
 * restart.
 */
@Injectable()
export class SecretRotation {
  constructor(
    private readonly latest: LatestSettings,
    @Inject(TlsCertificates) private readonly certificates: TlsCertificates | undefined,
    @Inject(RegionTelemetry) private readonly telemetry: Pick<RegionTelemetry, 'log' | 'report'>,
    private readonly keys: PeerKeys,
    private readonly tokens: BearerTokens,
  ) {}

  /**
   * Reads the settings again, and uses all their secrets, or none. It does not need the database, which may
   * already reject the old password. Never rejects.
   *
   * @param isRequested by an operator, who gets a line in the log even if nothing has changed
   */
  async reload(read: () => Promise<Settings>, isRequested: boolean): Promise<void> {
    const { telemetry } = this;
    try {
      const next = await readSettled(read, this.latest.value);
      const hasChanged = next !== this.latest.value;
      if (hasChanged) this.replace(next);
      telemetry.report('settings', []);
      if (isRequested) await this.reloadProcessSecrets();
      if (hasChanged || isRequested) telemetry.log('info', 'the tokens and keys of the settings are in use');
    } catch (error) {
      const problem = `the old tokens and keys stay in use: ${messageOf(error)}`;
      const remedy = 'correct the files of the settings';
      // A problem is logged only when it begins.
      if (isRequested) telemetry.report('settings', []);
      telemetry.report('settings', [{ subject: 'settings', severity: 'error', problem, remedy }]);
    }
  }

  private replace(next: Settings): void {
    const reason = whyRestart(this.latest.value, next);
    if (reason !== undefined) throw new SettingsError(`${reason}; if you want that, restart the process`);
    this.keys.replace(next);
    if (next.certificates && !isDeepStrictEqual(next.certificates, this.certificates?.files))
      this.certificates?.replace(next.certificates);
    this.tokens.replace(next.tokens, next.issuers);
    this.latest.value = next;
  }

  private reloadProcessSecrets(): Promise<void> {
    return this.keys
      .loadProcessSecrets()
      .catch((error: unknown) =>
        this.telemetry.log('error', 'the old process secrets stay in use', { error }),
      );
  }
}

/** @returns `known` itself if nothing has changed */
async function readSettled(read: () => Promise<Settings>, known: Settings): Promise<Settings> {
  const next = await read();
  if (isDeepStrictEqual(next, known)) return known;
  await pause(settleMillis);
  return readSettled(read, next);
}

/** Why the secrets of `next` do not fit the connections that the process has opened. */
function whyRestart(present: Settings, next: Settings): string | undefined {
  if (next.tokens.length === 0 && present.tokens.length > 0)
    return 'there are no tokens any more, so every request would have the role admin';
  if (next.deployment !== present.deployment || next.region !== present.region)
    return 'the settings belong to another region';
  if (databaseOf(next.postgresUrl) !== databaseOf(present.postgresUrl))
    return 'the Postgres URL points to a different host or database';
  for (const [region, brokers] of present.kafka)
    if (next.kafkaSecurity.has(region) && !next.kafka.get(region)?.some((one) => brokers.includes(one)))
      return `the credentials for the Kafka of ${region} are for other brokers`;
  return undefined;
}

/** Without a name, Postgres takes the database with the name of the role. */
function databaseOf(postgresUrl: string): string {
  const { host, pathname, username, searchParams } = new URL(postgresUrl);
  return [host, searchParams.get('host'), searchParams.get('port'), pathname.slice(1) || username].join(' ');
}

import { Inject, Injectable } from '@nestjs/common';
import type { TlsCertificates } from '@atoll/adapters/grpc/tls-certificates.js';
import { SettingsError, type Settings } from './config/settings.js';
import { CERTIFICATES, SETTINGS } from './injection-tokens.js';
import { BearerTokens } from './operations/bearer-tokens.js';
import { PeerKeys } from './peers/peer-keys.js';

/** Replaces the access tokens, keys and certificates of a running process. All other settings need a restart. */
@Injectable()
export class SecretRotation {
  constructor(
    @Inject(SETTINGS) private readonly settings: Settings,
    @Inject(CERTIFICATES) private readonly certificates: TlsCertificates | undefined,
    private readonly keys: PeerKeys,
    private readonly tokens: BearerTokens,
  ) {}

  /**
   * Replaces all of them, or none.
   *
   * @throws LogUnavailable; SettingsError if the tokens were removed, for example by a file that is only half written
   */
  async replace(next: Settings): Promise<void> {
    if (next.tokens.length === 0 && this.settings.tokens.length > 0)
      throw new SettingsError(
        'there are no tokens any more, so every request would have the role admin; if you want that, restart the process',
      );
    await this.keys.replace(next);
    if (next.certificates !== undefined) this.certificates?.replace(next.certificates);
    this.tokens.replace(next.tokens);
  }
}

import type { SessionCursors } from '@atoll/core/sessions/session-token.js';
import { SecondChanceCache } from '../runtime/second-chance-cache.js';

/** Approximate memory per entry, only for the limit. */
const bytesPerToken = 200;
const bytesPerShard = 150;
const bytesPerCursor = 60;

interface CachedToken {
  readonly session: SessionCursors;
  readonly bytes: number;
}

/**
 * Recently issued or verified tokens with their cursors, with a limit in bytes (INV-15). Clients send the
 * same token repeatedly, and decoding and verifying it costs more than most reads.
 */
export class TokenCache {
  private readonly tokens: SecondChanceCache<CachedToken>;

  constructor(private readonly bytesMax: number) {
    this.tokens = new SecondChanceCache(bytesMax, () => undefined);
  }

  get(token: string): SessionCursors | undefined {
    return this.tokens.get(token)?.session;
  }

  /** Caches a token. The caller must know that its signature is valid. */
  add(token: string, session: SessionCursors): void {
    const bytes = bytesOf(token, session);
    if (bytes <= this.bytesMax / 2) this.tokens.set(token, { session, bytes });
  }

  get bytes(): number {
    return this.tokens.bytes;
  }
}

function bytesOf(token: string, session: SessionCursors): number {
  let bytes = bytesPerToken + 2 * token.length;
  for (const vector of session.values()) bytes += bytesPerShard + vector.size * bytesPerCursor;
  return bytes;
}

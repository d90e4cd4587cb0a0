import { setImmediate as nextTurn } from 'node:timers/promises';
import { getHeapSpaceStatistics } from 'node:v8';
import { describe, expect, it } from 'vitest';
import { connectAtoll, newMutationId, type SessionOptions } from '@atoll/client';
import { collectGarbage } from '../collect-garbage.js';

const oldBytes = () =>
  getHeapSpaceStatistics().find(({ space_name }) => space_name === 'old_space')?.space_used_size ?? NaN;

describe('a session that has ended', () => {
  it.each<[string, () => SessionOptions]>([
    ['without a key', () => ({})],
    ['with a key', () => ({ request: { key: newMutationId('eu'), user: 'ada', content: null } })],
  ])('leaves less than 200 bytes in the old generation: %s', async (_name, options) => {
    // It sends nothing.
    const atoll = connectAtoll({ regions: { eu: 'http://127.0.0.1:1' }, nearest: 'eu' });
    const count = 2_000;
    const rounds = 10;
    let bytes = 0;
    await collectGarbage();
    for (let round = 0; round < rounds; round += 1) {
      const before = oldBytes();
      for (let index = 0; index < count; index += 1) atoll.session(options());
      await nextTurn();
      // A full collection makes the difference negative.
      bytes += Math.max(0, oldBytes() - before);
    }
    expect(bytes / count / rounds).toBeLessThan(200);
  });
});

import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest';
import { z } from 'zod';
import { defineAtoll, entity, lastWriterWins } from '@atoll/schema';
import { useFastClock } from '../../fast-clock.js';
import { sendRequest } from '../http-client.js';
import { apiServerStartMillisMax, MemoryApiServers } from '../memory-api-servers.js';

useFastClock();

const release = (language: string) =>
  defineAtoll({
    entities: {
      page: entity({
        fields: {
          title: lastWriterWins(z.string()),
          language: lastWriterWins(z.string(), { default: language }),
        },
      }),
    },
  });

const url = '/v1/entities/page/1';
let servers: MemoryApiServers;
let base: string;

beforeAll(async () => {
  servers = await MemoryApiServers.started([], { us: release('en'), eu: release('en') });
  ({ base } = await servers.listen('us'));
}, apiServerStartMillisMax);
afterAll(() => servers?.stop(), apiServerStartMillisMax);

const read = (headers = {}) => sendRequest(base, { method: 'GET', url, headers });
const write = (headers = {}) => sendRequest(base, { method: 'PATCH', url, headers, body: '{"title":"A"}' });

describe('the ETag of a read', { timeout: 2 * apiServerStartMillisMax }, () => {
  it('changes with a default, and remains a condition for a write', async () => {
    await write();
    const before = await read();
    const etag = before.headers.get('etag');
    expect((await read({ 'if-none-match': etag })).status).toBe(304);

    await servers.restart('us', release('de'));
    ({ base } = await servers.listen('us'));
    await vi.waitFor(async () => expect((await read()).status).toBe(200), apiServerStartMillisMax);
    expect(await read({ 'if-none-match': etag })).toMatchObject({
      status: 200,
      body: { version: before.body.version, value: { language: 'de' } },
    });
    expect((await write({ 'if-match': etag })).status).toBe(200);
    expect((await write({ 'if-match': etag })).status).toBe(412);
  });
});

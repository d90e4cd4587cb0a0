import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { MemoryApiServers, apiServerStartMillisMax } from '../memory-api-servers.js';
import { sendRequest } from '../http-client.js';
import { openFeed } from '../feed-client.js';

let apiServers: MemoryApiServers;
const base: Record<string, string> = {};
beforeAll(async () => {
  apiServers = await MemoryApiServers.started();
  for (const region of ['us', 'eu']) {
    await apiServers.at(region).app.listen(0, '127.0.0.1');
    base[region] = await apiServers.at(region).app.getUrl();
  }
}, apiServerStartMillisMax);
afterAll(() => apiServers?.stop(), apiServerStartMillisMax);

const patch = (region: string, id: string, body: object) =>
  sendRequest(base[region]!, { method: 'PATCH', url: `/v1/entities/cart/${id}`, body: JSON.stringify(body) });

describe('the changes feed over HTTP', () => {
  it('sends every change with the new value and its cause', async () => {
    const feed = await openFeed(`${base.us}/v1/changes`);
    expect(feed.response.headers.get('content-type')).toMatch(/^text\/event-stream/);
    expect(feed.response.headers.get('atoll-region')).toBe('us');
    const { body: local } = await patch('us', 'f-1', { coupon: 'A' });
    expect(await feed.next()).toMatchObject({
      event: 'change',
      data: { type: 'cart', id: 'f-1', value: { coupon: 'A' }, cause: 'local', dot: local.dot },
    });
    const { body: remote } = await patch('eu', 'f-2', { coupon: 'B' });
    expect(await feed.next()).toMatchObject({ data: { id: 'f-2', cause: 'remote', dot: remote.dot } });
    await sendRequest(base.us!, { method: 'DELETE', url: '/v1/entities/cart/f-1' });
    expect(await feed.next()).toMatchObject({ data: { id: 'f-1', cause: 'deleted', value: null } });
    feed.close();
  });

  it('resumes in another region, by `after` or `Last-Event-ID`', async () => {
    const feed = await openFeed(`${base.us}/v1/changes`);
    await patch('us', 'r-1', { coupon: 'A' });
    const { id: position } = await feed.next();
    feed.close();
    await patch('us', 'r-2', { coupon: 'B' });
    for (const [url, headers] of [
      [`${base.eu}/v1/changes?after=${encodeURIComponent(position)}`, {}],
      [`${base.eu}/v1/changes`, { 'last-event-id': position }],
    ] as const) {
      const resumed = await openFeed(url, headers);
      expect(await resumed.next()).toMatchObject({ data: { id: 'r-2', cause: 'remote' } });
      resumed.close();
    }
  });

  it('continues at Last-Event-ID when a browser reconnects with its first `after`', async () => {
    const { body: barrier } = await sendRequest(base.us!, { method: 'POST', url: '/v1/barriers' });
    const url = `${base.us}/v1/changes?after=${encodeURIComponent(barrier.token)}`;
    for (const id of ['b-1', 'b-2', 'b-3']) await patch('us', id, { coupon: 'A' });
    const first = await openFeed(url);
    const received = [await first.next(), await first.next()];
    first.close();
    const again = await openFeed(url, { 'last-event-id': received[1]!.id });
    received.push(await again.next());
    expect(received.map(({ data }) => data.id).sort()).toEqual(['b-1', 'b-2', 'b-3']);
    again.close();
  });

  it('begins with its position, so that a browser loses no change before the first notification', async () => {
    const abort = new AbortController();
    const response = await fetch(`${base.us}/v1/changes`, { signal: abort.signal });
    let text = '';
    for await (const chunk of response.body!.pipeThrough(new TextDecoderStream())) {
      text += chunk;
      if (text.includes('\n\n')) break;
    }
    abort.abort();
    const [, position = ''] = /^id: (\S+)\n\n/.exec(text) ?? [];
    await patch('eu', 'p-1', { coupon: 'A' });
    const feed = await openFeed(`${base.us}/v1/changes`, { 'last-event-id': position });
    expect(await feed.next()).toMatchObject({ data: { id: 'p-1' } });
    feed.close();
  });

  it('starts now for an empty Last-Event-ID', async () => {
    const feed = await openFeed(`${base.us}/v1/changes`, { 'last-event-id': '' });
    await patch('us', 'e-1', { coupon: 'A' });
    expect(await feed.next()).toMatchObject({ data: { id: 'e-1' } });
    feed.close();
  });

  it('can be limited to one type', async () => {
    const feed = await openFeed(`${base.us}/v1/changes?type=record`);
    await patch('us', 't-1', { coupon: 'A' });
    await sendRequest(base.us!, { method: 'PATCH', url: '/v1/entities/record/t-2', body: '{"value":1}' });
    expect(await feed.next()).toMatchObject({ data: { type: 'record', id: 't-2' } });
    feed.close();
  });

  it('can be limited to one entity, and names the fields that each change wrote', async () => {
    const feed = await openFeed(`${base.us}/v1/changes?type=cart&id=one`);
    await patch('us', 'two', { coupon: 'A' });
    await patch('us', 'one', { slot: 'B', coupon: 'B' });
    await sendRequest(base.us!, { method: 'DELETE', url: '/v1/entities/cart/one' });
    expect(await feed.next()).toMatchObject({ data: { id: 'one', changedFields: ['coupon', 'slot'] } });
    expect(await feed.next()).toMatchObject({ data: { id: 'one', cause: 'deleted', changedFields: [] } });
    feed.close();
  });

  it.each([
    ['?id=1', 'invalid_request'],
    ['?after=nonsense', 'invalid_session'],
    ['?type=basket', 'unknown_type'],
    ['?typ=cart', 'invalid_request'],
  ])('rejects %s before it starts', async (query, code) => {
    const { body } = await sendRequest(base.us!, { method: 'GET', url: `/v1/changes${query}` });
    expect(body.code).toBe(code);
  });

  it('ends when the service stops its feeds', async () => {
    const feed = await openFeed(`${base.us}/v1/changes`);
    apiServers.at('us').feeds.stopAll();
    expect(await feed.next().catch((error: unknown) => String(error))).toMatch(/ended/);
  });
});

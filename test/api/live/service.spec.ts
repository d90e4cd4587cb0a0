import { describe, expect, it, onTestFinished, vi } from 'vitest';
import * as Y from 'yjs';
import { NoResponse, RequestRejected, type Problem } from '@atoll/client';
import type { Heartbeat, SyncChange, SyncResult, WatchEvent } from '@atoll/client/internal';
import type { LiveRules } from '@atoll/nestjs';
import { LiveService } from '@atoll/nestjs/internal';
import { useTwoRegions } from '../two-regions.js';
import { like, liveSchema, update, type LiveSchema } from './live-schema.js';

const { servers, doors, client, regionOf, everywhere } = useTwoRegions(liveSchema);
/** A slow response on a busy machine must not cause a failover. */
const steady = { connectMillis: 30_000 };
const likeIn = (region: 'us' | 'eu', id: string) => client(region, steady).session().item.change(id, like);
const allowAll: LiveRules<LiveSchema> = { item: { read: () => true, change: () => true } };

/** A service beside us. Its time moves only with `advance`. */
function startService(rules: object = allowAll) {
  const timers = new Set<{ readonly atMillis: number; readonly action: () => void }>();
  let [nowMillis, readings] = [0, 0];
  const clock = {
    wallMillis: () => nowMillis,
    // The client compares the times of a request and a response.
    monotonicMillis: () => nowMillis + (readings += 1) / 1e6,
    fraction: () => 0,
    after(millis: number, action: () => void, isBackground = false) {
      const timer = { atMillis: nowMillis + millis, action };
      // Only the check of a silent feed runs in the background.
      if (!isBackground) timers.add(timer);
      return () => void timers.delete(timer);
    },
  };
  const atoll = client('us', { ...steady, clock });
  const reported: unknown[] = [];
  const service = new LiveService({ atoll, report: (error) => reported.push(error) });
  onTestFinished(() => service.close());
  const open = (ids: readonly string[], user = 'ada', type = 'item') =>
    service.watch({ rules, user }, { user, entities: ids.map((id) => ({ type, id })) });
  return {
    us: regionOf(atoll, 'us'),
    eu: regionOf(atoll, 'eu'),
    reported,
    timers,
    open,
    advance(millis: number) {
      nowMillis += millis;
      for (const timer of [...timers])
        if (timer.atMillis <= nowMillis && timers.delete(timer)) timer.action();
    },
    async sync(id: string, changes: readonly SyncChange[] = [], after = {}) {
      const body = { user: 'ada', type: 'item', id, after, changes };
      return (await service.sync({ rules, user: 'ada' }, body)) as SyncResult;
    },
    /** Resolves after the first heartbeat. */
    async watch(...watched: Parameters<typeof open>) {
      const stream = await open(...watched);
      const [events, heartbeats] = [[] as WatchEvent[], [] as Heartbeat[]];
      const started = Promise.withResolvers<void>();
      const ended = (async () => {
        for await (const event of stream) {
          if ('now' in event) heartbeats.push(event);
          else events.push(event);
          if (heartbeats.length > 0) started.resolve();
        }
      })();
      await Promise.race([started.promise, ended]);
      expect(heartbeats).not.toEqual([]);
      return { events, heartbeats, ended };
    },
  };
}

/** The region stores the change with this number, from 1, and its response is lost. */
function loseResponse({ us }: ReturnType<typeof startService>, number: number): void {
  const { change } = us;
  let count = 0;
  us.change = async (...call) => {
    const result = await change(...call);
    if ((count += 1) === number) throw new NoResponse('us: the connection broke', true);
    return result;
  };
}

describe('a sync', () => {
  it('executes nothing in a region that does not have what the browser has seen', async () => {
    const { sync } = startService();
    const result = await sync('behind', [update(like)], { 'eu~1': 1_000 });
    expect(result).toMatchObject({ isBehind: true, outcomes: [], value: null });
  });

  it('says that the region does not have the observed version, or the text that an update follows', async () => {
    const { sync } = startService();
    const set = { ...update({ field: 'slot', op: 'set', value: 'a' }), observed: { 'eu~1': 1_000 } };
    const doc = new Y.Doc();
    doc.getText('text').insert(0, 'a');
    const before = Y.encodeStateVector(doc);
    doc.getText('text').insert(1, 'b');
    const second = Buffer.from(Y.encodeStateAsUpdate(doc, before)).toString('base64');
    for (const change of [set, update({ field: 'body', op: 'update', update: second })])
      expect((await sync('incomplete', [change, update(like)])).outcomes).toEqual([
        { missingDependency: true },
      ]);
  });

  it('retries all changes in the next region when its region fails, and they count once', async () => {
    const service = startService();
    servers.cut();
    loseResponse(service, 2);
    const result = await service.sync('moved', [update(like), update(like), update(like)]);
    expect(result).toMatchObject({
      outcomes: [1, 2, 3].map(() => ({ dot: { actor: 'eu~1' } })),
      value: { likes: 3 },
    });
    servers.heal();
    expect(await everywhere(async ({ item }) => (await item.read('moved')).value?.likes)).toEqual([3, 3]);
  });

  it('calls a rejection undecided if the first region may have stored the change', async () => {
    let asked = 0;
    const service = startService({
      item: { read: () => true, change: () => (asked += 1) === 1 || 'No more.' },
    });
    loseResponse(service, 1);
    expect((await service.sync('undecided', [update(like)])).outcomes).toEqual([
      { rejected: 'No more.', code: 'permission_denied', isUndecided: true },
    ]);
  });

  it('fails if the next region is behind, because the browser would take its changes for not stored', async () => {
    const service = startService();
    servers.cut();
    const { seen } = await service.sync('doubt', [update(like)]);
    loseResponse(service, 1);
    await expect(service.sync('doubt', [update(like)], seen)).rejects.toMatchObject({ status: 503 });
  });

  it('starts no further change after 7 s', async () => {
    const change = () => (service.advance(4_000), true);
    const service = startService({ item: { read: () => true, change } });
    const result = await service.sync('slow', [update(like), update(like), update(like)]);
    expect(result).toMatchObject({ outcomes: [{ dot: {} }, { dot: {} }], value: { likes: 2 } });
  });

  it('takes no change back because the token of the service is wrong', async () => {
    const { us, sync, reported } = startService();
    const error = new RequestRejected({ code: 'permission_denied', retryable: false } as Problem);
    us.change = () => Promise.reject(error);
    expect((await sync('token', [update(like)])).outcomes).toEqual([{ failed: 'permission_denied' }]);
    expect(reported).toEqual([error]);
    us.readMany = () => Promise.reject(error);
    await expect(sync('token')).rejects.toMatchObject({ status: 503, cause: error });
  });
});

describe('a stream', () => {
  it('ends after a minute, and the next one has no notifications if the permission was revoked', async () => {
    let isAllowed = true;
    const { watch, advance, timers } = startService({
      item: { read: ({ id }: { id: string }) => id === 'kept' || isAllowed },
    });
    const first = await watch(['withdrawn']);
    expect(first.events).toEqual([{ type: 'item', id: 'withdrawn', seen: {} }]);
    isAllowed = false;
    advance(60_000);
    await first.ended;
    expect(timers.size).toBe(0);

    const { events } = await watch(['withdrawn', 'kept']);
    for (const id of ['withdrawn', 'kept']) await likeIn('us', id);
    await expect
      .poll(() => events)
      .toMatchObject([
        { id: 'withdrawn', denied: 'You may not see this.' },
        { id: 'kept' },
        { id: 'kept', seen: { 'us~1': expect.any(Number) } },
      ]);
  });

  it('shares one feed without values, and one request for the staleness, with 999 others', async () => {
    const { us, eu, watch, advance } = startService();
    const [feeds, otherFeeds, reads] = [
      vi.spyOn(us, 'changes'),
      vi.spyOn(eu, 'changes'),
      vi.spyOn(us, 'readMany'),
    ];
    const ids = Array.from({ length: 1_000 }, (_, index) => `many-${index}`);
    const streams: Awaited<ReturnType<typeof watch>>[] = [];
    // In groups: on a busy machine, the last of 1,000 reads would time out while it waits for a connection.
    while (streams.length < ids.length) {
      const group = ids.slice(streams.length, streams.length + 25);
      streams.push(...(await Promise.all(group.map((id) => watch([id], id)))));
    }
    const changes = ids.map((id) => ({ type: 'item', id, change: like }) as const);
    await client('us', steady).session().batch(changes);
    await expect.poll(() => streams.filter(({ events }) => events.length < 2).length).toBe(0);
    expect(streams.map(({ events }) => events)).toMatchObject(ids.map((id) => [{ id }, { id }]));
    expect([...feeds.mock.calls, ...otherFeeds.mock.calls].map(([query]) => query)).toEqual([
      { type: 'item', values: false },
    ]);

    reads.mockClear();
    advance(2_000);
    await expect.poll(() => streams.every(({ heartbeats }) => heartbeats.length === 2)).toBe(true);
    expect(reads).toHaveBeenCalledTimes(1);
  });

  it('keeps only the newest version of an entity for a reader that is slow', async () => {
    const { open, watch, sync } = startService();
    const slow = (await open(['busy']))[Symbol.asyncIterator]();
    expect((await slow.next()).value).toEqual({ type: 'item', id: 'busy', seen: {} });
    expect((await slow.next()).value).toHaveProperty('now');
    const fast = await watch(['busy']);
    const { seen } = await sync(
      'busy',
      Array.from({ length: 20 }, () => update(like)),
    );
    await expect.poll(() => fast.events.at(-1)).toMatchObject({ seen });
    expect((await slow.next()).value).toEqual({ type: 'item', id: 'busy', seen });
  });

  it('ends when its region fails, and the next one has the versions of another region', async () => {
    const { watch, reported } = startService();
    servers.cut();
    await likeIn('us', 'failover');
    const first = await watch(['failover']);
    expect(first).toMatchObject({
      events: [{ seen: { 'us~1': expect.any(Number) } }],
      heartbeats: [{ region: 'us' }],
    });
    await doors.us.close();
    await first.ended;
    const next = await watch(['failover']);
    expect(next.events).toEqual([{ type: 'item', id: 'failover', seen: {} }]);
    expect([next.heartbeats[0]?.region, reported]).toEqual(['eu', []]);
  });

  it('has heartbeats without a staleness while no region serves', async () => {
    const { open, advance } = startService();
    await Promise.all([doors.us.close(), doors.eu.close()]);
    const stream = (await open(['alone']))[Symbol.asyncIterator]();
    advance(2_000);
    expect((await stream.next()).value).toMatchObject({ now: 2_000, stalenessMs: null });
  });

  it('denies a type that has rules, and that the region does not know', async () => {
    const { watch } = startService({ later: { read: () => true } });
    expect((await watch(['1'], 'ada', 'later')).events).toEqual([
      { type: 'later', id: '1', denied: 'You may not see this.' },
    ]);
  });
});

import { afterAll, afterEach, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest';
import { z } from 'zod';
import type { Conflict } from '@atoll/api/types.js';
import { boundedCounter, counter, defineAtoll, entity, lastWriterWins, multiValue } from '@atoll/schema';
import { MemoryApiServers, apiServerStartMillisMax } from '@atoll/test/api/memory-api-servers.js';
import { newMutationId } from '@atoll/client';
import { createRegionClient } from '@atoll/client/admin';
import { chunksOf } from '@atoll/core/encoding/collections.js';
import { OperatingError } from '@atoll/core/errors.js';
import { LogUnavailable } from '@atoll/engine/ports/event-log.js';
import { OriginProofs } from '@atoll/engine/replication/origin-proofs.js';
import { testAuth, testHashing } from '@atoll/test/simulation/harness/memory-auth.js';
import { MemoryCompactionStore } from '@atoll/adapters/memory/stores/memory-compaction-store.js';
import { MemoryOwnershipStore } from '@atoll/adapters/memory/stores/memory-ownership-store.js';
import { nextMillisecond, useFastClock } from '@atoll/test/fast-clock.js';
import { injectRecord } from '@atoll/test/simulation/harness/cluster-faults.js';
import { buildCli } from '../cli.js';
import { dryRunNote } from '../terminal/output.js';
import { readEndpoints } from './endpoints.js';

useFastClock();

const types = defineAtoll({
  entities: {
    cart: entity({ fields: { coupon: lastWriterWins(), slot: multiValue() } }),
    payment: entity({ fields: { state: lastWriterWins() }, consistency: 'strong' }),
    stock: entity({ fields: { units: boundedCounter({ min: 0 }), name: lastWriterWins() } }),
    order: entity({
      fields: { customer: lastWriterWins(z.string()), year: lastWriterWins(z.string()), cents: counter() },
      indexes: {
        byCustomer: { by: ['customer'], orderBy: 'year' },
        byCents: { by: ['cents'] },
      },
    }),
  },
});

let apiServers: MemoryApiServers;
let endpoints: string[];
beforeAll(async () => {
  apiServers = await MemoryApiServers.started([], { us: types, eu: types });
  const [us, eu] = [await apiServers.listen('us'), await apiServers.listen('eu')];
  endpoints = [`us=${us.base}`, `eu=${eu.base}`];
}, apiServerStartMillisMax);
afterAll(() => apiServers?.stop(), apiServerStartMillisMax);
afterEach(() => apiServers.heal());

interface Result {
  readonly code: number | undefined;
  readonly out: string;
  readonly err: string;
}

/** Runs `atoll …` against the two regions. `onOut` is called after each output. */
async function atoll(
  args: readonly string[],
  at: readonly string[] = endpoints,
  { onOut, readerGone }: { readonly onOut?: () => void; readonly readerGone?: AbortSignal } = {},
): Promise<Result> {
  let code: number | undefined;
  const printed = { out: '', err: '' };
  const out = (text: string): void => {
    printed.out += text;
    onOut?.();
  };
  const cli = buildCli({
    streams: { out, err: (text) => (printed.err += text), ...(readerGone ? { readerGone } : {}) },
    signalExitCode: () => undefined,
    onExit: (exitCode) => (code = exitCode),
  });
  await cli.parseAsync([...args, '--endpoint', ...at], { from: 'user' });
  return { code, ...printed };
}

/** The parts of JSON results that these tests use. */
interface JsonResult {
  readonly applied: boolean;
  readonly dot: string;
  readonly leader: string;
  readonly conflicts: readonly Conflict[];
  readonly next: string;
  readonly version: string;
  readonly value?: unknown;
}

const json = async (...args: string[]): Promise<JsonResult> =>
  JSON.parse((await atoll(['--output', 'json', ...args])).out) as JsonResult;

function failOperation(region: string, operation: string, error: OperatingError) {
  return vi.spyOn(apiServers.at(region), 'beforeOperation').mockImplementation((name) => {
    if (name === operation) throw error;
  });
}

describe('atoll status', () => {
  it('shows the regions, the voters of strong shards, and the links', async () => {
    await vi.waitFor(async () => {
      const { out: early } = await atoll(['status']);
      expect(early).toMatch(/eu +us +0 +0 +\d+ ms ago/);
      expect(early).toMatch(/^eu +1: eu, us +\d of 4/m);
    }, apiServerStartMillisMax);
    const { out } = await vi.waitFor(async () => {
      const result = await atoll(['status']);
      expect(result.code).toBe(0);
      return result;
    }, apiServerStartMillisMax);
    expect(out).toMatch(/^region +state +actor +processes +shards served +pending +quarantined +version$/m);
    expect(out).toMatch(/^us +ready +us~1 +1 +4 of 4 +0 +0 +0\.0\.0$/m);
    const [us, eu] = JSON.parse((await atoll(['--output', 'json', 'status'])).out) as object[];
    expect(us).toMatchObject({ region: 'us', up: true, topology: { shards: 4 }, links: [{ region: 'eu' }] });
    expect(eu).toMatchObject({ region: 'eu', strong: { number: 1 } });
  }, 60_000);

  it('names the regions that a region is partitioned from, shows its backlog in its own row, and ends with 3', async () => {
    apiServers.cut();
    for (const coupon of ['A', 'B', 'C', 'D', 'E', 'F', 'G', 'H', 'I'])
      await atoll(['change', 'cart', 'partitioned', '--set', `coupon=${coupon}`, '--region', 'us']);
    await vi.waitFor(
      async () => {
        const { code, out } = await atoll(['status']);
        expect(code).toBe(3);
        expect(out).toMatch(/^us +ready, partitioned from eu, no majority /m);
        expect(out).toMatch(/^eu +ready, partitioned from us, no majority /m);
        expect(out).toMatch(/^us +eu +(9|\d\d) +(9|\d\d) /m);
        // Elections create a few events in both regions.
        expect(out).toMatch(/^eu +us +[0-8] +[0-8] /m);
      },
      { timeout: apiServerStartMillisMax },
    );
  }, 60_000);

  it('shows all regions while the database of one does not respond, and ends with 3', async () => {
    await vi.waitFor(async () => expect((await atoll(['status'])).code).toBe(0), apiServerStartMillisMax);
    const unavailable = new OperatingError('unavailable', 'the database of this region does not respond');
    const voters = failOperation('eu', 'GetVoters', unavailable);
    const { code, out } = await atoll(['status']);
    voters.mockRestore();
    expect(code).toBe(3);
    expect(out).toMatch(/^us +ready  /m);
    expect(out).toMatch(/^eu +ready, its database does not respond  /m);
  });

  it('shows an unreachable region, and ends with 3', async () => {
    const { code, out } = await atoll(['status'], [endpoints[0]!, 'mars=http://127.0.0.1:1']);
    expect(code).toBe(3);
    expect(out).toMatch(/^us +ready/m);
    expect(out).toMatch(/^mars +unreachable$/m);
    expect(out).toMatch(/^Cause: mars does not respond: .*ECONNREFUSED.*nothing listens/m);
  });

  it('shows the other regions while one rejects the token, and ends with 4', async () => {
    const rejection = new OperatingError('unauthenticated', 'The token is not valid.');
    const links = failOperation('eu', 'GetLinks', rejection);
    const { code, out } = await atoll(['status']);
    links.mockRestore();
    expect(code).toBe(4);
    expect(out).toMatch(
      /^Cause: eu rejects the request: .*token is not valid[^]*^us +ready[^]*^eu +rejected$/m,
    );
  });

  it('shows a problem of the deployment with its remedy, and ends with 1 unless it is a warning', async () => {
    const { telemetry } = apiServers.at('eu');
    for (const [severity, expected] of [
      ['error', 1],
      ['warning', 0],
    ] as const) {
      telemetry.report('test', [
        { subject: 'Postgres', severity, problem: 'it is old', remedy: 'upgrade it' },
      ]);
      await vi.waitFor(async () => {
        const { code, out } = await atoll(['status']);
        const label = severity === 'error' ? 'Cause' : 'warning';
        expect(out).toContain(`${label}: eu reports for Postgres: it is old: upgrade it`);
        expect(code).toBe(expected);
      }, apiServerStartMillisMax);
    }
    telemetry.report('test', []);
  }, 60_000);
});

it('atoll change names the mutation id to retry a write with, if its outcome is unknown', async () => {
  const late = new OperatingError('deadline_exceeded', 'not decided in time');
  const change = failOperation('us', 'ChangeEntity', late);
  const { code, err } = await atoll(['change', 'cart', '1', '--set', 'coupon=A']);
  change.mockRestore();
  expect([code, err]).toEqual([
    3,
    expect.stringMatching(/^error: .*not decided in time\nTo retry this write, add --mutation-id us\.\S+\n$/),
  ]);
});

describe('atoll change --if-match', () => {
  it('accepts a version with and without the quotes of an ETag', async () => {
    await atoll(['change', 'cart', 'matched', '--set', 'coupon=A']);
    const { version } = await json('get', 'cart', 'matched');
    const quoted = await atoll([
      'change',
      'cart',
      'matched',
      '--set',
      'coupon=B',
      '--if-match',
      `"${version}"`,
    ]);
    expect([quoted.code, quoted.err]).toEqual([0, '']);
    for (const late of [version, `"${version}"`]) {
      const { code, err } = await atoll(['delete', 'cart', 'matched', '--if-match', late]);
      expect([code, err]).toEqual([4, expect.stringContaining('precondition_failed')]);
    }
  });
});

describe('atoll get --everywhere', () => {
  it('shows the value of each region, although one is unreachable', async () => {
    const mars = 'mars=http://127.0.0.1:1';
    await atoll(['change', 'cart', 'seen', '--set', 'coupon=A']);
    const { code, out } = await atoll(['get', 'cart', 'seen', '--everywhere'], [endpoints[0]!, mars]);
    expect(code).toBe(3);
    expect(out).toMatch(/^us: version [^]*"coupon": "A"[^]*^mars: unreachable; mars at http:/m);
  });
});

describe('atoll query', () => {
  const query = (line: string) => atoll(['query', ...line.split(' ')]);
  beforeAll(async () => {
    for (const year of ['2024', '2025', '2026'])
      await atoll(['change', 'order', `o${year}`, '--set', 'customer=17', `year=${year}`]);
    await atoll(['change', 'order', 'guest', '--increment', 'cents=5']);
  });

  it('prints a page with a column per field, the count, and how to get the next page', async () => {
    const line = 'order byCustomer --where customer=17 --gte 2025 --desc --limit 1';
    const { code, out } = await query(`${line} --count`);
    expect([code, out]).toEqual([
      0,
      expect.stringMatching(/^id +(\w+ *){3}\no2026 .*"2026".*\n2 in all pages\n/),
    ]);
    const [, after] = /^next page: --after (\S+)$/m.exec(out) ?? [];
    const page = await json('query', ...`${line} --after ${after}`.split(' '));
    expect(page).toMatchObject({ entities: [{ id: 'o2025', value: { customer: '17' } }], next: null });
  });

  it.each([
    ['order byCustomer --where customer=null', /^guest /m],
    ['order byCustomer --where customer="null"', /^us: no entities\n$/],
    ['order byCents --where cents=5', /^guest /m],
  ])('reads values as their fields declare: %s', async (line, printed) => {
    expect(await query(line)).toMatchObject({ code: 0, out: expect.stringMatching(printed) });
  });

  it.each([
    ['orders byCustomer', 'unknown_type'],
    ['order byCostumer', 'Its indexes are byCustomer, byCents'],
    ['order byCustomer', 'exactly these fields: customer'],
    ['order byCustomer --where client=17', 'exactly these fields: customer'],
    ['order byCustomer --where customer', 'expected --where field=value'],
    ['order byCustomer --where customer=1 customer=2', 'names customer twice'],
    ['order byCents --where cents=five', "'cents' needs a number"],
    ['order byCents --where cents=5 --lt 9', 'no orderBy'],
    ['order byCents --where cents=5 --limit 1001', 'limit'],
    ['order byCents --where cents=5 --after nonsense', 'after'],
  ])('explains what is wrong with: %s', async (line, message) => {
    expect(await query(line)).toMatchObject({ code: 2, out: '', err: expect.stringContaining(message) });
  });
});

describe('atoll wait --converged', () => {
  const coupon = async (region: string): Promise<unknown> =>
    (await json('get', 'cart', 'awaited', '--region', region)).value;

  it('returns when every region has what any region had stored before', async () => {
    await atoll(['wait', '--converged']);
    apiServers.cut();
    await atoll(['change', 'cart', 'awaited', '--set', 'coupon=A', '--region', 'us']);
    const early = await atoll(['wait', '--converged', '--max-wait', '1']);
    expect([early.code, early.err]).toEqual([5, expect.stringMatching(/eu has not received .* from us/)]);
    expect(await coupon('eu')).toBeNull();
    apiServers.heal();
    const { code, out, err } = await atoll(['wait', '--converged']);
    expect([code, out]).toEqual([0, 'converged: us, eu\n']);
    // A wait of more than two seconds shows its progress.
    expect(err).toMatch(/^$|^waiting until all regions have all writes\n/);
    expect(await coupon('eu')).toEqual(await coupon('us'));
  }, 60_000);
});

describe('atoll watch', () => {
  it('prints changes, continues at a position in another region, and ends after --count changes', async () => {
    const watching = atoll(['watch', '--type', 'cart', '--count', '1', '--output', 'json', '--region', 'us']);
    let isDone = false;
    void watching.then(() => (isDone = true));
    // It prints only changes after its start, which cannot be seen from here: write until it has printed one.
    const coupons: string[] = [];
    await vi.waitFor(async () => {
      await atoll(['change', 'cart', 'watched', '--set', `coupon=c${coupons.push('')}`]);
      expect(isDone).toBe(true);
    }, apiServerStartMillisMax);
    const { code, out } = await watching;
    const first = JSON.parse(out) as { id: string; position: string };
    expect([code, first.id]).toEqual([0, 'watched']);

    await atoll(['change', 'cart', 'watched', '--set', 'coupon=later']);
    const watch = ['watch', '--type', 'cart', '--after', first.position, '--count', '1', '--region', 'eu'];
    expect((await atoll(watch)).out).toMatch(
      /^\d\d:\d\d:\d\d\.\d{3} {2}remote {4}cart\/watched {2}\{"coupon":/,
    );
  });

  it('ends when its output is no longer read', async () => {
    await atoll(['change', 'cart', 'left', '--set', 'coupon=A']);
    const reader = new AbortController();
    const watching = atoll(['watch', '--type', 'cart'], endpoints, {
      onOut: () => reader.abort(),
      readerGone: reader.signal,
    });
    await vi.waitFor(async () => {
      await atoll(['change', 'cart', 'left', '--set', 'coupon=B']);
      expect(reader.signal.aborted).toBe(true);
    }, apiServerStartMillisMax);
    const { code, out } = await watching;
    expect([code, out.split('\n')]).toEqual([0, [expect.stringContaining('cart/left'), '']]);
  });

  it('connects again when its process has lost the database, also after a rejection', async () => {
    const follow = vi.spyOn(apiServers.at('us').process.feeds, 'follow');
    const watching = atoll(['watch', '--type', 'cart', '--id', 'outage', '--count', '1', '--region', 'us']);
    const error = new LogUnavailable('the database is stopped');
    const outage = [
      vi.spyOn(MemoryOwnershipStore.prototype, 'countRenewal').mockRejectedValue(error),
      vi.spyOn(MemoryCompactionStore.prototype, 'lastCompacted').mockRejectedValue(error),
    ];
    onTestFinished(() => void vi.restoreAllMocks());
    await vi.waitFor(() => expect(follow.mock.calls.length).toBeGreaterThan(2), 20_000);
    for (const failing of outage) failing.mockRestore();
    await atoll(['change', 'cart', 'outage', '--set', 'coupon=A']);
    expect(await watching).toMatchObject({ code: 0, out: expect.stringContaining('cart/outage') });
  });

  it('prints why the region rejects the request', async () => {
    const { code, err } = await atoll(['watch', '--type', 'basket']);
    expect([code, err]).toEqual([2, expect.stringContaining('unknown_type')]);
  });
});

describe('atoll conflicts list', () => {
  it('lists by entity, and continues after the last page', async () => {
    apiServers.cut();
    for (const id of ['1', '2', '3'])
      for (const region of ['us', 'eu'])
        await atoll(['change', 'cart', id, '--set', `slot=${region}`, '--region', region]);
    apiServers.heal();
    const listed = await vi.waitFor(async () => {
      const all = await json('conflicts', 'list', '--type', 'cart');
      expect(all.conflicts).toHaveLength(3);
      return all.conflicts;
    }, apiServerStartMillisMax);
    expect(listed.map(({ entityId }) => entityId)).toEqual(['1', '2', '3']);

    const first = await json('conflicts', 'list', '--limit', '2');
    expect(first.conflicts).toEqual(listed.slice(0, 2));
    const { out } = await atoll(['conflicts', 'list', '--limit', '2']);
    expect(out).toMatch(/cart\/\d +slot +\w\w: \{"value":"\w\w"\}; \w\w: \{"value":"\w\w"\}\n/);
    expect(out).toContain(`next page: --after ${first.next}\n`);
    const second = await json('conflicts', 'list', '--limit', '2', '--after', first.next);
    expect(second).toMatchObject({ conflicts: [listed[2]], next: null });
    const { code, err } = await atoll(['conflicts', 'list', '--after', 'none']);
    expect([code, err]).toEqual([2, expect.stringContaining('`next`')]);
  }, 60_000);
});

describe('atoll conflicts summary', () => {
  it('counts the open conflicts of each field, and says who decides them', async () => {
    apiServers.cut();
    for (const region of ['us', 'eu'])
      await atoll(['change', 'cart', 'counted', '--set', `coupon=${region}`, '--region', region]);
    apiServers.heal();
    await vi.waitFor(async () => {
      const { out } = await atoll(['conflicts', 'summary']);
      expect(out).toMatch(/^type +field +decided by +entities +conflicts\n/);
      expect(out).toMatch(/\ncart +coupon +a rule +\d+ +\d+\n/);
    }, apiServerStartMillisMax);
    const filters = ['--type', 'cart', '--field', 'coupon', '--decision', 'rule'];
    const { conflicts } = await json('conflicts', 'list', ...filters);
    expect(new Set(conflicts.map(({ field }) => field))).toEqual(new Set(['coupon']));
  }, 60_000);
});

describe('atoll conflicts show', () => {
  it('says what was kept and what was lost, who made each change, and when', async () => {
    apiServers.cut();
    for (const region of ['us', 'eu']) {
      await atoll(['change', 'cart', 'shown', '--set', `coupon=${region}`, '--region', region]);
      await nextMillisecond();
    }
    apiServers.heal();
    await vi.waitFor(async () => {
      const all = await json('conflicts', 'list', '--type', 'cart', '--id', 'shown');
      expect(all.conflicts).toHaveLength(1);
    }, apiServerStartMillisMax);
    const { out } = await atoll(['conflicts', 'show', 'cart', 'shown']);
    expect(out).toMatch(/^cart\/shown is \{"coupon":"eu".*\nfield coupon, policy last-writer-wins, open\n/);
    expect(out).toMatch(
      /\nkept +eu~\S+ +eu +local +\d{4}-\S+Z +\{"value":"eu"\}\nlost +us~\S+ +us +local +\S+Z +\{"value":"us"\}\n/,
    );
    const list = await atoll(['conflicts', 'list', '--id', 'shown', '--type', 'cart']);
    expect(list.out).toMatch(/ kept +lost\n.* eu: \{"value":"eu"\} +us: \{"value":"us"\}\n/);
  }, 60_000);
});

describe('atoll conflicts resolve', () => {
  it('writes the chosen side at one place, unless that place has changed', async () => {
    const cart = ['cart', 'restored'];
    apiServers.cut();
    for (const region of ['us', 'eu'])
      await atoll([
        'change',
        ...cart,
        '--set',
        `coupon=${region}`,
        '--set',
        `slot=${region}`,
        '--region',
        region,
      ]);
    apiServers.heal();
    await atoll(['wait', '--converged']);
    const { out } = await atoll(['conflicts', 'show', ...cart]);
    const [, dot = '', region, version = ''] = /\nlost +(\S+) +(\w+).* --observed (\S+)/s.exec(out) ?? [];
    const resolve = (...more: string[]) =>
      atoll(['conflicts', 'resolve', ...cart, '--keep', dot, '--observed', version, ...more]);

    expect(await resolve()).toMatchObject({ code: 2, err: expect.stringContaining('one of coupon, slot') });
    expect(await resolve('--field', 'coupon')).toMatchObject({ code: 0 });
    expect((await json('get', ...cart)).value).toEqual({ coupon: region, slot: { siblings: ['eu', 'us'] } });
    expect((await atoll(['get', ...cart])).out).toContain('open conflicts: slot');
    expect((await atoll(['history', ...cart])).out).toContain('applied; met a conflict at coupon');
    expect((await atoll(['conflicts', 'list', '--past'])).out).toMatch(/met by\n.*cart\/restored +coupon/s);

    expect(await resolve('--field', 'slot', '--observed', '-'), 'sides not seen').toMatchObject({ code: 4 });
    expect(await resolve('--field', 'slot'), 'only another field has changed').toMatchObject({ code: 0 });
    expect((await json('get', ...cart)).value).toEqual({ coupon: region, slot: region });
    expect(await resolve('--field', 'slot'), 'the conflict has ended').toMatchObject({ code: 4 });
  }, 60_000);

  it('does not replace the decision of a colleague that only the written region has', async () => {
    const cart = ['cart', 'decided'];
    apiServers.cut();
    for (const region of ['us', 'eu'])
      await atoll(['change', ...cart, '--set', `coupon=${region}`, '--region', region]);
    apiServers.heal();
    await atoll(['wait', '--converged']);
    const { version } = await json('get', ...cart);
    const { sides } = (await json('conflicts', 'show', ...cart)).conflicts[0]!;
    const [kept, lost] = [sides.find((side) => side.kept)!, sides.find((side) => !side.kept)!];
    const resolve = ['conflicts', 'resolve', ...cart, '--observed', version, '--write-in', 'eu'];
    apiServers.cut();
    const colleague = await atoll([...resolve, '--region', 'us', '--keep', kept.dot]);
    const late = await atoll([...resolve, '--region', 'us', '--keep', lost.dot]);
    apiServers.heal();
    expect([colleague.code, late.code]).toEqual([0, 4]);
  }, 60_000);

  it('restores a past conflict although another field was written, but not if its own was', async () => {
    const cart = ['cart', 'past'];
    apiServers.cut();
    for (const region of ['us', 'eu'])
      await atoll(['change', ...cart, '--set', `coupon=${region}`, '--region', region]);
    apiServers.heal();
    await atoll(['wait', '--converged']);
    const { version: outdated } = await json('change', ...cart, '--set', 'coupon=newer');
    await atoll(['change', ...cart, '--set', 'coupon=newest']);
    const { version } = await json('get', ...cart);
    await atoll(['change', ...cart, '--set', 'slot=noon', '--observed', version]);
    const [side] = (await json('conflicts', 'show', ...cart, '--past')).conflicts[0]!.sides;
    const resolve = ['conflicts', 'resolve', ...cart, '--past', '--keep', side!.dot, '--observed'];
    expect(await atoll([...resolve, outdated])).toMatchObject({ code: 4 });
    expect(await atoll([...resolve, version])).toMatchObject({ code: 0 });
    expect((await json('get', ...cart)).value).toEqual({ coupon: side!.region, slot: 'noon' });
  }, 60_000);

  it('accepts a version from before a transfer of escrow', async () => {
    const entity = { type: 'stock', id: 'restored' };
    const stock = [entity.type, entity.id];
    apiServers.cut();
    await atoll(['change', ...stock, '--set', 'name=tea', '--increment', 'units=1']);
    const { dot } = await json('change', ...stock, '--set', 'name=cup', '--region', 'eu');
    apiServers.heal();
    await atoll(['wait', '--converged']);
    const { version } = await json('get', ...stock);
    const operations = [{ field: 'units', op: 'transfer', to: 'eu', by: 1 }];
    await apiServers
      .at('us')
      .process.commands.handle({ entity, kind: 'update', operations }, { maxWaitMillis: 5_000 });
    expect((await atoll(['conflicts', 'resolve', ...stock, '--keep', dot, '--observed', version])).code).toBe(
      0,
    );
  }, 60_000);

  it('brings back a counter in the region of the delete', async () => {
    const order = ['order', 'restored'];
    await atoll(['change', ...order, '--increment', 'cents=5']);
    await atoll(['wait', '--converged']);
    apiServers.cut();
    await atoll(['delete', ...order, '--region', 'eu']);
    const { dot } = await json('change', ...order, '--increment', 'cents=2');
    apiServers.heal();
    await atoll(['wait', '--converged']);
    const { version } = await json('get', ...order);
    const resolve = ['conflicts', 'resolve', ...order, '--keep', dot, '--observed', version];
    expect((await atoll(resolve, endpoints.slice(0, 1))).err).toContain('must go to the region eu');
    const compressedTag = `"${version}-gzip"`;
    expect((await json(...resolve.with(-1, compressedTag))).dot).toMatch(/^eu/);
  }, 60_000);
});

describe('a command that changes the cluster', () => {
  it('only shows a handover without --apply', async () => {
    const written = await json('change', 'payment', '1', '--set', 'state=created', '--max-wait', '8000');
    const shard = String(written.dot).split(':')[1]!;
    await atoll(['handover', shard, '--to', 'us', '--apply']);
    const shown = await atoll(['handover', shard, '--to', 'eu']);
    expect(shown.out).toMatch(new RegExp(`^shard ${shard}: leader us, epoch .*\n${dryRunNote}\n$`));
    expect((await json('handover', shard, '--to', 'eu', '--apply')).leader).toBe('eu');
    const rejected = await atoll(['handover', shard, '--to', 'mars']);
    expect([rejected.code, rejected.err]).toEqual([2, expect.stringContaining('there is no region mars')]);
  }, 60_000);

  it('hands over all strong shards, unless a region is out of contact', async () => {
    const all = ['handover', '--all', '--to', 'us'];
    await json(...all, '--apply');
    expect((await atoll(all)).out).toBe('us leads all strong shards already\n');
    const shown = await atoll(['handover', '--all', '--to', 'eu']);
    expect(shown.out).toBe(
      `${[0, 1, 2, 3].map((shard) => `shard ${shard}: leader us\n`).join('')}${dryRunNote}\n`,
    );
    apiServers.cut();
    await vi.waitFor(async () => expect((await atoll(['status'])).code).toBe(3), apiServerStartMillisMax);
    const rejected = await atoll(['handover', '--all', '--to', 'eu', '--apply']);
    expect([rejected.code, rejected.err]).toEqual([3, expect.stringContaining('no heartbeats from')]);
  }, 60_000);

  it('only shows the escrow of a region without --apply', async () => {
    // A single unit is not shared among the regions.
    await atoll(['change', 'stock', '1', '--increment', 'units=1']);
    await expect(atoll(['escrow', 'drain', '--to', 'eu'])).rejects.toThrow(/required option '--region/);
    expect((await atoll(['escrow', 'drain', '--region', 'us', '--to', 'eu'])).out).toBe(
      `stock/1: us~1 may spend 1 and add 0\n1 counter\n${dryRunNote}\n`,
    );
    expect((await json('escrow', 'drain', '--region', 'us', '--to', 'eu')).applied).toBe(false);
    const resume = ['escrow', 'resume', '--region', 'us', '--apply'];
    expect((await atoll(resume)).out).toContain('us is not drained.');
    expect((await atoll(['escrow', 'drain', '--region', 'us', '--to', 'eu', '--apply'])).out).toContain(
      resume.join(' '),
    );
    expect((await atoll(['status'])).out).toContain(resume.join(' '));
    expect((await atoll(resume)).out).toContain('us requests shares again.');
    expect((await atoll(['status'])).out).not.toContain('drained');
  }, 60_000);

  it('drains more counters than a page has in one run', async () => {
    const us = createRegionClient({ region: 'us', url: endpoints[0]!.slice('us='.length) });
    const operations = [{ field: 'units', op: 'increment', by: 1 }];
    const ids = Array.from({ length: 520 }, (_, at) => `many/${at}`);
    for (const group of chunksOf(ids, 10))
      await Promise.all(
        group.map((id) =>
          us.change({ type: 'stock', id }, { operations }, { mutationId: newMutationId('us') }),
        ),
      );
    const drain = ['escrow', 'drain', '--region', 'us', '--to', 'eu'];
    expect((await atoll(drain)).out).toContain('and 320 more\n520 counters');
    expect(await json(...drain, '--apply')).toMatchObject({ found: 520, moved: 520 });
    expect(await json(...drain)).toMatchObject({ found: 0 });
    await atoll(['escrow', 'resume', '--region', 'us', '--apply']);
  }, 60_000);
});

describe('atoll type', () => {
  it('shows the consistency of types, and changes one', async () => {
    const shown = await atoll(['type', 'move', 'cart', '--to', 'strong']);
    expect(shown.out).toBe(`cart: eventual in 4 shards\n${dryRunNote}\n`);
    const moved = await atoll(['type', 'move', 'cart', '--to', 'strong', '--apply']);
    expect(moved.out).toBe('cart: strong in 4 shards\ncart is strong in all shards\n');
    expect((await atoll(['type', 'status'])).out).toContain('cart: strong in 4 shards (declared eventual)\n');
    const late = await atoll(['type', 'move', 'cart', '--to', 'strong', '--abort', '--apply']);
    expect([late.code, late.err]).toEqual([4, expect.stringContaining('move it back')]);
    expect((await atoll(['type', 'move', 'cart', '--to', 'eventual', '--apply'])).code).toBe(0);
    expect((await atoll(['type', 'move', 'stock', '--to', 'strong'])).err).toContain('bounded counter');
  }, 60_000);
});

describe('atoll region', () => {
  const plan = (...args: string[]): Promise<JsonResult> => json('region', ...args, '--voter');

  it('makes a voter a witness, and a replica again', async () => {
    const shown = await atoll(['region', 'add', 'eu', '--voter', '--witness']);
    expect(shown.out).toBe(`before: 1: eu, us\nafter:  2: eu (witness), us\n${dryRunNote}\n`);
    expect(await plan('add', 'eu', '--witness', '--apply')).toMatchObject({
      applied: true,
      after: { number: 2 },
    });
    // On a busy machine there may be several elections: every epoch of this membership counts.
    await vi.waitFor(async () => {
      const { out } = await atoll(['status']);
      expect(out).toMatch(/^us +2: eu \(witness\), us +4 of 4 +0 +(?:2\.\d+ × \d(?:, )?)+ *$/m);
    }, apiServerStartMillisMax);
    const same = await atoll(['region', 'add', 'eu', '--voter', '--witness', '--apply']);
    expect(same.out).toMatch(/nothing to change\n$/);
    expect(await plan('add', 'eu', '--apply')).toMatchObject({ applied: true, after: { number: 3 } });
  }, 90_000);

  it('removes one of two voters without a majority only with --stopped', async () => {
    await vi.waitFor(async () => {
      const { out } = await atoll(['status']);
      for (const region of ['us', 'eu'])
        expect(out).toMatch(
          new RegExp(`^${region} +3: eu, us +\\d of 4 +0 +(?:3\\.\\d+ × \\d(?:, )?)+ *$`, 'm'),
        );
    }, apiServerStartMillisMax);
    apiServers.cut();
    const remove = ['region', 'remove', 'eu', '--voter', '--apply', '--max-wait', '300'];
    expect((await atoll(remove)).code).toBe(3);
    expect(await plan('remove', 'eu', '--stopped')).toMatchObject({ applied: false });
    expect(await plan('remove', 'eu', '--stopped', '--apply')).toMatchObject({
      applied: true,
      after: { voters: [{ region: 'us' }] },
    });
    const written = await vi.waitFor(
      async () => {
        const one = await atoll(['change', 'payment', '2', '--set', 'state=alone', '--max-wait', '2000']);
        expect(one.err).toBe('');
        return one;
      },
      { timeout: apiServerStartMillisMax },
    );
    expect(written.out).toMatch(/^us: stored as us~1/);
  }, 120_000);

  it('rejects --witness for a removal, and needs --voter', async () => {
    await expect(atoll(['region', 'remove', 'eu', '--voter', '--witness'])).rejects.toThrow(/unknown option/);
    expect((await atoll(['region', 'add', 'eu'])).code).toBe(2);
  });
});

it('uses the first of several URLs of a region at which a process responds', async () => {
  const [first, closed] = [endpoints[0] ?? '', 'us=http://127.0.0.1:1'];
  const chosen = await readEndpoints({ endpoint: [closed, first, closed] });
  expect(chosen.map(({ region, url }) => `${region}=${url}`)).toEqual([first]);
});

describe('with an address that leads to another region or deployment', () => {
  const swapped = (): readonly string[] =>
    endpoints.map((one) => one.replace(/^\w+/, (name) => (name === 'us' ? 'eu' : 'us')));
  afterEach(() => void vi.unstubAllEnvs());

  it.each([
    'escrow drain --region eu --to eu --apply',
    'change cart misdirected --set coupon=A --region eu',
    'get cart misdirected --everywhere',
    'status',
    'wait --converged',
    'watch --region eu',
    'handover --all --to eu --apply',
    'region join eu --apply',
    'region remove eu --apply',
    'export cart --region eu',
  ])('atoll %s fails, and no region acts', async (command) => {
    const audited = (): number => apiServers.at('us').audited.length + apiServers.at('eu').audited.length;
    const before = audited();
    for (const { code, out, err } of [
      await atoll(command.split(' '), swapped()),
      await atoll([...command.split(' '), '--deployment', 'production']),
    ]) {
      expect([code, out]).toEqual([2, '']);
      expect(err).toMatch(/wrong_region.*leads to region '(us|eu)' of deployment 'default'/);
    }
    expect(audited()).toBe(before);
    expect((await atoll(['get', 'cart', 'misdirected', '--everywhere'])).code).toBe(4);
  });

  it('takes the deployment from ATOLL_DEPLOYMENT', async () => {
    vi.stubEnv('ATOLL_DEPLOYMENT', 'production');
    expect((await atoll(['status'])).err).toContain("of deployment 'production'");
    expect((await atoll(['type', 'status', '--deployment', 'default'])).code).toBe(0);
  });

  it.each(['region kill eu', 'link cut eu'])(
    'atoll %s leaves the development stack alone',
    async (command) => {
      const { code, err } = await atoll(command.split(' '));
      expect([code, err]).toEqual([2, expect.stringContaining('only on the development stack')]);
    },
  );

  it('--port-base selects the development stack although ATOLL_ENDPOINTS is set', async () => {
    vi.stubEnv('ATOLL_ENDPOINTS', endpoints.join(';'));
    await expect(readEndpoints({ portBase: 1 })).rejects.toThrow('no development stack is running');
  });
});

// The last test, because nothing more of this stream is stored afterwards.
it('atoll status names a stopped stream, and what to do about it', async () => {
  await atoll(['change', 'cart', 'forked', '--set', 'coupon=one', '--region', 'eu']);
  const signed = (): { readonly shard: number; readonly value: Uint8Array } | undefined =>
    [0, 1, 2, 3]
      .map((shard) => ({ shard, records: apiServers.clusters.cluster('eu').partition('eu', shard).records }))
      .flatMap(({ shard, records }) => records.map(({ value }) => ({ shard, value })))
      .find(({ value }) => Buffer.from(value).includes('"id":"forked"'));
  await vi.waitFor(() => expect(signed()).toBeDefined(), { timeout: 10_000 });
  const { shard, value } = signed()!;
  const other = Buffer.from(Buffer.from(value).toString().replace('"one"', '"two"'));
  const proofs = new OriginProofs({ region: 'eu', auth: testAuth('eu'), hashing: testHashing });
  const [proof] = proofs.create([testHashing.sha256Hex(other)]);
  injectRecord(apiServers.clusters.cluster('us'), 'eu', shard, { key: 'cart/forked', value: other, proof });
  await vi.waitFor(
    async () =>
      expect((await atoll(['status'])).out).toMatch(
        /us has stopped storing events at eu~\S+: eu has signed two different events/,
      ),
    { timeout: 10_000 },
  );
});

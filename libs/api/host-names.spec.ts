import type { LookupAddress } from 'node:dns';
import { isIP } from 'node:net';
import { afterEach, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { HostNames, predictHang, systemNameService, type HostNameError } from './host-names.js';

beforeEach(() => void vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] }));
afterEach(() => void vi.useRealTimers());

const hangMillis = 10_000;
const hourMillis = 3_600_000;
const dead = ['a', 'b', 'c', 'd', 'e'];

/** A resolver with two threads. A name without a record hangs, and then fails with `codeAfterHang`. */
function setUp(codeAfterHang = 'EAI_AGAIN') {
  const records = new Map<string, readonly string[]>();
  const begun: string[] = [];
  const hanging = { now: 0, most: 0 };
  const names = new HostNames({
    threads: 2,
    wouldHang: async (name) => !records.has(name),
    async lookUp(name) {
      begun.push(name);
      const addresses = records.get(name);
      if (addresses === undefined) {
        hanging.most = Math.max(hanging.most, (hanging.now += 1));
        await new Promise((resolve) => setTimeout(resolve, hangMillis));
        hanging.now -= 1;
        throw Object.assign(new Error(name), { code: codeAfterHang });
      }
      if (addresses.length === 0) throw Object.assign(new Error(name), { code: 'ENOTFOUND' });
      return addresses.map((address): LookupAddress => ({ address, family: isIP(address) }));
    },
  });
  /** The first address or the error code after this time. */
  const resultAfter = async (millis: number, name: string, family = 0): Promise<string | undefined> => {
    let result: string | undefined = 'waits';
    names.resolve(name, { family }, 1_500).then(
      ([first]) => (result = first?.address),
      (error: HostNameError) => (result = error.code),
    );
    await vi.advanceTimersByTimeAsync(millis);
    return result;
  };
  const unresolved = () => names.checkUnresolved().map(({ name, hasOldAddress }) => [name, hasOldAddress]);
  return { names, records, begun, hanging, resultAfter, unresolved };
}

describe('names without an answer', () => {
  it('have one lookup each, take turns on one thread, and do not delay another name', async () => {
    const { records, begun, hanging, resultAfter } = setUp();
    records.set('good', ['10.0.0.1']);
    for (let second = 0; second < 65; second += 1) {
      for (const name of dead) await resultAfter(200, name);
      expect(await resultAfter(0, 'good')).toBe('10.0.0.1');
    }
    expect(begun.filter((name) => name !== 'good')).toEqual([...dead, 'a', 'b']);
    expect(hanging.most).toBe(1);
  });

  it('do not delay a new address, nor a name that was unknown', async () => {
    const { records, resultAfter } = setUp();
    for (const name of dead) await resultAfter(0, name);
    for (const addresses of [['10.0.0.1'], [], ['10.0.0.2'], ['10.0.0.3']]) {
      records.set('postgres', addresses);
      expect(await resultAfter(0, 'postgres')).toBe(addresses[0] ?? 'ENOTFOUND');
    }
  });

  it('fail after the wait of the caller, and sooner when a lookup has ended without an answer', async () => {
    const { resultAfter } = setUp();
    expect(await resultAfter(1_499, 'a')).toBe('waits');
    expect(await resultAfter(1_500, 'a')).toBe('EAI_AGAIN');
    await vi.advanceTimersByTimeAsync(hangMillis);
    expect(await resultAfter(100, 'a')).toBe('EAI_AGAIN');
  });

  it('resolve at the first call after their name server is back', async () => {
    const { records, resultAfter } = setUp();
    await resultAfter(hangMillis, 'a');
    records.set('a', ['10.0.0.1']);
    expect(await resultAfter(0, 'a')).toBe('10.0.0.1');
  });
});

describe('the last address of a name', () => {
  it.each(['EAI_AGAIN', 'ENOTFOUND'])(
    'is used for an hour of lookups that hang and end with %s',
    async (code) => {
      const { records, resultAfter } = setUp(code);
      records.set('a', ['10.0.0.1']);
      await resultAfter(48 * hourMillis, 'a');
      records.delete('a');
      expect(await resultAfter(100, 'a')).toBe('10.0.0.1');
      expect(await resultAfter(0, 'a')).toBe('10.0.0.1');
      await vi.advanceTimersByTimeAsync(hourMillis);
      expect(await resultAfter(hangMillis, 'a')).toBe('10.0.0.1');
      expect(await resultAfter(100, 'a')).toBe('EAI_AGAIN');
    },
  );

  it('is forgotten when the name server does not know the name', async () => {
    const { records, resultAfter } = setUp();
    records.set('a', ['10.0.0.1']);
    await resultAfter(0, 'a');
    records.set('a', []);
    expect(await resultAfter(0, 'a')).toBe('ENOTFOUND');
  });

  it('is forgotten after 1,000 other names', async () => {
    const { records, resultAfter } = setUp();
    for (let index = 0; index <= 1_000; index += 1) {
      records.set(`n${index}`, ['10.0.0.1']);
      await resultAfter(0, `n${index}`);
    }
    records.clear();
    expect([await resultAfter(100, 'n1'), await resultAfter(1_500, 'n0')]).toEqual(['10.0.0.1', 'EAI_AGAIN']);
  });
});

describe('a lookup', () => {
  it('returns the addresses of the wanted family, in the form that a socket asks for', async () => {
    const { names, records, resultAfter } = setUp();
    records.set('both', ['fd00::1', '10.0.0.1']).set('old', ['10.0.0.1']);
    expect(await resultAfter(0, 'both', 4)).toBe('10.0.0.1');
    expect(await resultAfter(0, 'old', 6)).toBe('ENOTFOUND');
    const lookUp = (all: boolean) =>
      new Promise((resolve) => names.lookupWithin(1_000)('both', { all }, (...result) => resolve(result)));
    expect(await lookUp(false)).toEqual([null, 'fd00::1', 6]);
    expect(await lookUp(true)).toEqual([
      null,
      [
        { address: 'fd00::1', family: 6 },
        { address: '10.0.0.1', family: 4 },
      ],
    ]);
  });
});

describe('the list of unresolved names', () => {
  it('has a name whose lookup still hangs, until it resolves again without a new connection', async () => {
    const { records, resultAfter, unresolved } = setUp();
    records.set('a', ['10.0.0.1']);
    await resultAfter(0, 'a');
    expect(unresolved()).toEqual([]);
    records.delete('a');
    await resultAfter(1_500, 'a');
    expect(unresolved()).toEqual([['a', true]]);
    await vi.advanceTimersByTimeAsync(60_000);
    records.set('a', ['10.0.0.1']);
    expect(unresolved()).toEqual([['a', true]]);
    await vi.advanceTimersByTimeAsync(0);
    expect(unresolved()).toEqual([]);
  });

  it('drops a name that is not needed any more, such as that of a stopped process', async () => {
    const { records, resultAfter, unresolved } = setUp();
    records.set('gone', []);
    await resultAfter(29_000, 'gone');
    expect(unresolved()).toEqual([['gone', false]]);
    await vi.advanceTimersByTimeAsync(1_000);
    expect(unresolved()).toEqual([]);
  });
});

describe('the prediction of a lookup', () => {
  const kubernetes =
    'search shop.svc.cluster.local svc.cluster.local\nnameserver 10.0.0.10\noptions ndots:5\n';
  const office = '# search old.example\nsearch corp.example\n';
  const records = ['atoll.us.svc.cluster.local', 'us.corp.example', 'atoll.us.corp.example'];
  /** The name servers of these zones respond. All others are silent. */
  const responding = /(cluster\.local|^[^.]+\.(us\.)?corp\.example|\.test)$/;

  it.each([
    ['that a search domain resolves before a silent server is asked', kubernetes, 'atoll.us', false],
    ['that no search domain resolves, and whose server is silent', kubernetes, 'atoll.eu', true],
    ['without a dot that a search domain resolves', office, 'us', false],
    ['with a dot, whose silent server is asked before the search domain', office, 'atoll.us', true],
    ['that is unknown, and hangs with a search domain', office, 'atoll.test', true],
    ['that ends with a dot, and so has no search domain', office, 'atoll.test.', false],
    ['that is unknown everywhere', kubernetes, 'atoll.test', false],
    ['of the hosts file', office, 'Listed.eu', false],
    ['on a system without these files', undefined, 'atoll.eu', true],
  ])('is right for a name %s', async (_case, resolverSettings, name, hangs) => {
    const files: Record<string, string | undefined> = {
      '/etc/resolv.conf': resolverSettings,
      '/etc/hosts': resolverSettings && '10.0.0.1 listed.eu # atoll.eu',
    };
    const predicted = predictHang(name, {
      readFile: async (path) => files[path] ?? Promise.reject(new Error('no such file')),
      async query(queried) {
        if (records.includes(queried)) return;
        const code = responding.test(queried.replace(/\.$/, '')) ? 'ENOTFOUND' : 'ETIMEOUT';
        throw Object.assign(new Error(queried), { code });
      },
    });
    expect(await predicted).toBe(hangs);
  });
});

it('counts on two threads in a service, which may have set UV_THREADPOOL_SIZE too late', () => {
  vi.stubEnv('UV_THREADPOOL_SIZE', '64');
  onTestFinished(() => void vi.unstubAllEnvs());
  expect(systemNameService().threads).toBe(2);
});

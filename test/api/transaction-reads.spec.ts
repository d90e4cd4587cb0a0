import { randomUUID } from 'node:crypto';
import { describe, expect, it } from 'vitest';
import { AtollError, NoResponse, type Transaction } from '@atoll/client';
import { boundedCounter, counter, defineAtoll, entity, lastWriterWins } from '@atoll/schema';
import { useTwoRegions } from './two-regions.js';

const strong = { consistency: 'strong', partitionBy: { idBefore: ':' } } as const;
const schema = defineAtoll({
  entities: {
    account: entity({ ...strong, fields: { cents: counter(), note: lastWriterWins() } }),
    wallet: entity({ ...strong, fields: { cents: boundedCounter({ min: 0 }) } }),
    cart: entity({ fields: { views: counter() } }),
  },
});
type Tx = Transaction<typeof schema>;
const { client, regionOf } = useTwoRegions(schema);
const steady = { connectMillis: 60_000, timeoutMillis: 60_000 };
const one = { cents: { increment: 1 } };

/** A partition of its own. `calls` has the reads and commits of the session. */
function newBank(nearest: 'us' | 'eu' = 'us', timeoutMillis = steady.timeoutMillis) {
  const key = randomUUID();
  const atoll = client(nearest, { ...steady, timeoutMillis });
  const region = regionOf(atoll, nearest);
  const { readMany, transact } = region;
  const calls: string[] = [];
  const hooks: { local?: typeof readMany; beforeStrong?: () => Promise<void> } = {};
  region.readMany = async (type, ids, options) => {
    const isStrong = options?.consistency === 'strong';
    calls.push(`${isStrong ? 'strong' : 'local'} ${ids.length} ${type}`);
    if (isStrong) await hooks.beforeStrong?.();
    return ((!isStrong && hooks.local) || readMany)(type, ids, options);
  };
  region.transact = (changes, options) => {
    calls.push(changes.length > 0 ? 'commit' : 'check');
    return transact(changes, options);
  };
  const session = atoll.session({ request: { key: randomUUID(), user: 'ada', content: null } });
  const other = client('eu', steady).session();
  const [a, b] = [`${key}:a`, `${key}:b`];

  /** The account has 1 cent, but the nearest region still shows none. */
  async function fallBehind(): Promise<void> {
    const stale = await readMany('account', [a]);
    await other.account.update(a, one);
    hooks.local = async (type, ids, options) =>
      type === 'account' && ids[0] === a ? stale : readMany(type, ids, options);
  }
  const run = <T>(work: (tx: Tx) => Promise<T>) => session.transact(key, randomUUID(), work);
  return { key, a, b, region, session, other, calls, hooks, fallBehind, run };
}

describe('a transaction function without a conflict', { timeout: 60_000 }, () => {
  it.each(['us', 'eu'] as const)(
    'makes no strong read and one commit in %s, also after its own writes',
    async (nearest) => {
      const { a, b, calls, run } = newBank(nearest);
      for (const expected of [0, 1, 2]) {
        const cents = await run(async (tx) => {
          const { value } = await tx.account.read(a);
          await tx.wallet.read(b);
          tx.account.update(a, one);
          return value?.cents ?? 0;
        });
        expect([cents, calls.splice(0)]).toEqual([expected, ['local 1 account', 'local 1 wallet', 'commit']]);
      }
    },
  );

  it('reads from the leader, in the same run, once the nearest region has failed a read', async () => {
    const { a, b, calls, hooks, run } = newBank();
    hooks.local = () => Promise.reject(new AtollError('not_caught_up', 'behind', { retryable: true }));
    await run(async (tx) => {
      for (const id of [a, b]) await tx.account.read(id);
      tx.account.update(a, one);
    });
    expect(calls).toEqual(['local 1 account', 'strong 1 account', 'strong 1 account', 'commit']);
  });
});

describe('a first run that reads stale data', { timeout: 60_000 }, () => {
  it.each<[string, (tx: Tx, ids: { a: string; b: string }) => unknown]>([
    ['its result', () => 'stale'],
    ['its error', () => Promise.reject(new Error('stale'))],
    ['a rejected value', (tx, { b }) => tx.account.update(b, { cents: { increment: 0.5 } })],
    ['an unknown field', (tx, { b }) => tx.account.update(b, { missing: 1 } as never)],
    ['a rejected spend', (tx, { b }) => tx.wallet.update(b, { cents: { spend: 1 } })],
    ['a write to another partition', (tx) => tx.account.update('elsewhere:a', one)],
    ['a read of another partition', (tx) => tx.account.read('elsewhere:a')],
    ['a read of an eventual type', (tx, { b }) => tx.entities('cart' as 'account').read(b)],
    ['a read of an unknown type', (tx, { b }) => tx.entities('missing' as 'account').read(b)],
    ['a result that is too large', () => 'x'.repeat(3_000)],
  ])('does not give the caller %s', async (_, decideFromStale) => {
    const { a, b, fallBehind, run } = newBank();
    await fallBehind();
    const result = await run(async (tx) =>
      (await tx.account.read(a)).value ? 'fresh' : decideFromStale(tx, { a, b }),
    );
    expect(result).toBe('fresh');
  });

  it('does not give the caller the error of a write that must wait for a failed one', async () => {
    const { a, b, region, session, fallBehind, run } = newBank('us', -1);
    region.change = () =>
      Promise.reject(Object.assign(new NoResponse('lost', true), { code: 'deadline_exceeded' }));
    await expect(session.account.update(b, { note: 'busy' })).rejects.toMatchObject({ retryable: true });
    await fallBehind();
    const result = await run(async (tx) =>
      (await tx.account.read(a)).value ? 'fresh' : tx.account.update(b, { note: 'idle' }),
    );
    expect(result).toBe('fresh');
  });

  it('does not give the caller a rejection that follows an attempt without a response', async () => {
    const { a, region, fallBehind, run } = newBank();
    await fallBehind();
    const { transact } = region;
    region.transact = () => {
      region.transact = transact;
      return Promise.reject(new NoResponse('lost', true));
    };
    const result = await run(async (tx) =>
      (await tx.account.read(a)).value ? 'fresh' : tx.account.update('elsewhere:a', one),
    );
    expect(result).toBe('fresh');
  });

  it('does not make the next run depend on another partition', async () => {
    const { a, calls, fallBehind, run } = newBank();
    await fallBehind();
    await run(
      async (tx) => void ((await tx.account.read(a)).value ?? (await tx.account.read('elsewhere:a'))),
    );
    expect(calls.filter((call) => call.startsWith('strong'))).toEqual(['strong 1 account']);
  });

  it('is followed by a run whose reads are all requested at once', async () => {
    const { key, a, b, calls, hooks, fallBehind, run } = newBank();
    await fallBehind();
    const bothSent = Promise.withResolvers<void>();
    let strongReads = 0;
    hooks.beforeStrong = () => (++strongReads === 2 && bothSent.resolve(), bothSent.promise);
    await run(async (tx) => {
      for (const id of [a, b, `${key}:c`]) await tx.account.read(id);
      await tx.wallet.read(a);
      tx.account.update(b, one);
    });
    expect(calls.slice(4)).toEqual(['commit', 'strong 3 account', 'strong 1 wallet', 'commit']);
  });

  it('is followed by a run that reads only when it is ready to', async () => {
    const { a, other, fallBehind, run } = newBank();
    await fallBehind();
    let runs = 0;
    await run(async (tx) => {
      if (++runs < 5) await other.account.update(a, one);
      await tx.account.read(a);
    });
    expect(runs).toBe(2);
  });

  it('leaves no read for the next run to check, unless that run makes it too', async () => {
    const { a, b, other, fallBehind, run } = newBank();
    await fallBehind();
    let runs = 0;
    await run(async (tx) => {
      runs += 1;
      if (!(await tx.account.read(a)).value) await tx.account.read(b);
      else if (runs === 2) await other.account.update(b, one);
    });
    expect(runs).toBe(2);
  });
});

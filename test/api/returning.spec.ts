import { describe, expect, expectTypeOf, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { sentValueBytesMax } from '@atoll/api/limits.js';
import { serverTime, type Written } from '@atoll/client';
import { createRegionClient } from '@atoll/client/admin';
import { combineRegions } from '@atoll/client/internal';
import { OperatingError } from '@atoll/core/errors.js';
import { counter, defineAtoll, entity, lastWriterWins, multiValue } from '@atoll/schema';
import { MemoryApiServers } from './memory-api-servers.js';
import { useTwoRegions } from './two-regions.js';

const fields = { title: lastWriterWins(z.string()), at: lastWriterWins(z.iso.datetime()), votes: counter() };
const schema = defineAtoll({
  entities: {
    card: entity({ fields }),
    order: entity({ fields, consistency: 'strong' }),
    poster: entity({
      fields: { ...fields, text: multiValue(z.string(), { merge: () => 'x'.repeat(sentValueBytesMax) }) },
    }),
    bid: entity({
      fields: {
        ...fields,
        price: multiValue(z.number(), { merge: (prices) => Math.max(...prices.map(Number)) }),
      },
    }),
  },
});
type Region = 'us' | 'eu';

const { servers, client, everywhere } = useTwoRegions(schema);
/** A slow response on a busy machine must not cause a failover. */
const steady = { connectMillis: 60_000 };
const sessionIn = (region: Region, key?: string) =>
  client(region, steady).session({ request: key ? { key, user: 'ada', content: '' } : undefined });
const vote = { votes: { increment: 1 } };

describe('a write with returning', () => {
  it('has the value and the version of a read, with all fields or the listed ones', async () => {
    const { card } = sessionIn('us');
    const created = await card.create('new', { title: 'Plan', at: serverTime() }, { returning: true });
    const { value, version } = await card.read('new');
    expect(value?.at).toMatch(/^\d{4}-/);
    expect(created).toMatchObject({ value, version, changed: true, syncing: false });

    const updated = await card.update('new', { votes: 5 }, { basedOn: created, returning: ['votes'] });
    expect(updated.value).toEqual({ votes: 5 });
    expectTypeOf(updated.value).toEqualTypeOf<{ readonly votes: number } | null | undefined>();
    const changed = await card.change('new', { field: 'votes', op: 'increment', by: 1 }, { returning: true });
    expect(changed.value).toEqual({ ...value, votes: 6 });

    const plain = await card.update('new', vote);
    expectTypeOf(plain).toEqualTypeOf<Written>();
    expect(plain).not.toHaveProperty('value');
  });

  it('has the value of a strong write, in the region of the leader and in the other one', async () => {
    for (const [before, region] of (['us', 'eu', 'us', 'eu'] as const).entries()) {
      const { order } = sessionIn(region);
      const { value } = await order.update('1', vote, { returning: ['votes'] });
      expect(value).toEqual({ votes: before + 1 });
    }
  });

  it('has the present value in a retry, which can ask for other fields', async () => {
    const first = await sessionIn('us', 'retried').card.update('retried', vote);
    await sessionIn('us').card.update('retried', vote);
    const { version } = await sessionIn('us').card.read('retried');
    const retry = () => sessionIn('us', 'retried').card.update('retried', vote, { returning: ['votes'] });
    expect(await retry()).toMatchObject({ replayed: true, dot: first.dot, value: { votes: 2 }, version });

    await sessionIn('us').card.delete('retried');
    expect(await retry()).toMatchObject({ replayed: true, value: null });
  });

  it('has the result of a merge function, and a version that can replace the siblings', async () => {
    const basedOn = await sessionIn('us').bid.read('1');
    servers.cut();
    await sessionIn('us').bid.update('1', { price: 3 }, { basedOn });
    await sessionIn('eu').bid.update('1', { price: 7 }, { basedOn });
    servers.heal();
    await everywhere(({ bid }) => bid.read('1'));
    const { bid } = sessionIn('us');
    const merged = await bid.update('1', vote, { returning: true });
    expect(merged.value?.price).toBe(7);
    const { value } = await bid.update('1', { price: 1 }, { basedOn: merged, returning: true });
    expect(value?.price).toBe(1);
  });

  it('is syncing if the region is missing a write of the session', async () => {
    servers.cut();
    const earlier = sessionIn('us');
    await earlier.card.update('behind', vote);
    const atoll = client('eu', steady);
    const { card } = atoll.session({ token: earlier.token });
    const written = await card.update('behind', vote, { returning: true, maxWaitMillis: 50 });
    expect(written).toMatchObject({ syncing: true, value: { votes: 1 } });
  });

  it('succeeds without a value that a gRPC client could not receive', async () => {
    const basedOn = await sessionIn('us').poster.read('1');
    servers.cut();
    for (const region of ['us', 'eu'] as const)
      await sessionIn(region).poster.update('1', { text: region }, { basedOn });
    servers.heal();
    await everywhere(({ poster }) => poster.read('1', { select: [] }));
    const { poster } = sessionIn('us');
    expect((await poster.update('1', vote, { returning: true })).value === undefined).toBe(true);
    expect((await poster.update('1', vote, { returning: ['votes'] })).value).toEqual({ votes: 2 });
  });

  it('succeeds without a value if the leader has made the write, but this region cannot store it', async () => {
    const three = await MemoryApiServers.started([], { us: schema, eu: schema, ap: schema });
    onTestFinished(() => three.stop());
    const ap = createRegionClient({ region: 'ap', url: (await three.listen('ap')).base });
    onTestFinished(() => ap.close());
    const { order } = combineRegions<typeof schema>([ap], { nearest: 'ap', ...steady }).session();
    expect((await order.update('1', vote, { returning: true })).dot).not.toMatch(/^ap/);

    // As a database whose disk is full.
    const database = three.databases.get('ap')!;
    database.commit = () => {
      throw new OperatingError('unavailable', 'the database rejects writes');
    };
    const written = await order
      .update('1', vote, { returning: true, maxWaitMillis: 2_000 })
      .finally(() => Reflect.deleteProperty(database, 'commit'));
    expect(written).toMatchObject({ value: undefined, replayed: false });
    const read = await order.read('1', { consistency: 'strong' });
    expect(read).toMatchObject({ value: { votes: 2 }, version: written.version });
  });

  it('is rejected before the write for an unknown field, and where it is not supported', async () => {
    const session = sessionIn('us');
    const change = { type: 'order', id: 'rejected', update: vote, returning: true } as const;
    const noOption = { code: 'invalid_request', message: expect.stringContaining('no option "returning"') };
    await expect(
      // @ts-expect-error the type has no such field
      session.order.update('rejected', vote, { returning: ['vote'] }),
    ).rejects.toMatchObject({ code: 'unknown_field', problem: { errors: [{ path: '/returning' }] } });
    await expect(
      // @ts-expect-error a name needs an array
      session.order.update('rejected', vote, { returning: 'votes' }),
    ).rejects.toMatchObject({ code: 'invalid_request' });
    // @ts-expect-error a delete returns no value
    await expect(session.order.delete('rejected', { returning: true })).rejects.toMatchObject(noOption);
    await expect(session.batch([change])).rejects.toMatchObject(noOption);
    await expect(session.transact([change])).rejects.toMatchObject(noOption);
    expect(await session.order.read('rejected')).toMatchObject({ version: '-' });
  });
});

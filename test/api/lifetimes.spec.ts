import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { boundedCounter, defineAtoll, entity, lastWriterWins, maxRegister } from '@atoll/schema';
import { useTwoRegions } from './two-regions.js';

const fields = { note: lastWriterWins(z.string()), endsAt: maxRegister() };
const deadline = { fields, historyDays: 7, onDelete: 'delete-wins', expires: { at: 'endsAt' } } as const;
const schema = defineAtoll({
  entities: {
    viewing: entity({ fields }),
    booking: entity({ fields, consistency: 'strong' }),
    login: entity(deadline),
    device: entity({ fields: { login: lastWriterWins(z.string(), { references: 'login' }) } }),
  },
});
const { servers, client, everywhere, atoll } = useTwoRegions(schema);
const reason = 'ticket 17';

it('finds no login after its deadline, although its JSON was kept', async () => {
  const session = client('us').session();
  const endsAt = Date.now() + 1_000;
  await session.login.create('a', { note: 'ada', endsAt });
  await session.device.create('phone', { login: 'a' });
  // The second read keeps the JSON.
  for (let read = 0; read < 3; read += 1) expect((await session.login.read('a')).value?.note).toBe('ada');
  await expect.poll(() => Date.now() > endsAt).toBe(true);
  expect((await session.login.read('a')).value).toBeNull();
  expect((await session.login.readMany(['a']))[0]?.value).toBeNull();
  expect((await session.device.read('phone', { include: { login: true } })).included.login).toBeNull();
  await expect(session.login.update('a', { note: 'x' })).rejects.toMatchObject({
    code: 'precondition_failed',
  });
  await session.login.delete('a');
  expect((await session.login.list()).entities).toEqual([]);
});

it('lists the ids with a prefix, on all pages', async () => {
  const { viewing } = client('us').session();
  const ids = ['l:', 'l:1', 'l:2', 'l:\u{10FFFF}x'];
  for (const id of [...ids, 'l', 'l9', 'l;', 'm:1']) await viewing.create(id, {});
  const listed: string[] = [];
  for await (const { id } of viewing.listAll({ prefix: 'l:', pageSize: 2 })) listed.push(id);
  expect(listed).toEqual(ids);
  for (const prefix of ['', undefined, null])
    await expect(viewing.list({ prefix: prefix as never })).rejects.toMatchObject({
      code: 'invalid_request',
    });
});

describe('eraseAll', () => {
  it('erases deleted entities too, and those of another region, and fails while a region is away', async () => {
    const us = client('us', { timeoutMillis: 1_500 }).session();
    await us.batch(
      Array.from({ length: 220 }, (_, at) => ({
        type: 'viewing' as const,
        id: `ada:${at || ''}`,
        update: { note: 'secret' },
      })),
    );
    await us.viewing.update('adam:1', { note: 'stays' });
    await us.viewing.delete('ada:7');
    servers.cut();
    await client('eu').session().viewing.update('ada:only-in-eu', { note: 'secret' });
    await expect(us.viewing.eraseAll({ prefix: 'ada:', reason })).rejects.toMatchObject({
      code: 'not_converged',
      message: expect.stringContaining('eu did not respond'),
    });
    servers.heal();

    const { viewing } = client('us').session();
    expect(await viewing.eraseAll({ prefix: 'ada:', reason, dryRun: true })).toBe(221);
    expect(await viewing.eraseAll({ prefix: 'ada:', reason })).toBe(221);
    // Without a token, and without waiting.
    const inEu = client('eu').session().viewing;
    expect((await inEu.list({ prefix: 'ada' })).entities.map(({ id }) => id)).toEqual(['adam:1']);
    for (const id of ['ada:', 'ada:7', 'ada:only-in-eu'])
      expect(JSON.stringify(await inEu.history(id))).not.toMatch('secret');

    expect(await inEu.eraseAll({ prefix: 'ada:', reason })).toBe(0);
    await inEu.create('ada:7', { note: 'again' });
    await inEu.delete('ada:7');
    expect(await viewing.eraseAll({ prefix: 'ada:', reason })).toBe(1);
  });

  it('fails if the erasures do not reach the other region', async () => {
    const { viewing } = client('us', { timeoutMillis: 1_500 }).session();
    await viewing.create('one-way:1', { note: 'secret' });
    await everywhere(async () => undefined);
    const database = servers.databaseOf('us');
    const erasing = viewing.eraseAll({ prefix: 'one-way:', reason });
    servers.delay(100);
    await expect.poll(() => database.entities.get('viewing/one-way:1')?.value, { interval: 1 }).toBeNull();
    servers.cut();
    await expect(erasing).rejects.toMatchObject({ code: 'not_converged' });
    servers.delay(5);
  });

  it('erases a strong type', async () => {
    const { booking } = client('eu').session();
    for (const id of ['cy❤️1', 'cy❤️2']) await booking.create(id, { note: 'secret' });
    expect(await booking.eraseAll({ prefix: 'cy❤️', reason })).toBe(2);
    expect((await client('us').session().booking.list()).entities).toEqual([]);
  });

  it.each(['', 'ada', 'ada:1', 'Zoë', 'Zoe\u0308', '谢英', undefined, 17])(
    'rejects the prefix %j',
    async (prefix) => {
      const erasing = client('us')
        .session()
        .viewing.eraseAll({ prefix: prefix as never, reason });
      await expect(erasing).rejects.toMatchObject({ code: 'invalid_request' });
    },
  );

  it('is a command of the CLI, which only counts without --apply', async () => {
    await client('eu').session().viewing.create('bob:1', {});
    const command = ['erase-all', 'viewing', 'bob:', '--reason', reason, '--region', 'us'];
    expect(await atoll(...command)).toMatchObject({
      code: 0,
      out: expect.stringContaining('would erase 1 entity'),
    });
    expect(await atoll(...command, '--apply')).toMatchObject({
      code: 0,
      out: expect.stringContaining('erased 1 entity'),
    });
    servers.cut();
    expect(await atoll(...command, '--apply', '--max-wait', '600')).toMatchObject({
      code: 5,
      err: expect.stringContaining('eu did not respond'),
    });
  });
});

it.each([
  [{ expires: '59m' }, "from '1h'"],
  [{ expires: '1.5h' }, "from '1h'"],
  [{ expires: 90 }, "from '1h'"],
  [{ expires: null }, "from '1h'"],
  [{ expires: '40000d' }, "from '1h'"],
  [{ expires: '90d', historyDays: undefined }, 'needs historyDays'],
  [{ expires: false, purge: true, historyDays: undefined }, 'needs historyDays'],
  [{ purge: 'yes' }, 'true or false'],
  [{ expires: { at: 'note' } }, 'maxRegister'],
  [{ expires: new Date() }, "from '1h'"],
  [{ purge: false }, 'always purged'],
  [{ onDelete: 'update-wins' }, 'delete-wins'],
  [{ consistency: 'strong' }, 'eventual'],
  [{ fields: { ...fields, units: boundedCounter({ min: 0 }) } }, 'bounded counters'],
])('rejects the options %j', (options, message) => {
  expect(() => entity({ ...deadline, ...(options as object) })).toThrow(message);
});

import { expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { AtollError } from '@atoll/client';
import { OperatingError } from '@atoll/core/errors.js';
import { counter, defineAtoll, entity, lastWriterWins, multiValue } from '@atoll/schema';
import { useTwoRegions } from './two-regions.js';

let merges = 0;
const merge = (values: readonly (string | null)[]): string => {
  merges += 1;
  return values.toSorted().join('+');
};
const note = entity({
  fields: { title: lastWriterWins(z.string()), likes: counter(), tags: multiValue(z.string(), { merge }) },
});
const { client, servers, everywhere, atoll: cli } = useTwoRegions(defineAtoll({ entities: { note } }));
const patient = { connectMillis: 30_000, timeoutMillis: 60_000 };

it('a read in a frame equals a lone read after each change, and repeats no work in between', async () => {
  const [us, eu] = [client('us', patient).session(), client('eu', patient).session()];
  const expectSameInFrames = async (value: object | null): Promise<void> => {
    await everywhere((session) => session.note.read('1'));
    const readTogether = () => Promise.all(Array.from({ length: 20 }, () => us.note.read('1')));
    const lone = await us.note.read('1');
    expect(lone.value).toEqual(value);
    expect(await readTogether()).toEqual(Array(20).fill(lone));
    const before = merges;
    expect(await readTogether()).toEqual(Array(20).fill(lone));
    expect(merges).toBe(before);
  };
  await us.note.update('1', { title: 'Tea "€" \u{1f375}' });
  await expectSameInFrames({ title: 'Tea "€" \u{1f375}', likes: 0, tags: null });
  const basedOn = await us.note.read('1');
  servers.cut();
  await us.note.update('1', { title: 'Tea', tags: 'a' }, { basedOn });
  await eu.note.update('1', { likes: { increment: 2 }, tags: 'b' }, { basedOn });
  servers.heal();
  await expectSameInFrames({ title: 'Tea', likes: 2, tags: 'a+b' });
  const parts = await Promise.all([us.note.read('1', { select: ['likes'] }), us.note.read('1')]);
  expect(parts.map(({ value }) => Object.keys(value ?? {}).length)).toEqual([1, 3]);
  expect(await cli('erase', 'note', '1', '--reason', 'ticket', '--apply')).toMatchObject({ code: 0 });
  await expectSameInFrames(null);
});

it('a read of a missing entity builds no error, alone or in a frame', async () => {
  const built: unknown[] = [];
  const watched = new Proxy(Error, {
    construct(target, given, subclass) {
      const error: Error = Reflect.construct(target, given, subclass);
      if (error.message.includes('nothing-')) built.push(error.message);
      return error;
    },
  });
  for (const subclass of [AtollError, OperatingError]) {
    Object.setPrototypeOf(subclass, watched);
    onTestFinished(() => void Object.setPrototypeOf(subclass, Error));
  }
  const { note } = client('us', patient).session();
  const reads = [
    await note.read('nothing-1'),
    ...(await Promise.all([2, 3].map((n) => note.read(`nothing-${n}`)))),
  ];
  expect(reads).toMatchObject([1, 2, 3].map((n) => ({ id: `nothing-${n}`, value: null, region: 'us' })));
  expect(built).toEqual([]);
});

it('a session shows its members as its own properties', () => {
  expect(Object.keys(client('us').session())).toEqual(expect.arrayContaining(['batch', 'transact', 'token']));
});

import { expect, it } from 'vitest';
import { useTwoRegions } from '../two-regions.js';
import schema from './schema.js';

const { servers, client, everywhere } = useTwoRegions(schema);
const tea = { field: 'lines', op: 'at', key: 'tea', then: { op: 'increment', by: 1 } } as const;
const internal = /carried|deleteCount/;

it('shows no client the numbers that events carry for merging', { timeout: 60_000 }, async () => {
  const [us, eu] = [client('us').session().order, client('eu').session().order];
  const converge = () => everywhere((session) => session.order.read('1'));
  await us.change('1', tea);
  await converge();
  servers.cut();
  const responses: unknown[] = [await eu.delete('1'), await eu.change('1', tea), await us.change('1', tea)];
  servers.heal();
  await converge();
  const open = await us.conflicts({ id: '1' });
  responses.push(open, await us.change('1', tea), await us.history('1'), await converge());
  const past = await us.conflicts({ id: '1', state: 'past' });
  const feed = us.follow('1', { after: 'beginning' });
  for (let count = 0; count < 5; count += 1) responses.push((await feed.next()).value);
  await feed.return?.();
  await expect.poll(() => servers.publishedIn('us', 'order').length, { timeout: 20_000 }).toBeGreaterThan(2);

  const stored = servers.databaseOf('us').shards.flatMap(({ histories }) => histories.get('order/1') ?? []);
  const texts = stored.map(({ bytes }) => Buffer.from(bytes).toString());
  expect(texts.filter((text) => internal.test(text)).length).toBeGreaterThan(1);
  expect([open, past].map(({ conflicts }) => conflicts.length)).toEqual([1, 1]);
  expect(JSON.stringify([responses, past, servers.publishedIn('us', 'order')])).not.toMatch(internal);
});

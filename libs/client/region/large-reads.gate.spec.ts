/** Calls of the client whose entities have 20 MB together, which is more than one request can carry. */
import { describe, expect, it, vi } from 'vitest';
import { z } from 'zod';
import { relist } from '../feeds/relist.js';
import { contextOf } from '../face/connect-atoll.js';
import { defineAtoll, entity, lastWriterWins } from '@atoll/schema';
import { useTwoRegions } from '@atoll/test/api/two-regions.js';

const fields = { text: lastWriterWins(z.string()), state: lastWriterWins(z.string()) };
const schema = defineAtoll({
  entities: {
    note: entity({ fields }),
    deed: entity({ fields, consistency: 'strong' }),
    link: entity({ fields: { note: lastWriterWins(z.string(), { references: 'note' }) } }),
  },
});

const { servers, client, regionOf, everywhere } = useTwoRegions(schema);
const patient = { connectMillis: 600_000, timeoutMillis: 600_000, requestMillis: 600_000 };
const session = (region: 'us' | 'eu' = 'us') => client(region, patient).session();
const ids = Array.from({ length: 500 }, (_, index) => String(1_000 + index));
const textOf = (id: string): string => id.repeat(10_000);
const hasItsText = (id: string, value: { readonly text: string | null } | null | undefined): boolean =>
  value?.text === textOf(id);

describe('500 entities of 40 KB', { timeout: 120_000 }, () => {
  it.each(['note', 'deed'] as const)('of the type %s are written by one batch', async (type) => {
    const outcomes = await session().batch(ids.map((id) => ({ type, id, update: { text: textOf(id) } })));
    expect(outcomes.filter(({ ok }) => ok)).toHaveLength(ids.length);
    await everywhere<unknown>((one) => one[type].list({ limit: 1 }));
  });

  it.each([
    ['note', 'eventual'],
    ['note', 'quorum'],
    ['deed', 'strong'],
  ] as const)('of the type %s are read by readMany at level %s', async (type, consistency) => {
    const reads = await session('eu')[type].readMany(ids, { consistency } as object);
    expect(reads.filter(({ id, value }) => hasItsText(id, value)).map(({ id }) => id)).toEqual(ids);
  });

  it('take one rejected request, and then two of half the size', async () => {
    const atoll = client('us', patient);
    const readMany = vi.spyOn(regionOf(atoll, 'us'), 'readMany');
    await atoll.session().note.readMany(ids);
    expect(readMany.mock.calls.map(([, some]) => some.length)).toEqual([500, 250, 250]);
  });

  it('are included in a page', async () => {
    const writer = session();
    await writer.batch(ids.map((id) => ({ type: 'link', id, update: { note: id } })));
    const { entities } = await writer.link.list({ limit: 500, include: { note: true } });
    expect(entities.filter(({ id, included }) => hasItsText(id, included.note?.value))).toHaveLength(500);
  });

  it('are delivered by a feed that begins with their values', async () => {
    const { failover } = contextOf(client('us', patient));
    const listed: string[] = [];
    for await (const { id } of relist(failover, {
      type: 'note',
      ids,
      isNew: () => true,
      expired: 'beginning',
    }))
      listed.push(id);
    expect(listed).toEqual(ids);
  });

  it('have their small conflicts on one page', async () => {
    servers.cut();
    for (const region of ['us', 'eu'] as const)
      await session(region).batch(ids.map((id) => ({ type: 'note', id, update: { state: region } })));
    servers.heal();
    const [page] = await everywhere((one) => one.note.conflicts({ limit: 500 }));
    expect(page?.conflicts.map(({ entityId }) => entityId)).toEqual(ids);
  });
});

it('does not split a read because one id is too long', async () => {
  const atoll = client('us', patient);
  const readMany = vi.spyOn(regionOf(atoll, 'us'), 'readMany');
  await expect(atoll.session().note.readMany(['a', 'b', 'x'.repeat(1_000)])).rejects.toThrow('/ids/2');
  expect(readMany).toHaveBeenCalledOnce();
});

import { join } from 'node:path';
import { Parser } from '@asyncapi/parser';
import { Ajv } from 'ajv';
import { describe, expect, expectTypeOf, it } from 'vitest';
import { z } from 'zod';
import { buildCli } from '@atoll/cli/cli.js';
import { newMutationId, topicOf, type PublishedEvent } from '@atoll/client';
import { counter, defineAtoll, entity } from '@atoll/schema';
import { useTwoRegions } from '../two-regions.js';
import { expectCloudEvent } from './expect-cloud-event.js';
import schema from './schema.js';

const { servers, doors, client, everywhere } = useTwoRegions(schema);
const patience = { timeout: 20_000 };
const title = (value: string) => ({ field: 'title', op: 'set', value }) as const;
const placed = { name: 'OrderPlaced', data: { total: 7 } } as const;
const stored = { name: 'OrderPlaced', data: { total: 7, currency: 'EUR' } };
const traceparent = `00-${'a'.repeat(32)}-${'b'.repeat(16)}-01`;
const topic = (type: string, id: string) =>
  servers.publishedIn('us', type).filter(({ subject }) => subject === id);

async function atoll(...args: readonly string[]): Promise<{ code: number; out: string }> {
  const result = { code: -1, out: '' };
  const print = (text: string): void => void (result.out += text);
  const cli = buildCli({
    streams: { out: print, err: print },
    signalExitCode: () => undefined,
    onExit: (code) => (result.code = code),
  });
  await cli.parseAsync(args, { from: 'user' });
  return result;
}

const inUs = (...args: readonly string[]) => atoll(...args, '--endpoint', `us=${doors.us.url}`);
const erase = (id: string) => inUs('erase', 'order', id, '--reason', 'ticket', '--apply');

describe('the name and the metadata of a write', { timeout: 60_000 }, () => {
  it('are in the history and the feed of each region, until an erasure', async () => {
    const { order } = client('us').session();
    await order.change('1', title('Tea'), {
      event: placed,
      metadata: { correlationId: 'c1', none: undefined },
    });
    await order.delete('1', { event: { name: 'Cancelled', data: 'late' } });
    const shown = () =>
      everywhere(async (session) => {
        // First, because a feed from the beginning does not wait for the session.
        const { entries } = await session.order.history('1');
        const feed = session.order.follow('1', { after: 'beginning' });
        const changes = [(await feed.next()).value, (await feed.next()).value] as unknown[];
        await feed.return?.();
        return [changes, entries.toReversed()];
      });
    const expected = [{ event: stored, metadata: { correlationId: 'c1' } }, { event: { name: 'Cancelled' } }];
    expect((await shown()).flat()).toMatchObject(Array(4).fill(expected));
    expect((await inUs('history', 'order', '1')).out).toContain('deleted, event Cancelled "late"');
    await erase('1');
    expect(JSON.stringify(await shown())).not.toMatch(/OrderPlaced|Cancelled|correlationId/);
  });

  it.each(['us', 'eu'] as const)('belong to one part of a transaction or a batch in %s', async (region) => {
    const session = client(region).session();
    const change = { field: 'coins', op: 'increment', by: 1 } as const;
    const [a, b, c] = [`p:a-${region}`, `p:b-${region}`, `p:c-${region}`] as const;
    await session.transact([
      { type: 'account', id: a, change, event: { name: 'Paid', data: 1 } },
      { type: 'account', id: b, change, metadata: { part: 'b' } },
    ]);
    await session.batch([{ type: 'account', id: c, change, event: { name: 'Paid', data: 2 } }]);
    await expect
      .poll(
        () =>
          [a, b, c]
            .flatMap((id) => topic('account', id))
            .map(({ type, data }) => [type, data.eventData, data.metadata]),
        patience,
      )
      .toEqual([
        ['Paid', 1, {}],
        ['updated', null, { part: 'b' }],
        ['Paid', 2, {}],
      ]);
    expect(topic('account', a)[0]!.id).not.toBe(topic('account', b)[0]!.id);
  });

  it('differ in a retry: other metadata is the same command, and another event is not', async () => {
    const request = { key: newMutationId('us'), user: 'ada', content: [] };
    const place = (total: number, attempt: string) =>
      client('us')
        .session({ request })
        .order.change('2', title('Tea'), {
          event: { name: 'OrderPlaced', data: { total } },
          metadata: { attempt },
        });
    await place(7, '1');
    expect(await place(7, '2')).toMatchObject({ replayed: true });
    await expect(place(8, '3')).rejects.toMatchObject({ code: 'mutation_reused' });
  });

  it.each([
    ['/event/name', { event: { name: 'erased', data: null } }],
    ['/event/data/total', { event: { name: 'OrderPlaced', data: { total: '7' } } }],
    ['/event/data', { event: { name: 'Cancelled', data: 'a'.repeat(70_000) } }],
    ['/metadata/long', { metadata: { long: 'a'.repeat(257) } }],
    ['/metadata', { metadata: Object.fromEntries([...'abcdefghijklmnopq'].map((key) => [key, ''])) }],
  ])('are rejected with the path %s', async (path, options) => {
    const { order } = client('us').session();
    await expect(order.change('3', title('Tea'), options as never)).rejects.toMatchObject({
      problem: { errors: [{ path }] },
    });
    expect((await order.read('3')).value).toBeNull();
  });

  it('have the types of the schema, which cannot declare a built-in name', () => {
    type Placed = Extract<PublishedEvent<typeof schema.entities.order>, { type: 'OrderPlaced' }>;
    expectTypeOf<Placed['data']['eventData']>().toEqualTypeOf<{ total: number; currency: string }>();
    expectTypeOf<keyof NonNullable<Placed['data']['value']>>().toEqualTypeOf<
      'title' | 'lines' | 'tags' | 'extras' | 'place' | 'units'
    >();
    // @ts-expect-error the event belongs to another type
    expectTypeOf(() => client('us').session().draft.delete('1', { event: placed })).toBeFunction();
    const type = entity({ fields: { count: counter() }, events: { erased: z.null() } });
    expect(() => defineAtoll({ entities: { type } })).toThrow("invalid name 'erased'");
  });
});

it('records are CloudEvents, and fit the document that the parser of AsyncAPI accepts', async () => {
  const { order } = client('us').session({ traceparent, user: 'ada' });
  const id = 'ä "4"';
  await order.change(id, { field: 'place', op: 'set', value: [1, 2] }, { event: placed });
  expect(await inUs('publish', 'order')).toEqual({ code: 0, out: expect.stringContaining('as actor us~1') });
  await order.change(id, title('a'.repeat(20_000)));
  await order.delete(id);
  await expect.poll(() => topic('order', id), patience).toHaveLength(4);
  await erase(id);
  await expect
    .poll(() => topic('order', id), patience)
    .toMatchObject([
      {
        type: 'OrderPlaced',
        source: '/atoll/default/order',
        traceparent,
        data: { user: 'ada', schemaVersion: 1 },
      },
      { type: 'updated', data: { cause: 'snapshot' } },
      { type: 'updated', data: { valueOmitted: true } },
      { type: 'deleted' },
      { type: 'erased' },
    ]);

  const { out } = await atoll('asyncapi', join(import.meta.dirname, 'schema.ts'), '--deployment', 'staging');
  expect(out + JSON.stringify(topic('order', id))).not.toContain('cardNumber');
  const { document, diagnostics } = await new Parser().parse(out);
  expect(diagnostics.filter(({ severity }) => Number(severity) <= 1)).toEqual([]);
  expect(
    document
      ?.channels()
      .all()
      .map((channel) => channel.address()),
  ).toEqual(['order', 'account'].map((type) => topicOf(type, 'staging')));
  const ajv = new Ajv({ strict: false, validateFormats: false }).addSchema(JSON.parse(out) as object, 'api');
  for (const record of topic('order', id)) {
    expectCloudEvent(record);
    ajv.validate(`api#/channels/order/messages/${record.type}/payload`, record);
    expect(ajv.errors).toBeNull();
  }
}, 60_000);

it('a type without publish has no records, and cannot be published', async () => {
  await client('us').session().draft.change('1', title('Plan'));
  expect((await inUs('publish', 'draft')).out).toContain('draft is not published');
  expect(topic('draft', '1')).toEqual([]);
});

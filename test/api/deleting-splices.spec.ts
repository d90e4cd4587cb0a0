import { describe, expect, it } from 'vitest';
import { addWinsMap, defineAtoll, entity, text } from '@atoll/schema';
import { useTwoRegions } from './two-regions.js';

const fields = { body: text(), chapters: addWinsMap(text()) };
const { client, doors, servers, regionOf, everywhere } = useTwoRegions(
  defineAtoll({
    entities: {
      note: entity({ fields }),
      contract: entity({ fields, consistency: 'strong', partitionBy: { idBefore: ':' } }),
    },
  }),
);
const newSession = () => client('us', { connectMillis: 30_000, timeoutMillis: 60_000 }).session();
const bodiesOf = (id: string) => everywhere(async ({ note }) => (await note.read(id)).value?.body);
const deleteFirst = { splice: { index: 0, delete: 1, insert: '' } };
const required = { code: 'observed_required', retryable: false };

describe('a splice that deletes', { timeout: 60_000 }, () => {
  it('deletes no other character after a failover', async () => {
    const before = newSession();
    await before.note.create('failover', { body: 'abc' });
    await bodiesOf('failover');
    servers.cut();
    const written = await before.note.update('failover', {
      body: { splice: { index: 0, delete: 0, insert: 'X' } },
    });
    await doors.us.close();

    // A client with an open connection could not know whether us has received its request.
    const { note } = newSession();
    const update = { body: deleteFirst };
    await expect(note.update('failover', update)).rejects.toMatchObject({ ...required, region: 'eu' });
    await expect(note.update('failover', update, { ifUnchanged: written })).rejects.toMatchObject({
      code: 'precondition_failed',
    });
    servers.heal();
    await note.update('failover', update, { basedOn: written });
    await doors.us.open();
    expect(await bodiesOf('failover')).toEqual(['abc', 'abc']);
  });

  it.each([
    ['a text', { body: deleteFirst }, { body: 'c' }],
    ['a map', { chapters: { at: { one: deleteFirst } } }, { chapters: { one: 'c' } }],
  ])('needs a version in each kind of write: %s', async (name, update, value) => {
    const id = `acme:${name}`;
    const session = newSession();
    const { contract } = session;
    const created = await contract.create(id, { body: 'abc', chapters: { set: { one: 'abc' } } });
    const change = { type: 'contract', id, update } as const;
    await expect(contract.update(id, update, { ifExists: true })).rejects.toMatchObject(required);
    await expect(session.transact([change])).rejects.toMatchObject(required);
    expect(await session.batch([change], { settled: true })).toMatchObject([{ ok: false, error: required }]);

    const written = await contract.update(id, update, { ifUnchanged: created });
    await session.transact([{ ...change, basedOn: written }]);
    expect((await contract.read(id, { consistency: 'strong' })).value).toMatchObject(value);
  });

  it('needs a version in a dry run', async () => {
    const { version } = await newSession().note.create('dry', { body: 'abc' });
    const operations = [{ field: 'body', op: 'splice', ...deleteFirst.splice }];
    const { outcomes } = await regionOf(client('us'), 'us').dryRun(
      [undefined, version].map((observed) => ({
        type: 'note',
        id: 'dry',
        changes: [{ operations, observed }],
      })),
    );
    expect(outcomes).toMatchObject([{ ok: false, error: required }, { ok: true }]);
  });
});

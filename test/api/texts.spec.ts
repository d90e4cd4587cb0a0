import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { applyUpdate, Doc, encodeStateAsUpdate, encodeStateVector } from 'yjs';
import { createRegionClient, type RegionClient } from '@atoll/client/admin';
import { newMutationId } from '@atoll/client';
import type { FieldOperation } from '@atoll/api/types.js';
import { addWinsMap, counter, defineAtoll, entity, text } from '@atoll/schema';
import { MemoryApiServers, apiServerStartMillisMax } from './memory-api-servers.js';

const fields = { body: text(), views: counter() };
const schema = defineAtoll({
  entities: {
    note: entity({ fields }),
    book: entity({ fields: { body: addWinsMap(text()) } }),
    contract: entity({ fields, consistency: 'strong' }),
  },
});

let servers: MemoryApiServers;
let us: RegionClient;
beforeAll(async () => {
  servers = await MemoryApiServers.started([], { us: schema, eu: schema });
  const listening = await servers.listen('us');
  us = createRegionClient({ region: 'us', url: listening.base });
}, apiServerStartMillisMax);
afterAll(async () => {
  us?.close();
  await servers?.stop();
}, apiServerStartMillisMax);

const base64 = (bytes: Uint8Array) => Buffer.from(bytes).toString('base64');
const splice = (index: number, remove: number, insert: string) =>
  ({ field: 'body', op: 'splice', index, delete: remove, insert }) as const;
const change = (id: string, operation: FieldOperation, observed?: string) =>
  us.change({ type: 'note', id }, { operations: [operation], observed }, { mutationId: newMutationId('us') });
const bodyOf = async (id: string) => (await us.read({ type: 'note', id })).value?.body;

/** Applies what the document is missing, and returns the answer. */
async function catchUp(id: string, doc: Doc) {
  const { entities } = await us.readMany('note', [id], { texts: { body: base64(encodeStateVector(doc)) } });
  const { update, stateVector } = entities[0]!.texts!.body!;
  applyUpdate(doc, Buffer.from(update, 'base64'));
  return { update, stateVector, value: entities[0]!.value };
}

describe('a splice with an observed version', () => {
  it('is rejected if the text has changed since', async () => {
    const { version } = await change('friday', splice(0, 0, 'Do not ship on Friday'));
    await change('friday', splice(0, 0, 'Note: '), version);

    await expect(change('friday', splice(15, 6, 'Monday'), version)).rejects.toMatchObject({
      code: 'precondition_failed',
    });
    expect(await bodyOf('friday')).toBe('Note: Do not ship on Friday');
  });

  it.each([
    ['note', (operation: FieldOperation) => operation],
    ['book', ({ field, ...then }: FieldOperation) => ({ field, op: 'at', key: 'first', then })],
  ])('is rejected also after an update of the text in the same change of a %s', async (type, wrap) => {
    const write = (operations: readonly FieldOperation[], observed?: string) =>
      us.change(
        { type, id: 'both' },
        { operations: operations.map(wrap), observed },
        { mutationId: newMutationId('us') },
      );
    const first = await write([splice(0, 0, 'Do not ship on Friday')]);
    const second = await write([splice(0, 0, 'Note: ')]);
    const update = { field: 'body', op: 'update', update: base64(encodeStateAsUpdate(new Doc())) };

    await expect(write([update, splice(15, 6, 'Monday')], first.version)).rejects.toMatchObject({
      code: 'precondition_failed',
    });
    await write([update, splice(21, 6, 'Monday')], second.version);
  });

  it('lands where its writer saw it if only another field has changed', async () => {
    const { version } = await change('monday', splice(0, 0, 'Do not ship on Friday'));
    await change('monday', { field: 'views', op: 'increment', by: 1 });

    await change('monday', splice(15, 6, 'Monday'), version);
    expect(await bodyOf('monday')).toBe('Do not ship on Monday');
  });
});

describe('a read with texts', () => {
  it('returns only what the document is missing, and the state vector of the region', async () => {
    const doc = new Doc();
    const { version } = await change('long', splice(0, 0, 'a'.repeat(3_000)));
    await catchUp('long', doc);
    await change('long', splice(1, 2_998, 'tea'), version);

    const { update, stateVector, value } = await catchUp('long', doc);
    expect([doc.getText('text').toString(), value?.body]).toEqual(['ateaa', 'ateaa']);
    expect(update.length).toBeLessThan(100);
    expect(stateVector).toBe(base64(encodeStateVector(doc)));
  });

  it('returns the document of a deleted entity, so that an editor can continue', async () => {
    const doc = new Doc();
    await change('gone', splice(0, 0, 'old'));
    await catchUp('gone', doc);
    await us.remove({ type: 'note', id: 'gone' }, { mutationId: newMutationId('us') });

    const { value, stateVector } = await catchUp('gone', doc);
    expect([value, doc.getText('text').toString()]).toEqual([null, '']);
    doc.getText('text').insert(0, 'new');
    const update = base64(encodeStateAsUpdate(doc, Buffer.from(stateVector, 'base64')));
    await change('gone', { field: 'body', op: 'update', update });
    expect(await bodyOf('gone')).toBe('new');
  });

  it.each([
    ['two ids', ['1', '2'], { body: '' }, 'invalid_request'],
    ['an unknown field', ['1'], { title: '' }, 'unknown_field'],
    ['a field that is not a text field', ['1'], { views: '' }, 'invalid_request'],
    ['text that is no base64', ['1'], { body: '!' }, 'invalid_request'],
    [
      'a state vector that ends early',
      ['1'],
      { body: base64(Uint8Array.of(255, 255, 255, 7, 1)) },
      'invalid_request',
    ],
  ])('rejects %s', async (_, ids, texts, code) => {
    await expect(us.readMany('note', ids, { texts })).rejects.toMatchObject({ code });
  });

  it('rejects the level strong, whose answer comes from another region', async () => {
    const read = us.readMany('contract', ['1'], { texts: { body: '' }, consistency: 'strong' });
    await expect(read).rejects.toMatchObject({ code: 'level_not_available' });
  });
});

it('a feed without values still has the version, and says that an entity is deleted', async () => {
  const feed = await us.changes({ type: 'note', id: 'fed', values: false });
  const notifications = feed[Symbol.asyncIterator]();
  const { version } = await change('fed', splice(0, 0, 'tea'));
  expect((await notifications.next()).value).toMatchObject({ value: null, version, cause: 'local' });
  await us.remove({ type: 'note', id: 'fed' }, { mutationId: newMutationId('us') });
  expect((await notifications.next()).value).toMatchObject({ value: null, cause: 'deleted' });
  feed.stop();
});

import { beforeEach, describe, expect, it } from 'vitest';
import { Doc, encodeStateAsUpdate } from 'yjs';
import { encodeBase64 } from '@atoll/core/encoding/base64.js';
import { addWinsMap, defineAtoll, entity, text } from '@atoll/schema';
import { MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import type { Command, FieldOperation } from '../ports/commands.js';

const wait = { maxWaitMillis: 3_000 };
const ref = { type: 'note', id: '1' };
const fields = { body: text(), pages: addWinsMap(text()) };
const types = defineAtoll({ entities: { note: entity({ fields }) } }).entityTypes;

let world: MemoryWorld;
beforeEach(async () => {
  world = await MemoryWorld.started({ regions: ['us', 'eu'], types, shards: 1 });
  await world.clock.advance(5_000);
});

const send = (region: string, operation: FieldOperation, more: Partial<Command> = {}) =>
  world.run(
    world
      .region(region)
      .commands.handle({ entity: ref, kind: 'update', operations: [operation], ...more }, wait),
  );
const read = (region: string) => world.run(world.region(region).reader.read(ref, wait));
const create = (region: string, value: string) =>
  send(region, { field: 'body', op: 'set', value }, { ifMatch: 'absent' });
const save = async (region: string, value: string) =>
  send(region, { field: 'body', op: 'set', value }, { observed: (await read(region)).seen });
const conflicts = async () =>
  (await world.run(world.region('us').conflicts.page({ ...ref, state: 'open', limit: 10 }))).conflicts;

async function duringPartition(work: () => Promise<unknown>): Promise<void> {
  world.links.isolate('us', ['eu']);
  await work();
  world.links.healAll();
  await world.clock.advance(15_000);
}

it.each([
  ['one line', ' ', [{ decision: 'user', sides: [{ kept: true }, { kept: true }] }]],
  ['distant lines', '\n\n', []],
])(
  'keeps the edits of two users in %s of a text that both regions have created',
  async (_, gap, expected) => {
    const textOf = (who: string, room: string, the: string) =>
      [`${who} meet`, `in room ${room},`, `with ${the} cake.`].join(gap);
    await duringPartition(async () => {
      for (const region of ['us', 'eu']) await create(region, textOf('We', 'four', 'teh'));
      await save('us', textOf('All of us', 'four', 'the'));
      await save('eu', textOf('We', 'nine', 'teh'));
    });
    expect((await read('eu')).value?.body).toBe(textOf('All of us', 'nine', 'the'));
    expect(await conflicts()).toMatchObject(expected);
  },
);

it('lists unequal creations of a text as a conflict, until a user saves it', async () => {
  await duringPartition(() => create('us', 'tea').then(() => create('eu', 'milk')));
  expect(await conflicts()).toMatchObject([{ field: 'body', sides: [{ kept: true }, { kept: true }] }]);
  await save('us', 'tea');
  expect(await conflicts()).toEqual([]);
});

describe('the status names a text with 80% of', () => {
  const problems = async () => (await world.run(world.region('us').status.read())).problems;
  const warning = (field: string) => ({
    severity: 'warning',
    problem: expect.stringMatching(new RegExp(`^note/1 has 80% of the Yjs items or clients .* '${field}'`)),
    remedy: expect.stringContaining('new id'),
  });

  /** Each character is typed before the previous one, so it is an item of its own. */
  function typeBackwards(doc: Doc, count: number): string {
    doc.transact(() => {
      for (let at = 0; at < count; at += 1) doc.getText('text').insert(0, 'a');
    });
    return encodeBase64(encodeStateAsUpdate(doc));
  }

  it('its items', async () => {
    const doc = new Doc();
    await send('us', { field: 'body', op: 'update', update: typeBackwards(doc, 25_000) });
    expect(await problems()).toEqual([]);
    await send('us', { field: 'body', op: 'update', update: typeBackwards(doc, 600) });
    expect(await problems()).toMatchObject([warning('body')]);
  });

  it('its clients, even in a map', async () => {
    const doc = new Doc();
    doc.transact(() => {
      for (let at = 0; at < 4_000; at += 1) {
        doc.clientID = at + 1;
        doc.getText('text').insert(at, 'a');
      }
    });
    const then = { op: 'update', update: encodeBase64(encodeStateAsUpdate(doc)) };
    await send('us', { field: 'pages', op: 'at', key: 'a', then });
    expect(await problems()).toMatchObject([warning('pages')]);
  });
});

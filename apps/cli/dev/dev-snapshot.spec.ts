import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { PassThrough } from 'node:stream';
import { afterAll, beforeAll, beforeEach, describe, expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { createRegionClient, type RegionClient } from '@atoll/client/admin';
import { counter, defineAtoll, entity, lastWriterWins, type addWinsMap } from '@atoll/schema';
import { MemoryApiServers, apiServerStartMillisMax } from '@atoll/test/api/memory-api-servers.js';
import { CommittedSnapshot } from '../schema/committed-snapshot.js';
import { createOutput } from '../terminal/output.js';
import { DevSnapshot, type DevSnapshotOptions } from './dev-snapshot.js';

type Fields = Record<string, Parameters<typeof addWinsMap>[0]>;
const required = lastWriterWins(z.string(), { required: true });
const fields = { customerId: lastWriterWins(z.int()), title: required };
/** Only `order` has events. */
const schemaOf = (order: Fields, draft: Fields = fields) =>
  defineAtoll({ entities: { order: entity({ fields: order }), draft: entity({ fields: draft }) } });
const typesOf = (order: Fields, draft?: Fields) => [...schemaOf(order, draft).entityTypes.values()];
const withString = { ...fields, customerId: lastWriterWins(z.string()) };

let servers: MemoryApiServers;
let region: RegionClient;
beforeAll(async () => {
  servers = await MemoryApiServers.started([], { us: schemaOf(fields), eu: schemaOf(fields) });
  region = createRegionClient({ region: 'us', url: (await servers.listen('us')).base });
  const operations = [{ field: 'title', op: 'set', value: 'Tea' }];
  await region.change({ type: 'order', id: '1' }, { operations }, { mutationId: 'first-order' });
}, 2 * apiServerStartMillisMax);
afterAll(async () => {
  region.close();
  await servers.stop();
});

let directory: string;
let printed: string;
let committed: CommittedSnapshot;
beforeEach(() => {
  [directory, printed] = [mkdtempSync(join(tmpdir(), 'atoll-dev-')), ''];
  committed = new CommittedSnapshot(join(directory, 'atoll.config.ts'), undefined);
  return () => rmSync(directory, { recursive: true });
});

function open(options: Partial<DevSnapshotOptions>): DevSnapshot {
  const print = (text: string): void => void (printed += text);
  const output = createOutput('text', { out: print, err: print });
  const defaults = { persist: undefined, terminal: undefined, regions: [region], committed, output };
  return new DevSnapshot({ ...defaults, ...options });
}

/** Starts with a schema. Returns a function that saves a changed schema. */
async function start(options: Partial<DevSnapshotOptions> = {}, first: Fields = fields) {
  const snapshot = open(options);
  const save = async (order: Fields, draft?: Fields, signal = new AbortController().signal) =>
    snapshot.keep(await snapshot.check(typesOf(order, draft), signal));
  await save(first);
  return save;
}

describe('the check of `atoll dev`', () => {
  it('allows any change of a type without events', async () => {
    const save = await start();
    await save(fields, { customerId: counter() });
    expect(printed).toBe('');
  });

  it('assumes events in a region that does not respond', async () => {
    const killed = createRegionClient({ region: 'eu', url: 'http://127.0.0.1:1' });
    onTestFinished(() => killed.close());
    const save = await start({ regions: [region, killed] });
    await expect(save(fields, withString)).rejects.toThrow('draft.customerId');
  });

  it('asks about a changed value type until the answer is yes', async () => {
    const terminal = new PassThrough();
    const save = await start({ terminal });
    terminal.write('\nn\n');
    await expect(save(withString)).rejects.toThrow('not accepted');
    expect(printed).toMatch(/order\.customerId no longer accepts every integer.*Accept these changes\?/s);
    terminal.write('y\n');
    await save(withString);
    await save(withString);
    expect(printed.match(/Accept these/g)).toHaveLength(2);
  });

  it('asks about the rename of a required field, and allows its undo', async () => {
    const terminal = new PassThrough();
    const save = await start({ terminal });
    terminal.write('y\n');
    await save({ customerId: fields.customerId, name: required });
    expect(printed).toMatch(/order\.title is removed\. Its stored values vanish/);
    terminal.write('y\n');
    await save(fields);
  });

  it('stops asking when the schema is saved again', async () => {
    const save = await start({ terminal: new PassThrough() });
    const saved = new AbortController();
    const asking = save(withString, fields, saved.signal);
    await expect.poll(() => printed).toContain('Accept these');
    saved.abort();
    await expect(asking).rejects.toThrow('not accepted');
  });

  it('does not ask about a rejected change', async () => {
    const save = await start({ terminal: new PassThrough() });
    await expect(save({ ...fields, customerId: counter() })).rejects.toThrow(/rejected: .*Undo this change/s);
  });

  it('asks before the start about changes that delete data, and only about these', async () => {
    const persist = mkdtempSync(join(directory, 'data-'));
    await start({ persist });
    const terminal = new PassThrough();
    const order = entity({ fields: withString, historyDays: 7, expires: true });
    const types = [...defineAtoll({ entities: { order } }).entityTypes.values()];
    const { signal } = new AbortController();
    terminal.write('n\n');
    await expect(open({ persist, terminal }).checkRetention(types, signal)).rejects.toThrow('not accepted');
    expect(printed).toMatch(/order now expires.*order changes historyDays/s);
    expect(printed).not.toContain('customerId');
    terminal.write('y\n');
    await open({ persist, terminal }).checkRetention(types, signal);
    const afterStart = open({ persist }).check(types, signal);
    await expect(afterStart).rejects.toThrow('`atoll schema update --accept order.customerId`');
  });

  it('without a terminal, accepts what the committed snapshot has, also at a start with earlier data', async () => {
    const persist = mkdtempSync(join(directory, 'data-'));
    await start({ persist });
    await expect(start({ persist }, withString)).rejects.toThrow(
      '`atoll schema update --accept order.customerId`',
    );
    committed.update(typesOf(withString), ['order.customerId']);
    await start({ persist }, withString);
    expect(printed).toMatch(/order\.customerId.*They are accepted/s);
  });
});

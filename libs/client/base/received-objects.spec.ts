import { randomUUID } from 'node:crypto';
import { PassThrough } from 'node:stream';
import { describe, expect, it } from 'vitest';
import schema, { unique } from '@atoll/test/api/sign-up-schema.js';
import { useTwoRegions } from '@atoll/test/api/two-regions.js';
import { operationsOf } from './operations-of.js';
import { receivedWith } from './received-objects.js';

const { client } = useTwoRegions(schema);
const sessionWith = (content: unknown, key?: string) =>
  client('us', { connectMillis: 30_000, timeoutMillis: 60_000 }).session({
    request: { key, user: 'ada', content },
  });
const rejection = /came with the request.*\{ set: … \}.*change\(\)/;

describe.each([undefined, 'key'])('the content of a request with the key %s', { timeout: 60_000 }, (key) => {
  const body = { email: { set: 'admin' } };
  const [type, id] = ['user', 'u:1'] as const;
  const writes: Record<string, (session: ReturnType<typeof sessionWith>) => Promise<unknown>> = {
    create: (session) => session.user.create(id, body),
    update: (session) => session.user.update(id, body),
    'a shallow copy': (session) => session.user.update(id, { ...body }),
    batch: (session) => session.batch([{ type, id, update: body }]),
    transact: (session) => session.transact([{ type, id, create: body }]),
    'tx.create': (session) => session.transact('u', 'edit', async (tx) => tx.user.create(id, body)),
    'tx.update': (session) => session.transact('u', 'edit', async (tx) => tx.user.update(id, body)),
    'unique.create': (session) => session.unique(unique).create(id, body),
    'unique.update': (session) => session.unique(unique).update(id, body),
  };

  it.each(Object.entries(writes))('is no operator in %s', async (_, write) => {
    await expect(write(sessionWith(['PUT', '/users/1', body], key))).rejects.toThrow(rejection);
  });

  it('is an operator in another session', async () => {
    sessionWith(body, key);
    const other = sessionWith(null);
    const { value } = await other.user.update(`u:${randomUUID()}`, body, { returning: true });
    expect(value?.email).toBe('admin');
  });
});

describe('an object of a request', () => {
  const body = {
    lines: { tea: { increment: 1 } },
    list: [[{ set: 1 }]],
    counts: { set: 3 },
    edit: { index: 0, delete: 0, insert: 'a' },
  };
  const convert = (fields: object) => operationsOf(fields, { isReceived: receivedWith(body) });

  it.each([
    { lines: { at: body.lines } },
    { lines: { at: { ...body.lines } } },
    { lines: { at: { shop: { at: { tea: body.lines.tea } } } } },
    { any: body.list[0]![0] },
  ])('is no operator in %j', (fields) => {
    expect(() => convert(fields)).toThrow(rejection);
  });

  it.each([
    { any: { set: body.lines.tea } },
    { any: body.list },
    { tags: { add: body.list[0] } },
    { lines: { at: body.counts } },
    { text: { splice: body.edit } },
    body.counts,
  ])('stays a value, a list of keys or a list of fields in %j', (fields) => {
    expect(convert(fields)).toEqual(operationsOf(structuredClone(fields)));
  });

  it.each(['splice', 'reserve', 'transfer'])('cannot replace the operator %s, as its argument', (name) => {
    expect(() => convert({ text: { [name]: { op: 'set', value: 'admin' } } })).toThrow('no argument "op"');
  });
});

describe('the search for the objects of a request', () => {
  const operator = { set: 'admin' };

  it('ends in a cycle, and visits a shared object once', () => {
    const cycle: Record<string, unknown> = { operator };
    cycle['self'] = cycle;
    let shared: unknown = cycle;
    for (let level = 0; level < 100; level += 1) shared = [shared, shared];
    expect(receivedWith(shared)(operator)).toBe(true);
  });

  it('finds an object at any depth, and behind any number of others', () => {
    let deep: unknown = operator;
    for (let level = 0; level < 100_000; level += 1) deep = { deep };
    expect(receivedWith([...Array.from({ length: 100_000 }, () => ({})), deep])(operator)).toBe(true);
  });

  it('looks into maps, sets, sparse arrays and objects without a prototype', () => {
    const sparse = Object.assign([], { [2 ** 32 - 2]: Object.assign(Object.create(null), { operator }) });
    expect(receivedWith(new Map([['key', new Set([sparse])]]))(operator)).toBe(true);
  });

  it('does not look into buffers, streams and getters', () => {
    const content = {
      file: Object.assign(Buffer.alloc(8), { operator }),
      stream: Object.assign(new PassThrough(), { operator }),
      get lazy() {
        return operator;
      },
    };
    expect(receivedWith(content)(operator)).toBe(false);
  });
});

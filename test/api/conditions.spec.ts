import { describe, expect, it } from 'vitest';
import schema, { unique } from './sign-up-schema.js';
import { useTwoRegions } from './two-regions.js';

const { client } = useTwoRegions(schema);
const newSession = () => client('us', { connectMillis: 30_000, timeoutMillis: 60_000 }).session();
const invalid = { code: 'invalid_request', retryable: false };
let ids = 0;

async function newUser() {
  const session = newSession();
  const id = `u:${(ids += 1)}`;
  await session.user.create(id, { email: id });
  const expectUnwritten = async () =>
    expect((await session.user.read(id, { consistency: 'strong' })).value?.email).toBe(id);
  return { session, id, expectUnwritten };
}

describe('a safeguard without its argument', { timeout: 60_000 }, () => {
  const reads = [undefined, null, '', {}, { version: undefined }, { version: null }, { version: '' }];

  it.each([
    ...[...reads, { version: '*' }].map((ifUnchanged) => ({ ifUnchanged })),
    ...reads.map((basedOn) => ({ basedOn })),
    ...[undefined, null, ''].map((missing) => ({ ifExists: missing })),
  ] as object[])('is rejected in each kind of write: %o', async (options) => {
    const { session, id, expectUnwritten } = await newUser();
    const change = { type: 'user', id, update: { email: 'other' }, ...options } as const;
    for (const write of [
      () => session.user.update(id, change.update, options),
      () => session.user.change(id, { field: 'email', op: 'set', value: 'other' }, options),
      () => session.user.delete(id, options),
      () => session.batch([change]),
      () => session.transact([change]),
      () => session.unique(unique).update(id, change.update, options),
    ])
      await expect(write()).rejects.toMatchObject(invalid);
    await expectUnwritten();
  });

  it.each([null, ''].flatMap((missing) => [{ acks: missing }, { consistency: missing }]) as object[])(
    'is rejected as a level: %o',
    async (options) => {
      const { session, id, expectUnwritten } = await newUser();
      await expect(session.user.update(id, { email: 'other' }, options)).rejects.toMatchObject(invalid);
      await expectUnwritten();
    },
  );

  it('is rejected where the write would ignore it', async () => {
    const { session, id, expectUnwritten } = await newUser();
    const options = { ifUnchanged: { version: '-' } } as object;
    await expect(session.user.create('u:new', { email: 'a' }, options)).rejects.toMatchObject(invalid);
    await expect(session.unique(unique).update(id, { email: 'b' }, options)).rejects.toMatchObject(invalid);
    expect(() => session.unique({ ...unique, fields: [] })).toThrow('at least one field');
    await expectUnwritten();
  });

  it('is not lost as the getter of a class', async () => {
    const { session, id } = await newUser();
    class Options {
      get ifUnchanged() {
        return { version: '-' };
      }
    }
    await expect(session.user.update(id, { email: 'other' }, new Options())).rejects.toMatchObject({
      code: 'precondition_failed',
    });
  });
});

describe('a safeguard that a write would ignore', { timeout: 60_000 }, () => {
  it.each([{ ifMatch: '-' }, { ifUnchange: { version: '-' } }, { ack: 'all' }] as object[])(
    'is rejected as an unknown option: %o',
    async (options) => {
      const { session, id, expectUnwritten } = await newUser();
      const change = { type: 'user', id, update: { email: 'other' } } as const;
      for (const write of [
        () => session.user.create('u:unknown', change.update, options),
        () => session.user.update(id, change.update, options),
        () => session.user.delete(id, options),
        () => session.batch([{ ...change, ...options }]),
        () => session.batch([change], options),
        () => session.transact([{ ...change, ...options }]),
        () => session.transact([change], options),
        () => session.unique(unique).update(id, change.update, options),
      ])
        await expect(write(), String(write)).rejects.toMatchObject(invalid);
      await expectUnwritten();
    },
  );

  it.each([{ delete: 1 }, { update: {}, restoring: 'false' }, { update: {}, acks: 'all' }])(
    'is rejected in a change: %o',
    async (change) => {
      const { session, id } = await newUser();
      const write = session.batch([{ type: 'user', id, ifExists: true, ...change } as never]);
      await expect(write).rejects.toMatchObject(invalid);
    },
  );

  it('is not named in the error of an update without a field, which is based on a missing entity', async () => {
    const { user } = newSession();
    const basedOn = await user.read('u:missing');
    await expect(user.update('u:missing', { name: undefined }, { basedOn })).rejects.toMatchObject({
      ...invalid,
      message: expect.stringContaining('no field to write') as string,
    });
  });

  it.each([
    ['ifExists', { email: 'a' }, { ifExists: true }, 'precondition_failed'],
    ['an update without a field', {}, {}, 'invalid_request'],
  ])('holds beside the read of a missing entity: %s', async (_name, fields, options, code) => {
    const { session, id } = await newUser();
    const strong = { consistency: 'strong' } as const;
    await session.user.update(id, fields, { ...options, ifUnchanged: await session.user.read(id, strong) });
    await session.user.delete(id);
    const read = await session.user.read(id, strong);
    await expect(session.user.update(id, fields, { ...options, ifUnchanged: read })).rejects.toMatchObject({
      code,
    });
    await expect(
      session.user.update('u:never', fields, { ...options, ifUnchanged: { version: '-' } }),
    ).rejects.toMatchObject({ code });
    await expect(
      session.user.update(id, fields, { ifExists: true, ifUnchanged: { version: read.version } }),
    ).rejects.toMatchObject(invalid);
    expect((await session.user.read(id, strong)).value).toBeNull();
  });
});

import { beforeAll, describe, expect, it, vi } from 'vitest';
import { newMutationId, ValueTaken, type Session } from '@atoll/client';
import schema, { unique } from '@atoll/test/api/unique-schema.js';
import { useTwoRegions } from '@atoll/test/api/two-regions.js';

const { servers, client, regionOf } = useTwoRegions(schema);
/** A slow response on a busy machine must not cause a failover. */
const near = (region: 'us' | 'eu' = 'us') => client(region, { connectMillis: 30_000, timeoutMillis: 60_000 });
const usersIn = (region: 'us' | 'eu', key?: string) =>
  near(region)
    .session({ request: { key, user: 'guest', content: null } })
    .unique(unique);
const ownerOf = async (email: string) =>
  (await usersIn('us').find('email', email, { consistency: 'strong' }))?.id;
const takenBy = (write: Promise<void>) =>
  write.catch((error: unknown) => (error instanceof ValueTaken ? error.fields : error));

describe('unique values', { timeout: 60_000 }, () => {
  it('are claimed together, renamed and released', async () => {
    const [us, eu] = [usersIn('us'), usersIn('eu')];
    await us.create('u:1', { email: 'ada@x.org', name: 'ada' });
    expect(await takenBy(eu.create('u:2', { email: ' ADA@x.org', name: 'Ada' }))).toEqual(['email', 'name']);
    expect(await takenBy(eu.create('u:2', { email: 'bob@x.org', name: 'ada' }))).toEqual(['name']);
    await eu.create('u:3', { email: 'bob@x.org', name: 'ada@x.org' });
    expect(await takenBy(us.update('u:1', { email: { set: 'bob@x.org' } }))).toEqual(['email']);
    await us.update('u:1', { email: 'Ada@x.org' });
    expect(await ownerOf('ada@x.org')).toBe('u:1');
    await us.update('u:1', { email: 'new@x.org', name: null });
    await eu.update('u:3', { email: 'ada@x.org', name: 'ada' });
    await us.delete('u:1');
    expect(await Promise.all(['ada@x.org', 'bob@x.org', 'new@x.org'].map(ownerOf))).toEqual([
      'u:3',
      undefined,
      undefined,
    ]);
    const claims = () =>
      [...servers.databaseOf('us').entities.values()].filter((row) => row.entity.type === 'claim');
    await expect
      .poll(() => claims().filter(({ value, entity }) => value && entity.id !== 'u:secret.user'))
      .toHaveLength(2);
    expect(JSON.stringify(claims())).not.toContain('x.org');
  });

  it('are equal if they are two spellings of one instant', async () => {
    const users = usersIn('us');
    await users.create('u:utc', { email: '2026-05-01T00:00:00Z' });
    expect(await takenBy(users.create('u:cest', { email: '2026-05-01T02:00:00.000+02:00' }))).toEqual([
      'email',
    ]);
  });

  it('go to one of several users who claim them at the same time', async () => {
    // The first claim also stores the record of the secret, whose condition would decide the race.
    await usersIn('us').create('u:before-race', { email: 'before the race' });
    const writes = [1, 2, 3, 4].map((at) =>
      takenBy(usersIn(at % 2 ? 'us' : 'eu').create(`u:race${at}`, { email: 'race' })),
    );
    expect((await Promise.all(writes)).sort()).toEqual([['email'], ['email'], ['email'], undefined]);
  });

  it('change while other fields of their owner are busy', async () => {
    const atoll = near();
    const users = atoll.session().unique(unique);
    await users.create('u:counted', { email: 'counted' });
    const us = regionOf(atoll, 'us');
    const { transact } = us;
    us.transact = async (...call) => {
      await atoll.session().user.update('u:counted', { edits: { increment: 1 } });
      return transact(...call);
    };
    await users.update('u:counted', { email: 'recounted', name: 'count' });
    expect(await users.find('email', 'recounted')).toMatchObject({ value: { edits: 1 } });
    await users.delete('u:counted');
    await usersIn('us').create('u:heir', { email: 'recounted', name: 'count' });
  });

  it('leave no claim behind if a value changes and returns while a write is planned', async () => {
    const atoll = near();
    await usersIn('us').create('u:back', { email: 'back' });
    const us = regionOf(atoll, 'us');
    const { readMany } = us;
    us.readMany = async (...call) => {
      us.readMany = readMany;
      await usersIn('us').update('u:back', { email: 'away' });
      const claims = await readMany(...call);
      await usersIn('us').update('u:back', { email: 'back' });
      return claims;
    };
    await atoll.session().unique(unique).update('u:back', { email: 'last' });
    await usersIn('us').create('u:successor', { email: 'back' });
  });

  it('fail with a retryable error while other requests keep changing the same field', async () => {
    const atoll = client('us', { connectMillis: 30_000, timeoutMillis: 2_000 });
    const users = atoll.session().unique(unique);
    await users.create('u:busy', { email: 'busy' });
    const us = regionOf(atoll, 'us');
    const { transact } = us;
    us.transact = async (...call) => {
      await usersIn('eu').update('u:busy', { name: newMutationId('eu') });
      return transact(...call);
    };
    const write = users.update('u:busy', { email: 'idle', name: 'idle' });
    await expect(write).rejects.toMatchObject({ retryable: true });
    expect(await ownerOf('busy')).toBe('u:busy');
  });

  it.each([
    ['alone', {}],
    ['beside a claim', { email: 'reset' }],
  ])('fail at once if a region rejects an operation %s', async (name, fields) => {
    const atoll = client('us', { connectMillis: 30_000, timeoutMillis: 10_000 });
    const users = atoll.session().unique(unique);
    await users.create(`u:${name}`, { email: name, edits: { increment: 2 } });
    const transact = vi.spyOn(regionOf(atoll, 'us'), 'transact');
    // The counter is 2, so no plan can make this operation of the HTTP API succeed.
    const edits = { operations: [{ op: 'reset', from: 1, to: 0 }] } as never;
    await expect(users.update(`u:${name}`, { ...fields, edits })).rejects.toMatchObject({
      code: 'precondition_failed',
      retryable: false,
    });
    expect(transact.mock.calls.filter(([changes]) => changes.length > 0)).toHaveLength(1);
    expect(await ownerOf(name)).toBe(`u:${name}`);
  });

  it('need an owner that exists for an update, and a new one for a create', async () => {
    const users = usersIn('us');
    await expect(users.update('u:new', { email: 'a' })).rejects.toThrow('does not exist');
    await users.delete('u:new');
    await users.create('u:new', { email: 'a' });
    await expect(users.create('u:new', { email: 'b' })).rejects.toThrow('already exists');
    await expect(users.create('new', { email: 'b' })).rejects.toThrow('must begin with "u:"');
    expect(() =>
      near()
        .session()
        .unique({ ...unique, secret: '' }),
    ).toThrow('32 characters');
  });

  it('count a retried request once, also after later renames', async () => {
    const [first, second] = [newMutationId('us'), newMutationId('us')];
    const send = async (region: 'us' | 'eu') => {
      await usersIn(region, first).create('u:retry', { email: 'first' });
      await usersIn(region, second).update('u:retry', { email: 'second', edits: { increment: 1 } });
    };
    await send('us');
    await send('eu');
    await usersIn('us').update('u:retry', { email: 'third' });
    await usersIn('us').create('u:other', { email: 'first' });
    await send('eu');
    expect(await usersIn('us').find('email', 'third')).toMatchObject({ value: { edits: 1 } });
  });

  it('of an erased owner are free, and a duplicate without a claim releases nothing', async () => {
    const [atoll, users] = [near(), usersIn('us')];
    await users.create('u:erased', { email: 'erased' });
    await regionOf(atoll, 'us').request('POST /v1/admin/erase', {
      body: { type: 'user', id: 'u:erased', reason: 'test', dryRun: false },
    });
    expect(await ownerOf('erased')).toBeUndefined();
    await users.create('u:next', { email: 'erased' });
    await atoll.session().user.update('u:imported', { email: 'erased' }, { restoring: true });
    await users.delete('u:imported');
    expect(await ownerOf('erased')).toBe('u:next');
  });

  it('are free after a plain update has cleared them, or their owner has returned without them', async () => {
    const [{ user }, users] = [near().session(), usersIn('us')];
    await users.create('u:cleared', { email: 'cleared', name: 'cleared' });
    await user.update('u:cleared', { name: null });
    await users.create('u:deleted', { email: 'deleted', name: 'cleared' });
    await user.delete('u:deleted');
    await users.create('u:deleted', { email: 'returned' });
    await users.update('u:cleared', { name: 'cleared' });
  });

  it('are free after their owner has returned with another value', async () => {
    const [{ user }, users] = [near().session(), usersIn('us')];
    await users.create('u:again', { email: 'first life' });
    await user.delete('u:again');
    await users.create('u:again', { email: 'second life' });
    await users.create('u:next-owner', { email: 'first life' });
    await expect(users.create('u:too-late', { email: 'second life' })).rejects.toMatchObject({
      code: 'value_taken',
    });
  });

  it('have an owner or stay free if a user gives up during a partition, where each region is asked once', async () => {
    const atoll = near();
    const us = regionOf(atoll, 'us');
    const { transact } = us;
    us.transact = (...call) => {
      servers.cut();
      return transact(...call);
    };
    const early = atoll
      .session()
      .unique(unique)
      .create('u:early', { email: 'early' }, { maxWaitMillis: 1_000 });
    await expect(early).rejects.toMatchObject({ code: 'unavailable', cause: { code: 'no_majority' } });

    const calls = [us, regionOf(atoll, 'eu')].map((region) => vi.spyOn(region, 'change'));
    const late = [
      atoll.session().user.create('u:late', { email: 'late' }),
      usersIn('eu').create('u:late', { email: 'late' }),
    ];
    await Promise.all(late.map((write) => expect(write).rejects.toMatchObject({ code: 'no_majority' })));
    expect(calls.map(({ mock }) => mock.calls.length)).toEqual([1, 1]);

    servers.heal();
    await usersIn('us').create('u:late', { email: 'late' }, { maxWaitMillis: 30_000 });
    const taken = await takenBy(usersIn('us').create('u:again', { email: 'early' }));
    expect(await ownerOf('early')).toBe(taken ? 'u:early' : 'u:again');
  });
});

const misconfigured = (text: string) => ({
  code: 'unique_misconfigured',
  retryable: false,
  message: expect.stringContaining(text),
});
const strong = { consistency: 'strong' } as const;

describe('a region', { timeout: 60_000 }, () => {
  const owner = { type: 'user', id: 'f:1' } as const;
  const claim = (id: string, ownerId: string = owner.id) =>
    ({ type: 'claim', id, update: { owner: ownerId } }) as const;
  const rename = { ...owner, update: { name: 'a' } } as const;
  beforeAll(
    () =>
      near()
        .session()
        .unique({ ...unique, prefix: 'f:' })
        .create('f:1', { email: 'a' }),
    60_000,
  );

  it.each<[string, (session: Session<typeof schema>) => Promise<unknown>]>([
    ['create', ({ user }) => user.create('f:2', { email: 'a' })],
    ['update', ({ user }) => user.update('f:1', { name: 'a' })],
    ['change', ({ user }) => user.change('f:1', { field: 'name', op: 'set', value: 'a' })],
    ['time of the region', ({ user }) => user.change('f:1', { field: 'name', op: 'serverTime' } as never)],
    ['transaction', (session) => session.transact([claim('f:a', 'f:2'), rename])],
    [
      'transaction function',
      (session) => session.transact('f', 'a', (tx) => tx.user.update('f:1', rename.update)),
    ],
    ['deleted claim', (session) => session.transact([rename, { type: 'claim', id: 'f:a', delete: true }])],
    [
      'claim for two fields',
      (session) => session.transact([{ ...owner, update: { email: 'b', name: 'b' } }, claim('f:a')]),
    ],
    [
      'field that session.unique does not list',
      (session) =>
        session
          .unique({ ...unique, prefix: 'f:', fields: ['email'] })
          .update('f:1', { email: 'b', name: 'b' }),
    ],
  ])('rejects a unique value without its claim: %s', async (_name, write) => {
    const session = near('eu').session();
    await expect(write(session)).rejects.toMatchObject({
      code: 'invalid_value',
      message: expect.stringMatching(/is unique.*session\.unique/),
    });
    expect((await session.user.read('f:1', strong)).value).toMatchObject({ email: 'a', name: null });
  });

  it('rejects it in a batch and in a dry run, even beside a claim', async () => {
    const us = regionOf(near(), 'us');
    const operations = [{ field: 'name', op: 'set', value: 'a' }];
    const ofClaim = { type: 'claim', id: 'f:b', operations: [{ field: 'owner', op: 'set', value: 'f:1' }] };
    const rejected = { ok: false, error: { code: 'invalid_value' } };
    expect(
      (
        await us.batch(
          [{ ...owner, operations }, ofClaim].map((change) => ({
            ...change,
            mutationId: newMutationId('us'),
          })),
        )
      ).outcomes,
    ).toMatchObject([rejected, { ok: true }]);
    expect((await us.dryRun([{ ...owner, changes: [{ operations }] }])).outcomes).toMatchObject([rejected]);
  });
});

describe('session.unique', { timeout: 60_000 }, () => {
  const otherSecret = 'x'.repeat(32);
  const usersOf = (prefix: string, secret: string = unique.secret, atoll = near()) =>
    atoll.session().unique({ ...unique, prefix, secret });
  /** Leaves the claims as version 0.1 has written them. */
  const deleteRecord = (prefix: string) => near().session().claim.delete(`${prefix}secret.user`);

  it.each([
    [{ fields: ['email', 'edits'] }, "unique: { fields: ['email', 'edits'], claims: 'claim' }"],
    [{ claims: 'user' }, "claims: 'user' }"],
    [{ type: 'claim', fields: ['owner'] }, 'give the type claim the option unique'],
    [{ type: 'member' }, 'no type member'],
  ])('fails if the schema does not declare %j', async (options, text) => {
    const given = { ...unique, ...options } as unknown as typeof unique;
    const users = near().session().unique(given);
    await expect(users.delete('u:undeclared')).rejects.toMatchObject(misconfigured(text));
    await expect(users.find(given.fields[0], 'a')).rejects.toMatchObject(misconfigured(text));
  });

  it('fails with another secret than the first of its prefix, even if no claim is left', async () => {
    await usersOf('a:').create('a:1', { email: 'a' });
    const other = usersOf('a:', otherSecret, near('eu'));
    for (const call of [
      () => other.create('a:2', { email: 'a' }),
      () => other.update('a:1', { email: 'b' }),
      () => other.delete('a:1'),
      () => other.find('email', 'a', strong),
      () =>
        usersOf('a:')
          .delete('a:1')
          .then(() => other.create('a:2', { email: 'a' })),
    ])
      await expect(call()).rejects.toMatchObject(misconfigured('use a different secret'));
    await usersOf('b:', otherSecret).create('b:1', { email: 'a' });
  });

  it.each([
    ['c:', otherSecret, misconfigured('use a different secret')],
    ['d:', unique.secret, { code: 'value_taken' }],
  ])('lets one of two concurrent first writes of %s through', async (prefix, secret, error) => {
    const atoll = near();
    const us = regionOf(atoll, 'us');
    const { transact } = us;
    us.transact = async (...call) => {
      us.transact = transact;
      await usersOf(prefix, secret, near('eu')).create(`${prefix}1`, { email: 'a' });
      return transact(...call);
    };
    const late = usersOf(prefix, unique.secret, atoll).create(`${prefix}2`, { email: 'a' });
    await expect(late).rejects.toMatchObject(error);
  });

  it('accepts only the secret of existing claims as the first, even behind a page of stale claims', async () => {
    await usersOf('e:').create('e:1', { email: 'a' });
    await deleteRecord('e:');
    const stale = Array.from({ length: 120 }, (_, at) => `e:${String(at).padStart(43, '-')}`);
    await near()
      .session()
      .batch(stale.map((id) => ({ type: 'claim', id, update: { owner: 'e:erased' } })));
    const other = usersOf('e:', otherSecret);
    const error = misconfigured('do not match the values of their owners');
    await expect(other.create('e:2', { email: 'a' })).rejects.toMatchObject(error);
    await expect(other.find('email', 'a', strong)).rejects.toMatchObject(error);
    expect(await usersOf('e:').find('email', 'b', strong)).toBeNull();
    expect(await takenBy(usersOf('e:').create('e:2', { email: 'a' }))).toEqual(['email']);
    await usersOf('e:').create('e:2', { email: 'b' });
    await expect(other.delete('e:1')).rejects.toMatchObject(misconfigured('use a different secret'));
  });

  it('accepts a new secret after the claims and their record were deleted', async () => {
    await usersOf('g:').create('g:1', { email: 'a' });
    await usersOf('g:').delete('g:1');
    await deleteRecord('g:');
    await usersOf('g:', otherSecret).create('g:1', { email: 'a' });
  });

  it('checks the schema and the secret without a further request', async () => {
    const atoll = near();
    await usersOf('h:', unique.secret, atoll).create('h:1', { email: 'a' });
    const methods = ['types', 'list', 'read', 'readMany', 'transact'] as const;
    const spies = methods.map((method) => vi.spyOn(regionOf(atoll, 'us'), method));
    await usersOf('h:', unique.secret, atoll).create('h:2', { email: 'b' });
    expect(spies.map(({ mock }) => mock.calls.length)).toEqual([0, 0, 1, 1, 1]);
    expect(spies[4]!.mock.calls[0]![0]).toHaveLength(2);
  });
});

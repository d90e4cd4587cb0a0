import { randomUUID } from 'node:crypto';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { connectAtoll, serverTime, type AtollClient, type Session } from '@atoll/client';
import { RetryCheckFailed } from '@atoll/testing';
import type schema from './atoll.config.js';
import { useRegions } from './use-regions.js';

type Office = Session<typeof schema>;
type Work = (session: Office) => Promise<unknown>;

const regions = useRegions<typeof schema>(new URL('atoll.config.ts', import.meta.url));
let client: AtollClient<typeof schema>;
beforeAll(() => {
  client = connectAtoll(regions.options());
});
afterAll(() => client?.close());

const check = (handle: Work, setUp?: Work) =>
  regions.atoll.checkRetries({
    setUp: () => setUp?.(regions.atoll.in.us),
    request: (key) => handle(client.session({ request: { key, user: 'ada', content: null } })),
  });

async function failureOf(checking: Promise<unknown>): Promise<string> {
  const error = await checking.then(
    () => expect.fail('the check has passed'),
    (thrown: unknown) => thrown,
  );
  expect(error).toBeInstanceOf(RetryCheckFailed);
  return (error as Error).message;
}

const credit = { credits: { increment: 2 } };
const debit = { cents: { increment: -500 } };
const strong = { consistency: 'strong' } as const;
const openAccount: Work = ({ account }) => account.create('acme:ada', { cents: { increment: 500 } });

describe('a payment after a check of the balance', () => {
  it('is found to report "not enough" after it has paid', async () => {
    const payIfUnchanged: Work = async ({ account }) => {
      const read = await account.read('acme:ada', strong);
      if ((read.value?.cents ?? 0) < 500) return 'not enough';
      await account.update('acme:ada', debit, { ifUnchanged: read });
      return 'paid';
    };
    const failure = await failureOf(check(payIfUnchanged, openAccount));
    expect(failure).toContain('write 1 of 1 (update cents of account/acme:ada)');
    expect(failure).toContain('result: expected "paid", got "not enough"');
  });

  const pay: Work = (session) =>
    session.transact('acme', 'pay', async (tx) => {
      if (((await tx.account.read('acme:ada')).value?.cents ?? 0) < 500) return 'not enough';
      tx.account.update('acme:ada', debit);
      return 'paid';
    });

  it('passes as a transaction function', async () => {
    expect(await check(pay, openAccount)).toEqual(['update cents of account/acme:ada']);
  });

  it('cannot be checked without money, because the function stores nothing', async () => {
    expect(await failureOf(check(pay))).toContain('stored nothing, so there is no retry to check');
  });

  it('counts a function that only reads as a write, and finds that its retry decides again', async () => {
    const lookAndPay: Work = async (session) => {
      const left = await session.transact(
        'acme',
        'look',
        async (tx) => (await tx.account.read('acme:ada')).value,
      );
      return [left, await pay(session)];
    };
    const failure = await failureOf(check(lookAndPay, openAccount));
    expect(failure).toContain('write 2 of 2');
    expect(failure).toContain('result[0].cents: expected 500, got 0');
  });
});

describe('a write after a failure', () => {
  const fault =
    'write 1 of 3 (update credits of wallet/ada) was lost, the later writes of that attempt were stored';

  it('is found to delete an entity before the retry writes it', async () => {
    const handle: Work = async ({ meeting, wallet }) => {
      try {
        await wallet.update('ada', credit);
        await meeting.update('a', { owner: 'ada' });
      } finally {
        await meeting.delete('a');
      }
    };
    const failure = await failureOf(check(handle, ({ meeting }) => meeting.create('a', { owner: 'bob' })));
    expect(failure).toContain(fault);
    expect(failure).toContain('has left out its write of meeting \\"a\\"');
  });

  it('passes if its order does not matter', async () => {
    const handle: Work = ({ wallet }) =>
      wallet.update('ada', credit).finally(() => wallet.update('bob', credit));
    expect(await check(handle)).toHaveLength(2);
  });
});

describe('a booking after a check of the room', () => {
  it('is found to respond with 409 after it has booked', async () => {
    const book: Work = async (session) => {
      const room = await session.room.read('acme:blue', strong);
      if (room.value?.bookedBy) return Response.json({ booked: false }, { status: 409 });
      await session.transact([
        { type: 'room', id: room.id, update: { bookedBy: 'ada' }, ifUnchanged: room },
        { type: 'account', id: 'acme:ada', update: debit },
      ]);
      return Response.json({ booked: true }, { status: 201 });
    };
    const failure = await failureOf(check(book, openAccount));
    expect(failure).toContain('(update bookedBy of room/acme:blue, update cents of account/acme:ada)');
    expect(failure).toContain('result.status: expected 201, got 409');
    expect(failure).toContain('result.body.booked: expected true, got false');
  });

  it('passes as a transaction function', async () => {
    const book: Work = async (session) => {
      const booked = await session.transact('acme', 'book', async (tx) => {
        if ((await tx.room.read('acme:blue')).value?.bookedBy) return false;
        tx.room.update('acme:blue', { bookedBy: 'ada' });
        tx.account.update('acme:ada', debit);
        return true;
      });
      return Response.json({ booked }, { status: booked ? 201 : 409 });
    };
    expect(await check(book, openAccount)).toHaveLength(1);
  });
});

describe('a refund for each meeting of a query', () => {
  let owner: string;
  const plan =
    (newOwner = () => 'ada'): Work =>
    async ({ meeting }) => {
      owner = newOwner();
      for (const id of 'abc') await meeting.create(id, { owner });
    };
  const cancel =
    (hasOwnPurpose: boolean): Work =>
    async ({ meeting, wallet }) => {
      for (const { id } of (await meeting.query('byOwner', { where: { owner } })).entities) {
        await wallet.update(owner, credit, { purpose: hasOwnPurpose ? `refund ${id}` : 'refund' });
        await meeting.delete(id);
      }
    };

  it('is found to lose credits with one purpose for all', async () => {
    const failure = await failureOf(check(cancel(false), plan()));
    expect(failure).toContain('write 2 of 6 (delete meeting/a)');
    expect(failure).toContain('entities.wallet.ada.credits: expected 6, got 4');
  });

  it('is also found if the set-up has random ids', async () => {
    const failure = await failureOf(check(cancel(false), plan(randomUUID)));
    expect(failure).toContain('entities.wallet.*.credits[0]: expected 6, got 4');
  });

  it('passes with a purpose', async () => {
    expect(await check(cancel(true), plan())).toHaveLength(6);
  });
});

describe('checkRetries', () => {
  it('ignores times, versions and `replayed`, and checks each change of a batch', async () => {
    const writes = await check(async (session) => [
      await session.wallet.update(
        session.newId(),
        { ...credit, changedAt: serverTime() },
        { returning: true },
      ),
      await session.batch(['a', 'b'].map((id) => ({ type: 'wallet', id, update: credit }))),
    ]);
    expect(writes.slice(1)).toEqual(['update credits of wallet/a', 'update credits of wallet/b']);
  });

  it('passes a request whose only write has a random id of the set-up', async () => {
    let id = '';
    const open: Work = ({ wallet }) => wallet.create((id = randomUUID()), credit);
    expect(await check(({ wallet }) => wallet.update(id, credit), open)).toHaveLength(1);
  });

  it('loses the response of the region that accepts a write', async () => {
    const spend: Work = ({ stock }) => stock.update('tea', { units: { spend: 1 } }).then(() => 'sold');
    const deliver = () => regions.atoll.in.eu.stock.update('tea', { units: { increment: 1 } });
    expect(await check(spend, deliver)).toEqual(['update units of stock/tea']);
  });

  it.each<[string, Work, string]>([
    [
      'a random id, and shows the remedies of `mutation_reused`',
      async ({ meeting, wallet }) => {
        await wallet.update('ada', credit);
        await meeting.create(randomUUID(), { owner: 'ada' });
      },
      'take ids from session.newId(), decide in a transaction function, or give a purpose',
    ],
    [
      'a second entity with a random id, which its purpose hides from the regions',
      async ({ meeting, wallet }) => {
        await wallet.update('ada', credit);
        await meeting.create(randomUUID(), { owner: 'ada' }, { purpose: 'plan' });
      },
      'entities.meeting: expected 1 items, got 2',
    ],
    [
      'a time of the handler',
      ({ wallet }) => wallet.update('ada', { changedAt: new Date().toISOString() }),
      'error: expected nothing, got "mutation_reused',
    ],
    [
      'a second named event, although the entities are equal',
      async ({ wallet }) => {
        await wallet.update('ada', credit);
        const event = { name: 'Opened', data: {} } as const;
        await client.session().wallet.update('ada', { credits: { increment: 0 } }, { event });
      },
      'events.wallet/ada: expected [["Opened",{}]], got [["Opened",{}],["Opened",{}]]',
    ],
  ])('finds %s', async (_, handle, difference) => {
    expect(await failureOf(check(handle))).toContain(difference);
  });

  it.each<[string, Work, string]>([
    [
      'stores nothing',
      async () => new Response('no cart', { status: 404 }),
      '{"status":404,"body":"no cart"}',
    ],
    [
      'drops the key',
      () => client.session().wallet.update('ada', credit),
      'does not use its idempotency key',
    ],
    [
      'sends a key of its own',
      () =>
        client
          .session({ request: { key: randomUUID(), user: 'ada', content: null } })
          .meeting.update('a', { owner: 'ada' }),
      'does not use its idempotency key',
    ],
    ['throws', ({ wallet }) => wallet.delete('ada', { ifExists: true }), 'failed without any fault'],
  ])('fails for a request that %s', async (_, handle, reason) => {
    expect(await failureOf(check(handle))).toContain(reason);
  });

  it('fails if a write does not come again, and leaves no fault behind', async () => {
    let runs = 0;
    const twice: Work = async ({ wallet }) => (runs += 1) <= 2 && wallet.update('ada', credit);
    expect(await failureOf(check(twice))).toContain('did not make write 1 of 1');
    await regions.atoll.in.us.wallet.update('ada', credit);
  });
});

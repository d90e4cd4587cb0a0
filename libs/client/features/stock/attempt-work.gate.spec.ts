import { randomUUID } from 'node:crypto';
import { HttpException } from '@nestjs/common';
import { describe, expect, it, vi } from 'vitest';
import { AtollError, newMutationId, NoResponse, OutcomeUnknown, type Session } from '@atoll/client';
import { apiSchema } from '@atoll/test/api/schema.js';
import { useTwoRegions } from '@atoll/test/api/two-regions.js';
import type { UnitSteps } from './attempt-work.js';

type Shop = Session<typeof apiSchema>;
type Steps = UnitSteps<unknown>;
type Method = 'take' | 'withReservation';

const { client, regionOf, everywhere } = useTwoRegions(apiSchema);

class CardDeclined extends Error {}
const isDeclined = (error: unknown) => error instanceof CardDeclined;
const final = (code: AtollError['code'], cause?: unknown) =>
  new AtollError(code, code, { retryable: false, cause });
const lost = new NoResponse('lost', true);
const failureOf = (call: Promise<unknown>) =>
  call.then(
    () => expect.unreachable(),
    (error: unknown) => error,
  );
const throwing = (error: unknown) => () => Promise.reject(error);

/** One request for the last unit of an item. Each session of `attempt` is one of its attempts. */
async function lastUnit(method: Method) {
  const [id, key] = [randomUUID(), newMutationId('us')];
  const unit = { type: 'stock', id, field: 'units', by: 1 } as const;
  await client('us')
    .session()
    .stock.update(id, { units: { increment: 1 } });
  const attempt = (atoll = client('us')) => atoll.session({ request: { key, user: 'ada', content: null } });
  const compensate = () => expect.unreachable();
  return {
    unit,
    attempt,
    buy: (session: Shop, steps: Steps): Promise<unknown> =>
      method === 'take'
        ? session.take('order', [unit], steps)
        : session.withReservation('order', { ...unit, forMillis: 3_600_000 }, { ...steps, compensate }),
    pay: (session: Shop) => session.cart.update(id, { views: { increment: 1 } }),
    state: async () => {
      const [state] = await everywhere(async ({ stock, cart }) => {
        const { value, reserved = 0 } = (await stock.read(id)).value!.units;
        return { left: value, reserved, paid: (await cart.read(id)).value?.views ?? 0 };
      });
      return state;
    },
  };
}

const soldOnce = { left: 0, reserved: 0, paid: 1 };
const onSale = { left: 1, reserved: 0, paid: 0 };

const cyclic = new Error('cyclic');
cyclic.cause = cyclic;
const unreadable = Object.defineProperty(new Error('unreadable'), 'cause', {
  get: () => expect.unreachable(),
});
const always = () => true;

/** What the work throws, and `isRejection`. No row is a declared rejection. */
const failures: readonly (readonly [string, unknown, (error: never) => unknown])[] = [
  ['a transaction whose result was erased', final('result_erased'), always],
  ['a bug', new TypeError('x is not a function'), isDeclined],
  ['a provider that is busy with the other attempt', new HttpException('in progress', 409), isDeclined],
  ['an aborted call', AbortSignal.abort().reason, isDeclined],
  ['a rejection of Atoll', final('precondition_failed'), isDeclined],
  ['a shortage of other units', final('insufficient_escrow'), isDeclined],
  ['a string', 'declined', isDeclined],
  ['null', null, isDeclined],
  ['an object without a prototype', Object.create(null), isDeclined],
  ['an error that is its own cause', cyclic, isDeclined],
  ['an error whose cause cannot be read', unreadable, always],
  ['a retryable error', lost, always],
  ['an unknown outcome', new OutcomeUnknown('charge'), always],
  ['a retryable cause', new CardDeclined('', { cause: { cause: lost } }), always],
  ['a retryable cause of a final AtollError', final('invalid_value', lost), always],
  ['a retryable error among others', new AggregateError([new CardDeclined(), lost]), always],
  ['a suppressed retryable error', Object.assign(new CardDeclined(), { suppressed: lost }), always],
  ['undefined, for which isRejection throws', undefined, ({ code }: AtollError) => code === 'invalid_value'],
  ['an error for which isRejection rejects', new CardDeclined(), throwing(new Error('a bug'))],
  ['an error for which isRejection resolves to false', new CardDeclined(), async () => false],
  [
    'an error for which isRejection returns a string',
    new CardDeclined('no'),
    ({ message }: Error) => message,
  ],
];

describe.each<Method>(['take', 'withReservation'])('%s of the last unit', (method) => {
  describe.each(failures)('keeps it after %s', (_name, error, isRejection) => {
    const failing = { work: throwing(error), isRejection } as Steps;
    async function expectUnknown(call: Promise<unknown>): Promise<void> {
      const thrown = await failureOf(call);
      if (error instanceof AtollError && error.retryable) return expect(thrown).toBe(error);
      expect(thrown instanceof OutcomeUnknown && thrown.cause === error).toBe(true);
      expect((thrown as Error).message).toContain('isRejection');
    }

    it('in the first attempt, in both at once, and in a retry of a success', async () => {
      const { attempt, buy, pay, state } = await lastUnit(method);
      const first = attempt();
      await expectUnknown(buy(first, { ...failing, work: () => pay(first).then(failing.work) }));
      expect(await state()).toMatchObject({ left: 0 });

      const both = () => expectUnknown(buy(attempt(), failing)).then(failing.work);
      await expectUnknown(buy(attempt(), { ...failing, work: both }));
      expect(await state()).toMatchObject({ left: 0 });

      // The repeated call is the retry. A new call would find the item sold out.
      await buy(first, { ...failing, work: () => pay(first) });
      await expectUnknown(buy(attempt(client('eu')), failing));
      expect(await state()).toEqual(soldOnce);
    });

    it('in a double click, while the first attempt pays', async () => {
      const { attempt, buy, pay, state } = await lastUnit(method);
      const first = attempt();
      let second: Promise<unknown> | undefined;
      const work = () => failureOf((second = buy(attempt(), failing))).then(() => pay(first));
      await buy(first, { ...failing, work });
      expect(await state()).toEqual(soldOnce);
      await expectUnknown(second!);
    });

    it('in a request without a key', async () => {
      const { buy, state } = await lastUnit(method);
      await expectUnknown(buy(client('us').session(), failing));
      expect(await state()).toEqual({ ...soldOnce, paid: 0 });
    });
  });

  it.each<[string, unknown, Steps['isRejection']]>([
    ['an error', new CardDeclined('declined'), isDeclined],
    ['a string', 'declined', (error) => error === 'declined'],
    ['an error, by an async function', new CardDeclined('declined'), async (error) => isDeclined(error)],
  ])('gives it back when a retry declares %s a rejection', async (_name, error, isRejection) => {
    const { attempt, buy, state } = await lastUnit(method);
    await failureOf(buy(attempt(), { work: throwing(new Error('timeout')), isRejection }));
    expect(await failureOf(buy(attempt(), { work: throwing(error), isRejection }))).toBe(error);
    const work = vi.fn(async () => undefined);
    const repeated = await failureOf(buy(attempt(), { work, isRejection }));
    expect(repeated).toMatchObject({ code: 'earlier_attempt_failed', message: 'declined' });
    expect([await state(), work.mock.calls]).toEqual([onSale, []]);
  });

  it('is repeated by session.retry after an undeclared error, and not after a rejection', async () => {
    const { attempt, buy, state } = await lastUnit(method);
    const [session, errors] = [attempt(), [new Error('timeout'), new CardDeclined(), new Error('unused')]];
    const steps = { work: () => Promise.reject(errors.shift()), isRejection: isDeclined };
    await expect(session.retry('checkout', () => buy(session, steps))).rejects.toThrow(CardDeclined);
    expect([await state(), errors.length]).toEqual([onSale, 1]);
  });

  it.each([
    ['keeps it after an unknown outcome', new Error('timeout'), always, [0, 0]],
    ['keeps it after a rejection that only the inner call declares', new CardDeclined(), () => false, [0, 1]],
    ['gives it back after a rejection that both declare', new CardDeclined(), isDeclined, [1, 1]],
  ])('around another call %s', async (_name, error, isRejection, left) => {
    const [outer, inner] = [await lastUnit(method), await lastUnit(method)];
    const session = outer.attempt();
    const work = () => inner.buy(session, { work: throwing(error), isRejection: isDeclined });
    await failureOf(outer.buy(session, { work, isRejection }));
    expect([(await outer.state())?.left, (await inner.state())?.left]).toEqual(left);
  });
});

describe('withReservation, after its work is done,', () => {
  it('compensates it if another attempt has declared a rejection meanwhile', async () => {
    const { attempt, buy, state, unit } = await lastUnit('withReservation');
    const declined = { work: throwing(new CardDeclined()), isRejection: isDeclined };
    const compensate = vi.fn(async () => undefined);
    const steps = { work: () => failureOf(buy(attempt(), declined)), compensate, isRejection: isDeclined };
    await attempt().withReservation('order', { ...unit, forMillis: 3_600_000 }, steps);
    expect([await state(), compensate.mock.calls.length]).toEqual([onSale, 1]);
  });

  it('has an unknown outcome if compensate throws, and a repeated call pays no second time', async () => {
    const { attempt, pay, state, unit } = await lastUnit('withReservation');
    const [session, error] = [attempt(), new CardDeclined()];
    const work = async () => {
      await pay(session);
      await expect.poll(state).toMatchObject({ left: 1 });
    };
    const buy = (compensate: () => Promise<void>) =>
      session.withReservation('order', { ...unit, forMillis: 1 }, { work, compensate, isRejection: always });
    expect(await failureOf(buy(throwing(error)))).toMatchObject({ retryable: true, cause: error });
    expect(await buy(async () => undefined)).toMatchObject({ kind: 'compensated' });
    expect(await state()).toEqual({ ...onSale, paid: 1 });
  });

  it('has an unknown outcome if the confirmation is rejected, and a repeated call confirms', async () => {
    const { attempt, buy, pay, state } = await lastUnit('withReservation');
    const atoll = client('us');
    const [session, us, error] = [attempt(atoll), regionOf(atoll, 'us'), final('entity_quarantined')];
    const { change } = us;
    const work = () => pay(session).then(() => (us.change = throwing(error)));
    const thrown = await failureOf(buy(session, { work, isRejection: always }));
    expect(thrown).toMatchObject({ retryable: true, cause: error });
    us.change = change;
    await buy(session, { work: () => pay(session), isRejection: always });
    expect(await state()).toEqual(soldOnce);
  });
});

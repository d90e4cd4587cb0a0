import { NestFactory } from '@nestjs/core';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { connectAtoll } from '@atoll/client';
import { AtollModule, OnChange } from '@atoll/nestjs';
import { boundedCounter, defineAtoll, entity, lastWriterWins } from '@atoll/schema';
import signUp, { unique } from './sign-up-schema.js';
import { useTwoRegions } from './two-regions.js';

const stock = entity({
  fields: { name: lastWriterWins(z.string()), units: boundedCounter({ min: 0 }) },
  indexes: { all: { by: [], orderBy: 'name' } },
});
const { client } = useTwoRegions(defineAtoll({ entities: { ...signUp.entities, stock } }));
const newClient = () => client('us', { connectMillis: 30_000, timeoutMillis: 60_000 });
const regions = { us: 'http://127.0.0.1:1' };
const work = async () => undefined;

/** Calls as JavaScript can make them, or TypeScript with the body of a request. */
async function expectInvalid(calls: readonly (() => unknown)[]): Promise<void> {
  for (const call of calls)
    await expect
      .soft((async () => void (await call()))(), String(call))
      .rejects.toMatchObject({ code: 'invalid_request' });
}

describe('an option that a call would ignore', { timeout: 60_000 }, () => {
  it.each([{ consistancy: 'quorum' }, { session: 'token' }, 'quorum', true, Promise.resolve({})] as never[])(
    'is rejected in each kind of read: %o',
    async (options) => {
      const session = newClient().session();
      await expectInvalid([
        () => session.stock.read('tea', options),
        () => session.stock.readMany(['tea'], options),
        () => session.stock.readMany([], options),
        () => session.stock.readAt('tea', options),
        () => session.stock.list(options),
        () => session.stock.query('all', options),
        () => session.stock.followQuery('all', options),
        () => session.stock.follow('tea', options),
        () => session.stock.history('tea', options),
        () => session.stock.conflicts(options),
        () => session.unique(unique).find('handle', 'a', options),
        () => session.stock.update('tea', { name: 'tea' }, options),
        () => session.unique(unique).create('u:1', { email: 'a' }, options),
        () => session.batch([], options),
      ]);
    },
  );

  it('is rejected if it belongs to another call', async () => {
    const { stock } = newClient().session();
    const basedOn = await stock.read('tea');
    await expectInvalid([
      () => stock.read('tea', { at: new Date(0) } as object),
      () => stock.followQuery('all', { consistency: 'quorum' } as object),
      () => stock.history('tea', { select: ['name'] } as object),
      () => stock.delete('tea', { basedOn } as object),
    ]);
  });

  it('is rejected if its argument has the wrong type', async () => {
    const { stock } = newClient().session();
    await expectInvalid([
      () => stock.list({ after: {} as never }),
      () => stock.read('tea', { maxWaitMillis: Number(undefined) }),
      () => stock.readAt('tea', { at: undefined as never }),
      () => stock.conflicts({ id: null as never }),
      () => stock.follow({ after: 'beginning' } as never),
      () => stock.follow('tea', { after: null as never }),
      () => stock.follow('tea', { after: '' }),
      () =>
        newClient()
          .session()
          .entities(undefined as never),
    ]);
  });

  it('is rejected if it is a level that histories and conflicts do not have', async () => {
    const { stock } = newClient().session();
    const options = { consistency: 'quorum' } as object;
    for (const read of [() => stock.history('tea', options), () => stock.conflicts(options)])
      await expect(read()).rejects.toMatchObject({ code: 'level_not_available' });
  });

  it('is not lost as the getter of a class', async () => {
    class Options {
      get consistency() {
        return 'no level' as 'eventual';
      }
    }
    const { stock } = newClient().session();
    await expectInvalid([() => stock.read('tea', new Options()), () => stock.list(new Options())]);
  });

  it('is rejected before units are taken', async () => {
    const session = newClient().session();
    await session.stock.update('cups', { units: { increment: 30 } });
    const units = { type: 'stock', id: 'cups', field: 'units', by: 1 } as const;
    const reserved = { ...units, forMillis: 60_000 };
    const isRejection = () => false;
    const steps = { work, compensate: work, isRejection };
    await expectInvalid([
      () => session.take('order', [reserved], { work, isRejection }),
      () => session.take('order', [units], { work: Promise.resolve() as never, isRejection }),
      () => session.withReservation('order', { ...reserved, acks: 'all' } as never, steps),
      () => session.take('order', '' as never, { work, isRejection }),
      () => session.withReservation('order', reserved, { work, compensation: work, isRejection } as never),
      // @ts-expect-error: the work alone declares no rejections
      () => session.take('order', [units], work),
      // @ts-expect-error: `isRejection` is required
      () => session.take('order', [units], { work }),
      // @ts-expect-error: also for a reservation
      () => session.withReservation('order', reserved, { work, compensate: work }),
      () => session.take('order', [units], { work, isRejection: [402] as never }),
      () => session.take('order', [units], null as never),
    ]);
    expect((await session.stock.read('cups')).value?.units.value).toBe(30);
  });

  it('is rejected for unique values, where a value would seem to be free', async () => {
    const session = newClient().session();
    await expectInvalid([
      () => session.unique({ ...unique, normalise: String } as never),
      () => session.unique(unique).find('mail' as never, 'a'),
      () => session.unique(unique).find('handle', 'a', { select: ['name'] } as object),
    ]);
  });

  it('is rejected for a session, whose retries would count twice', async () => {
    const atoll = newClient();
    await expectInvalid(
      [
        'token',
        { idempotencyKey: 'k' },
        { request: 'k' },
        { request: { idempotencyKey: 'k', user: 'ada', content: [] } },
        { user: { id: 'ada' } },
      ].map((options) => () => atoll.session(options as never)),
    );
  });

  it('is rejected for a client, a module and a handler of changes', async () => {
    const options = { regions, nearest: 'us' };
    const start = (given: object) =>
      NestFactory.createApplicationContext(AtollModule.forRoot(given as never), {
        logger: false,
        abortOnError: false,
      });
    await expectInvalid([
      () => connectAtoll({ ...options, deploymentName: 'staging' } as never),
      () => connectAtoll({ ...options, timeoutMillis: Number(undefined) }),
      () => start(options),
      () => OnChange('stock', { form: 'beginning' } as object),
      () => OnChange('stock', { from: 'begining' as never }),
      () => OnChange(undefined as never),
    ]);
  });
});

it('takes the default for an option that is undefined', { timeout: 60_000 }, async () => {
  const { stock } = newClient().session({ token: undefined, request: undefined, user: undefined });
  await stock.read('tea', { consistency: undefined, select: undefined });
  await stock.list({ after: null });
  await stock.conflicts({ state: undefined, after: undefined });
});

it('says that a number from a URL is a string', { timeout: 60_000 }, async () => {
  const session = newClient().session();
  const text = '20' as never;
  for (const call of [
    () => session.stock.query('all', { offset: text }),
    () => session.stock.query('all', { offset: 1, limit: text }),
    () => session.stock.followQuery('all', { limit: text }).next(),
    () => session.stock.read('1', { maxWaitMillis: text }),
    () => session.retry('work', work, { attempts: text }),
  ])
    await expect((async () => call())(), String(call)).rejects.toThrow(/string/);
});

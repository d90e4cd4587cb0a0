import { describe, expect, it } from 'vitest';
import { BatchFailed } from '@atoll/client';
import { useRetriedRequests, type Shop } from '@atoll/test/api/retried-requests.js';

const { other, newRequest } = useRetriedRequests();
const sale = { sold: { increment: 1 } };
const failureOf = (call: Promise<unknown>) => call.catch((error: unknown) => error) as Promise<BatchFailed>;

/** Each needs a request of its own. */
const salesOf = (id: string, ...counts: number[]) =>
  counts.map((increment) => ({ type: 'item', id, update: { sold: { increment } } }) as const);

describe('a batch with a failed change', { timeout: 60_000 }, () => {
  it('throws a retryable error first, with all outcomes', async () => {
    const { id, attempt } = await newRequest();
    const changes = [{ type: 'item', id, create: sale } as const, ...salesOf(id, 1, 2, 4)];
    const error = await failureOf(attempt('none', 'none', 'request').batch(changes));
    expect(error).toBeInstanceOf(BatchFailed);
    expect(error).toMatchObject({
      code: 'deadline_exceeded',
      retryable: true,
      message: expect.stringMatching(/^3 of 4 changes .* \{ settled: true \}.* changes\[2\]: lost$/),
      outcomes: [
        { error: { code: 'precondition_failed' } },
        { ok: true },
        { error: error.cause },
        { error: { code: 'unavailable' } },
      ],
    });
  });

  it('returns the outcomes with the option settled', async () => {
    const { id, attempt } = await newRequest();
    const outcomes = await attempt('none', 'request').batch(salesOf(id, 1, 2), { settled: true });
    expect(outcomes).toMatchObject([{ ok: true }, { error: { retryable: true } }]);
  });

  it('counts each change once if it is sent again, however often each attempt fails', async () => {
    const { id, attempt, state } = await newRequest();
    const twice = async (session: Shop, failures: number) => {
      for (let count = 0; count < failures; count += 1)
        await expect(session.batch(salesOf(id, 1, 1, 10))).rejects.toThrow(BatchFailed);
      for (const _ of ['the retry', 'a new batch']) await session.batch(salesOf(id, 1, 1, 10));
    };
    await twice(attempt('none', 'response', 'none', 'none', 'request'), 2);
    await twice(attempt(), 0);
    await twice(attempt('none', 'none', 'response'), 1);
    expect((await state()).sold).toBe(24);
  });

  it('counts a change once if the batch is sent again with a new condition for another change', async () => {
    const { id, attempt, state } = await newRequest();
    const session = attempt();
    await other().item.create(`${id}b`, {});
    const stale = await session.item.read(`${id}b`);
    await other().item.update(`${id}b`, sale);
    const send = (ifUnchanged: typeof stale, label: string) =>
      session.batch([...salesOf(id, 1), { type: 'item', id: `${id}b`, update: { label }, ifUnchanged }]);
    await expect(send(stale, 'a')).rejects.toMatchObject({ code: 'precondition_failed', retryable: false });
    await send(await session.item.read(`${id}b`), 'b');
    expect((await state()).sold).toBe(1);
  });

  it('takes a batch with other values for a new one', async () => {
    const { id, attempt, state } = await newRequest();
    const session = attempt();
    const send = (spend: number) =>
      session.batch([...salesOf(id, 1), { type: 'item', id: `${id}b`, update: { units: { spend } } }]);
    for (const spend of [5, 2])
      await expect(send(spend)).rejects.toMatchObject({ code: 'insufficient_escrow' });
    expect((await state()).sold).toBe(2);
  });

  it('takes an equal write for a new one, and the batch too once its failed changes were repeated', async () => {
    const { id, attempt, sell, state } = await newRequest();
    const session = attempt('none', 'request');
    await expect(session.batch(salesOf(id, 1, 10))).rejects.toThrow(BatchFailed);
    await sell(session, 1);
    await session.batch(salesOf(id, 10));
    await session.batch(salesOf(id, 1, 10));
    expect((await state()).sold).toBe(23);
  });
});

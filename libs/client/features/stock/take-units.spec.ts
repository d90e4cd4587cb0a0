import { setImmediate as nextTurn } from 'node:timers/promises';
import { expect, it } from 'vitest';
import type { EntityRef, FieldOperation } from '@atoll/api/types.js';
import { combineRegions } from '../../face/connect-atoll.js';
import { NoResponse, RequestRejected, type AtollError } from '../../base/errors.js';
import type { RegionClient } from '../../region/region-client.js';

const regions = ['us', 'eu'] as const;
type Region = (typeof regions)[number];
const items = ['cup', 'tea'];

interface Change {
  readonly operations: readonly FieldOperation[];
  readonly note: string;
}

function rejection(region: Region, code: string): RequestRejected {
  const problem = { title: '', detail: '', errors: [], requestId: '1', status: 409, regions: [] };
  return new RequestRejected({ ...problem, region, code, retryable: false });
}

/**
 * A model of two regions that do not replicate. Both can sell each free unit, and a write counts once.
 * Another order buys each returned unit at once.
 */
class Shop {
  private readonly notes = { us: new Map<string, string>(), eu: new Map<string, string>() };
  readonly free: Record<string, number> = { cup: 2, tea: 0 };
  readonly boughtByOthers: Record<string, number> = { cup: 0, tea: 0 };
  isWorkDone = false;
  /** A deleted item rejects notes. Its units are still counted, to check the sums. */
  deleted: string | undefined;
  /** A change of the leader has discarded the proposal on the deleted item. */
  hasDiscardedProposal = false;
  private readonly discarded = new Set<string>();

  change(region: Region, item: string, { operations: [operation], note }: Change, mutationId: string) {
    if (this.notes[region].has(mutationId)) return { replayed: true, session: null };
    if (!operation && item === this.deleted) {
      if (this.hasDiscardedProposal) this.discarded.add(mutationId);
      throw rejection(region, 'precondition_failed');
    }
    const by = Number(operation?.by ?? 0) * (operation?.op === 'spend' ? -1 : 1);
    if (this.free[item]! + by < 0) throw rejection(region, 'insufficient_escrow');
    const units = by > 0 ? this.boughtByOthers : this.free;
    if (!regions.some((one) => this.notes[one].has(mutationId))) units[item]! += by;
    this.notes[region].set(mutationId, note);
    return { replayed: false, session: null };
  }

  writeStatus(region: Region, mutationId: string) {
    const note = this.notes[region].get(mutationId);
    if (note === undefined && this.discarded.has(mutationId)) return { state: 'discarded', note: null };
    if (note === undefined) throw rejection(region, 'write_not_found');
    return { state: 'applied', note };
  }
}

/** An attempt of one request for a cup and a tea. Each of its writes and lookups waits for `advance`. */
class Attempt {
  private readonly waiting: (() => void)[] = [];
  outcome: string | undefined;

  /** @param silent regions that do not answer its lookups */
  constructor(shop: Shop, nearest: Region, silent: readonly Region[] = []) {
    const turn = () => new Promise<void>((resolve) => this.waiting.push(resolve));
    const clients = regions.map((region): unknown => ({
      region,
      types: () => Promise.resolve([]),
      read: ({ id }: EntityRef) => Promise.resolve({ value: id === shop.deleted ? null : {}, session: null }),
      isReady: () => Promise.resolve(true),
      change: ({ id }: EntityRef, change: Change, { mutationId }: { readonly mutationId: string }) =>
        turn().then(() => shop.change(region, id, change, mutationId)),
      writeStatus: (mutationId: string) =>
        silent.includes(region)
          ? Promise.reject(new NoResponse('timed out', true))
          : turn().then(() => shop.writeStatus(region, mutationId)),
      barrier: () => Promise.resolve(''),
      awaitBarrier: () => Promise.resolve({ reached: true }),
    }));
    const units = items.map((id) => ({ type: 'stock', id, field: 'units', by: 1 }));
    combineRegions(clients as RegionClient[], { nearest, timeoutMillis: 0, connectMillis: 600_000 })
      .session({ request: { key: 'pay', user: 'ann', content: null } })
      .take('an order', units, {
        work: () => Promise.resolve((shop.isWorkDone = true)),
        isRejection: () => false,
      })
      .then(
        () => (this.outcome = 'done'),
        ({ code }: AtollError) => (this.outcome = code),
      );
  }

  /** A step answers the calls that the attempt has sent together. */
  async advance(steps = Infinity): Promise<void> {
    for (let step = 0; step < steps && this.outcome === undefined; step += 1) {
      for (const answer of this.waiting.splice(0)) answer();
      await nextTurn();
    }
  }
}

/**
 * The tea is delivered after some steps of the first attempt. Then the second takes some steps, and all
 * attempts end in turn.
 */
async function race(steps: readonly [number, number], nearest: Region, silent: readonly Region[]) {
  const ended = { first: false, second: false };
  for (const isRetryEarly of [false, true]) {
    const shop = new Shop();
    const [first, second] = [new Attempt(shop, 'us'), new Attempt(shop, nearest, silent)];
    const retry = new Attempt(shop, 'eu');
    await first.advance(steps[0]);
    shop.free.tea = 1;
    await second.advance(steps[1]);
    ended.first = first.outcome !== undefined;
    ended.second = second.outcome !== undefined;
    // An early retry finds the others stalled, as if they had died.
    for (const one of isRetryEarly ? [retry, second, first] : [first, second, retry]) await one.advance();

    const sold = Number(shop.isWorkDone);
    const schedule = JSON.stringify({ steps, isRetryEarly });
    const counted = items.map((item) => sold + shop.boughtByOthers[item]! + shop.free[item]!);
    expect(counted, schedule).toEqual([2, 1]);
    const outcome = shop.isWorkDone ? 'done' : 'insufficient_escrow';
    expect([first.outcome, retry.outcome], schedule).toEqual([outcome, outcome]);
    if (silent.length === 0) expect(second.outcome, schedule).toBe(outcome);
  }
  return ended;
}

it.each([
  ['in the same region', 'us', []],
  ['in another region', 'eu', []],
  ['without answers from the first region', 'eu', ['us']],
  ['without answers to its lookups', 'eu', regions],
] as const)(
  'sells each unit once, wherever a second attempt interrupts the first %s',
  async (_name, nearest, silent) => {
    let steps: readonly [number, number] = [0, 0];
    for (;;) {
      const ended = await race(steps, nearest, silent);
      if (ended.first && ended.second) return;
      steps = ended.second ? [steps[0] + 1, 0] : [steps[0], steps[1] + 1];
    }
  },
);

it.each([
  ['stays deleted', 'cup', 'cup'],
  ['exists only for the first attempt', undefined, 'cup'],
  ['exists only for the second attempt', 'cup', undefined],
])('gives no sold unit back if the first item %s', async (_name, forFirst, forSecond) => {
  for (let steps = 0, hasEnded = false; !hasEnded; steps += 1) {
    const shop = new Shop();
    const [first, second] = [new Attempt(shop, 'us'), new Attempt(shop, 'eu')];
    shop.deleted = forFirst;
    await first.advance(steps);
    hasEnded = first.outcome !== undefined;
    shop.free.tea = 1;
    shop.deleted = forSecond;
    await second.advance();
    shop.deleted = forFirst;
    await first.advance();
    if (shop.isWorkDone) expect(shop.boughtByOthers, `${steps}`).toEqual({ cup: 0, tea: 0 });
    if (forFirst !== forSecond) continue;
    const outcome = shop.isWorkDone ? 'done' : 'insufficient_escrow';
    expect([first.outcome, second.outcome], `${steps}`).toEqual([outcome, outcome]);
  }
});

it('gives the units back if the proposal on a deleted item was discarded', async () => {
  const shop = Object.assign(new Shop(), { deleted: 'cup', hasDiscardedProposal: true });
  const attempt = new Attempt(shop, 'us');
  await attempt.advance();
  expect([attempt.outcome, shop.boughtByOthers.cup]).toEqual(['insufficient_escrow', 1]);
});

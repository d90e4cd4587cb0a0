import { expect, it } from 'vitest';
import { AtollError, type Session } from '@atoll/client';
import { addWinsMap, addWinsSet, counter, defineAtoll, entity, flag } from '@atoll/schema';
import { SeededRandom } from '../simulation/harness/seeded-random.js';
import { useTwoRegions } from './two-regions.js';

const fields = {
  saved: addWinsSet(),
  lines: addWinsMap(counter()),
  gift: flag({ concurrent: 'enable-wins' }),
};
const schema = defineAtoll({ entities: { cart: entity({ fields }) } });
const { client, doors, servers, everywhere } = useTwoRegions(schema);

interface Cart {
  readonly saved: readonly string[];
  readonly lines: Readonly<Record<string, number>>;
  readonly gift: boolean;
}

interface User {
  readonly id: string;
  token?: string | undefined;
  /** The result of the user's successful edits, one after the other. */
  cart: Cart;
}

const emptyCart: Cart = { saved: [], lines: {}, gift: false };

/** Each edit sends one write, and returns the cart that its user expects. */
type Edit = (carts: Session<typeof schema>['cart'], user: User, item: string) => Promise<Cart>;

const addLine: Edit = async (carts, { id, cart }, item) => {
  await carts.update(id, { lines: { at: { [item]: { increment: 1 } } } });
  return { ...cart, lines: { ...cart.lines, [item]: (cart.lines[item] ?? 0) + 1 } };
};
const removeLine: Edit = async (carts, { id, cart }, item) => {
  await carts.update(id, { lines: { removeKeys: [item] } });
  return { ...cart, lines: Object.fromEntries(Object.entries(cart.lines).filter(([key]) => key !== item)) };
};
const toggleSaved: Edit = async (carts, { id, cart }, item) => {
  const others = cart.saved.filter((other) => other !== item);
  const isSaved = cart.saved.includes(item);
  await carts.update(id, { saved: isSaved ? { remove: [item] } : { add: [item] } });
  return { ...cart, saved: isSaved ? others : [...others, item].sort() };
};
const toggleGift: Edit = async (carts, { id, cart }) => {
  await carts.update(id, { gift: !cart.gift });
  return { ...cart, gift: !cart.gift };
};
const deleteCart: Edit = async (carts, { id }) => {
  await carts.delete(id);
  return emptyCart;
};
const edits = [addLine, addLine, removeLine, toggleSaved, toggleSaved, toggleGift, deleteCart];

it(
  'leaves no cart wrong when 200 users edit theirs through 12 partitions',
  { timeout: 300_000 },
  async () => {
    const random = new SeededRandom(133);
    const atoll = client('eu', { connectMillis: 30_000, timeoutMillis: 60_000 });
    const users = Array.from({ length: 200 }, (_, index): User => ({ id: `user-${index}`, cart: emptyCart }));
    const nextRegion = async () => (await atoll.session().cart.read('any')).region;

    /** Each request has a new session, as in a service. @returns the number of rejected edits */
    async function editCarts(share: number): Promise<number> {
      let rejected = 0;
      const edit = async (user: User): Promise<void> => {
        const session = atoll.session({ token: user.token });
        const [write, item, readsFirst] = [
          random.pick(edits),
          random.pick(['cup', 'tea']),
          random.chance(0.3),
        ];
        try {
          if (readsFirst) await session.cart.read(user.id);
          user.cart = await write(session.cart, user, item);
        } catch (error) {
          if (!(error instanceof AtollError) || error.code !== 'not_caught_up') throw error;
          rejected += 1;
        }
        user.token = session.token;
      };
      await Promise.all(users.filter(() => random.chance(share)).map(edit));
      return rejected;
    }

    let rejected = 0;
    for (let partition = 1; partition <= 12; partition += 1) {
      servers.cut();
      await editCarts(0.4);
      await doors.eu.close();
      // The client notices the loss before the edits, so each of them has one attempt.
      expect(await nextRegion()).toBe('us');
      rejected += await editCarts(0.6);
      await doors.eu.open();
      rejected += await editCarts(0.4);
      servers.heal();
      rejected += await editCarts(0.4);
      await expect.poll(nextRegion, { timeout: 30_000 }).toBe('eu');

      const ids = users.map(({ id }) => id);
      const stored = await everywhere(({ cart }) => Promise.all(ids.map((id) => cart.read(id))));
      for (const reads of stored)
        expect(reads.map(({ value }) => value ?? emptyCart)).toEqual(users.map(({ cart }) => cart));
    }
    expect(rejected).toBeGreaterThan(0);
  },
);

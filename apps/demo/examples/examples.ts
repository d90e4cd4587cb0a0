import type { JsonObject } from '@atoll/api/types.js';
import { countOf } from '../consistency-checker/field-model.js';
import {
  equalsEverywhere,
  showFields,
  type ObservedValues,
  type Example,
  type ExampleClient,
} from './example.js';

const cart: Example = {
  name: 'cart',
  summary: 'concurrent adds survive; eu removes the 1 tea that it has seen, while us adds 3 more',
  entity: (client) => ({ type: 'cart', id: client.id('cart') }),
  prepare: (client) => client.write(client.regions[0], cart.entity(client), line('tea', 1), line('cup', 2)),
  async whilePartitioned(client) {
    const [us, eu, ap] = client.regions;
    await client.write(us, cart.entity(client), line('tea', 3));
    await client.write(eu, cart.entity(client), { field: 'lines', op: 'remove', key: 'tea' });
    await client.write(eu, cart.entity(client), line('milk', 1));
    await client.write(ap, cart.entity(client), line('cup', 1));
  },
  show: (value) => showFields(value, 'lines'),
  expect: (_client, { healed: together }) => [
    equalsEverywhere(together, 'lines', { cup: 3, milk: 1, tea: 3 }),
  ],
};

function line(key: string, by: number) {
  return { field: 'lines', op: 'at', key, then: { op: 'increment', by } };
}

const unitsLeft = 6;
const customersPerRegion = 4;
const unitsSold = new WeakMap<ExampleClient, number>();

const lastUnits: Example = {
  name: 'last units',
  summary: `${3 * customersPerRegion} customers want ${unitsLeft} units, and each region sells only its share; afterwards, 3 more arrive`,
  entity: (client) => ({ type: 'stock', id: client.id('last-units') }),
  prepare(client) {
    const [us, ...others] = client.regions;
    const shares = Array.from(new Set(others), (to) => ({ field: 'units', op: 'transfer', to, by: 2 }));
    const add = { field: 'units', op: 'increment', by: unitsLeft };
    return client.write(us, lastUnits.entity(client), add, ...shares);
  },
  async whilePartitioned(client) {
    const sell = { field: 'units', op: 'spend', by: 1 };
    const buyers = client.regions.flatMap((region) => Array<string>(customersPerRegion).fill(region));
    const sold = await Promise.all(
      buyers.map((region) => client.tryWrite(region, lastUnits.entity(client), sell)),
    );
    unitsSold.set(client, sold.filter(Boolean).length);
  },
  afterHeal: (client) =>
    client.write(client.regions[2], lastUnits.entity(client), { field: 'units', op: 'increment', by: 3 }),
  show: (value) => {
    const units = value?.['units'] as { readonly value: number; readonly escrowHere: number } | undefined;
    return units === undefined ? '-' : `${units.value} left, ${units.escrowHere} to sell here`;
  },
  expect(client, { partitioned: apart, healed: together, afterwards: decided }) {
    const left = (values: ObservedValues['partitioned']): readonly number[] =>
      Object.values(values).map((value) => countOf(value?.['units']));
    return [
      {
        what: `of ${client.regions.length * customersPerRegion} customers, ${unitsLeft} get a unit`,
        holds: unitsSold.get(client) === unitsLeft,
      },
      {
        what: 'no region ever reads less than 0',
        holds: [...left(apart), ...left(together)].every((units) => units >= 0),
      },
      { what: 'all units are sold', holds: left(together).every((units) => units === 0) },
      { what: 'the 3 new units are available', holds: left(decided ?? {}).every((units) => units === 3) },
    ];
  },
};

const viewing: Example = {
  name: 'viewing position',
  summary: 'the furthest position in a film wins, in milliseconds, and not the last write',
  entity: (client) => ({ type: 'viewing', id: client.id('film') }),
  async whilePartitioned(client) {
    const positions = [61_000, 125_000, 90_000];
    for (const [index, region] of client.regions.entries()) {
      const value = positions[index] ?? 0;
      await client.write(region, viewing.entity(client), { field: 'positionMillis', op: 'raise', value });
    }
  },
  show: (value) => showFields(value, 'positionMillis'),
  expect: (_client, { healed: together }) => [equalsEverywhere(together, 'positionMillis', 125_000)],
};

const likesPerRegion = 25;
const likesSentTwice = 15;

const likes: Example = {
  name: 'likes',
  summary: `the count is exactly ${3 * likesPerRegion + likesSentTwice}, although ${likesSentTwice} likes were sent to two regions`,
  entity: (client) => ({ type: 'post', id: client.id('post') }),
  async whilePartitioned(client) {
    const like = { field: 'likes', op: 'increment', by: 1 };
    const post = likes.entity(client);
    const fans = client.regions.flatMap((region) => Array<string>(likesPerRegion).fill(region));
    await Promise.all(fans.map((region) => client.write(region, post, like)));
    const [us, eu] = client.regions;
    await Promise.all(
      Array.from({ length: likesSentTwice }, () => client.writeInTwoRegions(us, eu, post, like)),
    );
  },
  show: (value) => showFields(value, 'likes'),
  expect: (client, { healed: together }) => [
    equalsEverywhere(together, 'likes', client.regions.length * likesPerRegion + likesSentTwice),
  ],
};

const profile: Example = {
  name: 'profile',
  summary: 'the last write wins in each field; the other value is in the list of conflicts',
  entity: (client) => ({ type: 'profile', id: client.id('ada') }),
  prepare: (client) =>
    client.write(client.regions[0], profile.entity(client), ...set({ name: 'Ada', city: 'London' })),
  async whilePartitioned(client) {
    const [us, eu, ap] = client.regions;
    await client.write(us, profile.entity(client), ...set({ name: 'Ada Byron' }));
    await client.write(ap, profile.entity(client), ...set({ city: 'Turin' }));
    await client.write(eu, profile.entity(client), ...set({ name: 'Ada Lovelace' }));
  },
  show: (value) => showFields(value, 'name', 'city'),
  async expect(client, { healed: together }) {
    const listed = await Promise.all(
      client.regions.map((region) => client.conflicts(region, profile.entity(client), 'open')),
    );
    const keepsLoser = listed.every((conflicts) =>
      conflicts
        .flatMap(({ sides }) => sides)
        .some(({ kept, changes }) => !kept && JSON.stringify(changes).includes('"Ada Byron"')),
    );
    return [
      equalsEverywhere(together, 'name', 'Ada Lovelace'),
      equalsEverywhere(together, 'city', 'Turin'),
      { what: 'every region lists "Ada Byron" as lost', holds: keepsLoser },
    ];
  },
};

function set(values: Readonly<Record<string, string | number>>) {
  return Object.entries(values).map(([field, value]) => ({ field, op: 'set', value }));
}

const meeting: Example = {
  name: 'meeting slot',
  summary: 'both values are kept until a user decides',
  entity: (client) => ({ type: 'meeting', id: client.id('meeting') }),
  async whilePartitioned(client) {
    const [us, eu] = client.regions;
    await client.write(us, meeting.entity(client), ...set({ slot: '10:00' }));
    await client.write(eu, meeting.entity(client), ...set({ slot: '11:00' }));
  },
  async afterHeal(client) {
    const ap = client.regions[2];
    const [open] = await client.conflicts(ap, meeting.entity(client), 'open');
    if (open) await client.resolve(ap, open, { field: 'slot', op: 'set', value: '10:30' });
  },
  show: (value) => showFields(value, 'slot'),
  async expect(client, { healed: together, afterwards: decided = {} }) {
    const listed = (state: 'open' | 'past') =>
      Promise.all(client.regions.map((region) => client.conflicts(region, meeting.entity(client), state)));
    const [open, past] = [await listed('open'), await listed('past')];
    const isResolved = open.flat().length === 0 && past.every((conflicts) => conflicts.length === 1);
    return [
      equalsEverywhere(together, 'slot', { siblings: ['10:00', '11:00'] }),
      equalsEverywhere(decided, 'slot', '10:30'),
      { what: 'the conflict is resolved in every region', holds: isResolved },
    ];
  },
};

const tags: Example = {
  name: 'tags',
  summary: 'in "tags", an add wins over a concurrent removal; in "hidden", the removal wins',
  entity: (client) => ({ type: 'article', id: client.id('article') }),
  prepare: (client) =>
    client.write(
      client.regions[0],
      tags.entity(client),
      ...add('tags', 'draft', 'new'),
      ...add('hidden', 'ads'),
    ),
  async whilePartitioned(client) {
    const [us, eu, ap] = client.regions;
    await client.write(
      us,
      tags.entity(client),
      ...remove('tags', 'draft', 'new'),
      ...remove('hidden', 'ads'),
    );
    await client.write(eu, tags.entity(client), ...add('tags', 'draft'), ...add('hidden', 'ads'));
    await client.write(ap, tags.entity(client), ...add('tags', 'urgent'));
  },
  show: (value) => showFields(value, 'tags', 'hidden'),
  expect: (_client, { healed: together }) => [
    equalsEverywhere(together, 'tags', ['draft', 'urgent']),
    equalsEverywhere(together, 'hidden', []),
  ],
};

function add(field: string, ...elements: readonly string[]) {
  return elements.map((element) => ({ field, op: 'add', element }));
}

function remove(field: string, ...elements: readonly string[]) {
  return elements.map((element) => ({ field, op: 'remove', element }));
}

const sensor: Example = {
  name: 'sensor readings',
  summary: 'minimum, maximum and number of all readings, in any order',
  entity: (client) => ({ type: 'sensor', id: client.id('sensor') }),
  async whilePartitioned(client) {
    const readings = [[211, 187], [205, 229], [198]];
    for (const [index, region] of client.regions.entries()) {
      for (const value of readings[index] ?? []) {
        await client.write(
          region,
          sensor.entity(client),
          { field: 'lowest', op: 'lower', value },
          { field: 'highest', op: 'raise', value },
          { field: 'readings', op: 'increment', by: 1 },
        );
      }
    }
  },
  show: (value) => showFields(value, 'lowest', 'highest', 'readings'),
  expect: (_client, { healed: together }) => [
    equalsEverywhere(together, 'lowest', 187),
    equalsEverywhere(together, 'highest', 229),
    equalsEverywhere(together, 'readings', 5),
  ],
};

const dns: Example = {
  name: 'DNS-like record',
  summary: 'a delete wins over a concurrent update; only a creation brings the record back',
  entity: (client) => ({ type: 'dns', id: client.id('www.example.org') }),
  prepare: (client) =>
    client.write(client.regions[0], dns.entity(client), ...set({ address: '192.0.2.1', ttlSeconds: 3600 })),
  async whilePartitioned(client) {
    const [us, eu, ap] = client.regions;
    await client.write(us, dns.entity(client), ...set({ address: '192.0.2.7' }));
    await client.remove(eu, dns.entity(client));
    // After the delete, the same region would reject an update.
    if (ap !== eu) await client.write(ap, dns.entity(client), ...set({ ttlSeconds: 60 }));
  },
  afterHeal: (client) =>
    client.create(
      client.regions[0],
      dns.entity(client),
      ...set({ address: '198.51.100.4', ttlSeconds: 300 }),
    ),
  show: (value) => showFields(value, 'address', 'ttlSeconds'),
  expect: (_client, { healed: together, afterwards: decided = {} }) => [
    {
      what: 'the record is deleted in every region',
      holds: Object.values(together).every((value) => value === null),
    },
    equalsEverywhere(decided, 'address', '198.51.100.4'),
    equalsEverywhere(decided, 'ttlSeconds', 300),
  ],
};

/** Number of regions that rejected a strong read during the partition, and number of successful captures. */
const paymentOutcomes = new WeakMap<ExampleClient, { rejected: number; captured: number }>();

const payment: Example = {
  name: 'payment',
  summary:
    'captured once, although all regions try; without a majority, only local reads (shown here) succeed',
  entity: (client) => ({ type: 'payment', id: client.id('payment') }),
  prepare: (client) => client.write(client.regions[0], payment.entity(client), ...set({ cents: 4_200 })),
  async whilePartitioned(client) {
    const reads = client.regions.map((region) => client.tryReadStrong(region, payment.entity(client)));
    const rejected = (await Promise.all(reads)).filter((read) => read === undefined).length;
    paymentOutcomes.set(client, { rejected, captured: 0 });
  },
  async afterHeal(client) {
    const [us] = client.regions;
    const read = await client.readStrong(us, payment.entity(client));
    await Promise.all(client.regions.map((region) => client.readStrong(region, payment.entity(client))));
    const attempts = client.regions.map((region) => client.compareAndSet(region, read, 'capturedBy', region));
    const captured = (await Promise.all(attempts)).filter(Boolean).length;
    paymentOutcomes.set(client, { rejected: paymentOutcomes.get(client)?.rejected ?? 0, captured });
  },
  show: (value) =>
    value === null
      ? '-'
      : `${Number(value['cents'])} cents, ${capturedBy(value) ? `captured by ${capturedBy(value)}` : 'open'}`,
  expect(client, { afterwards: decided = {} }) {
    const { rejected, captured } = paymentOutcomes.get(client) ?? { rejected: 0, captured: 0 };
    const alone = new Set(client.regions).size === 1;
    return [
      {
        what: 'no region serves a strong read without a majority',
        holds: rejected === (alone ? 0 : client.regions.length),
      },
      {
        what: `1 of ${client.regions.length} attempts captures the payment (found: ${captured})`,
        holds: captured === 1,
      },
      {
        what: 'every region reads the same winner',
        holds:
          new Set(Object.values(decided).map(capturedBy)).size === 1 &&
          capturedBy(Object.values(decided)[0] ?? null) !== '',
      },
    ];
  },
};

function capturedBy(value: JsonObject | null): string {
  const by = value?.['capturedBy'];
  return typeof by === 'string' ? by : '';
}

/** The document is a separate step of the tour. */
export const examples: readonly Example[] = [
  cart,
  lastUnits,
  payment,
  viewing,
  likes,
  profile,
  meeting,
  tags,
  sensor,
  dns,
];

import { afterAll, beforeAll, expect, it } from 'vitest';
import type { AtollError } from '@atoll/client';
import { combineRegions } from '@atoll/client/internal';
import { compiledModule } from '../../paths.js';
import { openFaultHarness, type FaultHarness } from '../faults/fault-harness.js';
import { sharedStack } from '../shared-stack.js';
import type schema from './schema.js';

const regions = ['us', 'eu', 'ap'];
const guests = Array.from({ length: 20 }, (_, number) => `hotel:guest-${number}`);
const strong = { consistency: 'strong' } as const;

let harness: FaultHarness;
beforeAll(async () => {
  const schema = compiledModule('integration/strong/schema.js');
  harness = await openFaultHarness(sharedStack(), { regions, latency: 'none', schema });
}, 120_000);
afterAll(() => harness?.close(), 60_000);

class RoomTaken extends Error {}

const clientIn = (nearest: string) =>
  combineRegions<typeof schema>(
    regions.map((region) => harness.client(region)),
    { nearest, timeoutMillis: 60_000 },
  );

/** Each guest sends its request to one of the regions. Returns the guests with a booking. */
async function bookAll(room: string, regionsInUse: readonly string[]): Promise<readonly string[]> {
  const clients = regionsInUse.map(clientIn);
  const outcomes = guests.map((guest, index) =>
    clients[index % clients.length]!.session({ request: { key: room, user: guest, content: null } })
      .transact('hotel', 'book', async (tx) => {
        if ((await tx.room.read(room)).value) throw new RoomTaken();
        tx.room.update(room, { guest });
        tx.wallet.update(guest, { cents: { spend: 100 } });
        return guest;
      })
      .catch((error: unknown) => {
        if (!(error instanceof RoomTaken)) throw error;
      }),
  );
  return (await Promise.all(outcomes)).filter((guest) => guest !== undefined);
}

it('gives an address to one of three regions with a secret each, and to no plain write', async () => {
  const email = 'ada@example.org';
  const sessions = regions.map((region) => clientIn(region).session());
  const codeOf = (write: Promise<unknown>) =>
    write.then(
      () => 'created',
      (error: AtollError) => error.code,
    );
  const signUps = sessions.map((session, index) =>
    session
      .unique({
        type: 'member',
        fields: ['email'],
        claims: 'claim',
        prefix: 'm:',
        secret: `${index}`.repeat(32),
      })
      .create(`m:${index}`, { email }),
  );
  expect((await Promise.all(signUps.map(codeOf))).sort()).toEqual([
    'created',
    'unique_misconfigured',
    'unique_misconfigured',
  ]);
  for (const { member } of sessions)
    expect(await codeOf(member.create('m:plain', { email }))).toBe('invalid_value');
});

it('gives a room to one of 20 callers in three regions, and the same result to retries after its leader has died', async () => {
  const session = clientIn('us').session();
  await session.transact(guests.map((id) => ({ type: 'wallet', id, create: { cents: { increment: 500 } } })));
  const booked = await bookAll('hotel:12', regions);
  expect(booked).toHaveLength(1);

  await session.room.read('hotel:12', strong);
  const { entries } = await session.room.history('hotel:12');
  const leader = regions.find((region) => entries[0]?.dot.startsWith(region))!;
  await harness.kill(leader);
  const survivors = regions.filter((region) => region !== leader);
  expect(await bookAll('hotel:12', survivors)).toEqual(booked);

  expect((await session.room.read('hotel:12', strong)).value).toEqual({ guest: booked[0] });
  const wallets = await session.wallet.readMany(guests, strong);
  expect(wallets.map(({ value }) => value?.cents.value)).toEqual(
    guests.map((guest) => (booked.includes(guest) ? 400 : 500)),
  );
});

import { randomUUID } from 'node:crypto';
import { afterAll, afterEach, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import * as zod from 'zod';
import { AtollError, type Session } from '@atoll/client';
import { awaitConvergence, createRegionClient } from '@atoll/client/admin';
import { combineRegions } from '@atoll/client/internal';
import * as atollSchema from '@atoll/schema';
import { apiServerStartMillisMax, MemoryApiServers } from '../api/memory-api-servers.js';
import { useFastClock } from '../fast-clock.js';
import { guideFiles } from './guide-files.js';

/* Runs the code of "Rules over a set", as it is written in the guide, against three regions in memory. */

useFastClock();

type AnySession = Session<atollSchema.Atoll>;

const load = guideFiles('stock-and-payments', { '@atoll/schema': atollSchema, zod });
const schema = load<{ default: atollSchema.Atoll }>('./atoll.config.js').default;
const { bookHours, buyTicket } = load<{
  bookHours: (session: AnySession, day: string, hours: number[], guest: string) => Promise<boolean>;
  buyTicket: (session: AnySession, course: string, guest: string) => Promise<boolean>;
}>('./bookings.js');

const regions = ['us', 'eu', 'ap'];
/** Guests of different regions want the same hours, or some of them. */
const guests = Array.from({ length: 20 }, (_, number) => ({
  name: `guest-${number}`,
  region: regions[number % regions.length]!,
  hours: [0, 1, 2].slice(0, 2 + (number % 2)).map((hour) => 8 + (number % 10) + hour),
}));
type Guest = (typeof guests)[number];

let servers: MemoryApiServers;
const urls = new Map<string, string>();
beforeAll(async () => {
  servers = await MemoryApiServers.started([], { us: schema, eu: schema, ap: schema });
  for (const region of regions) urls.set(region, (await servers.listen(region)).base);
}, apiServerStartMillisMax);
afterEach(() => servers.links.healAll());
afterAll(() => servers?.stop(), apiServerStartMillisMax);

function connect(region: string) {
  const client = createRegionClient({ region, url: urls.get(region)! });
  onTestFinished(() => client.close());
  return client;
}

/** Each client has only its own region, so the callers of a region that is cut off stay in it. */
const clientIn = (nearest: string) =>
  combineRegions<atollSchema.Atoll>([connect(nearest)], {
    nearest,
    connectMillis: 60_000,
    timeoutMillis: 5_000,
  });

/**
 * Sends the requests of all guests at once. A request without an outcome is retried, in the region that is
 * cut off only after the partition.
 *
 * @returns the guests whose request has returned true
 */
async function race(
  cutOff: string | undefined,
  request: (session: AnySession, guest: Guest) => Promise<boolean>,
): Promise<readonly Guest[]> {
  const key = randomUUID();
  const clients = new Map(regions.map((region) => [region, clientIn(region)]));
  const outcomes = new Map<Guest, boolean>();
  async function attempt(guest: Guest): Promise<void> {
    const session = clients.get(guest.region)!.session({ request: { key, user: guest.name, content: null } });
    try {
      outcomes.set(guest, await request(session, guest));
    } catch (error) {
      if (!(error instanceof AtollError && error.retryable)) throw error;
    }
  }
  async function complete(guest: Guest): Promise<void> {
    while (!outcomes.has(guest)) await attempt(guest);
  }

  await awaitConvergence(regions.map(connect), apiServerStartMillisMax);
  const others = regions.filter((region) => region !== cutOff);
  if (cutOff) servers.links.isolate(cutOff, others);
  await Promise.all(guests.map((guest) => (guest.region === cutOff ? attempt(guest) : complete(guest))));
  expect([...outcomes.keys()].filter(({ region }) => region === cutOff)).toEqual([]);
  servers.links.healAll();
  await Promise.all(guests.map(complete));
  return guests.filter((guest) => outcomes.get(guest));
}

const readStrongly = async (type: string, id: string) =>
  (await clientIn('us').session().entities(type).read(id, { consistency: 'strong' })).value;

describe('20 callers in three regions', { timeout: 120_000 }, () => {
  it.each([undefined, ...regions])('book no hour twice (cut off: %s)', async (cutOff) => {
    const day = `acme:${randomUUID()}`;
    const booked = await race(cutOff, (session, { hours, name }) => bookHours(session, day, hours, name));

    const entries = booked.flatMap(({ hours, name }) => hours.map((hour) => [hour, name] as const));
    const holders = new Map(entries);
    expect(entries).toHaveLength(holders.size);
    expect(await readStrongly('calendar', day)).toEqual({ hours: Object.fromEntries(holders) });
    // No guest was turned away from free hours.
    expect(guests.filter(({ hours }) => !hours.some((hour) => holders.has(hour)))).toEqual([]);
  });

  it.each([undefined, 'eu'])('get exactly 12 tickets (cut off: %s)', async (cutOff) => {
    const course = `acme:${randomUUID()}`;
    const buyers = await race(cutOff, (session, { name }) => buyTicket(session, course, name));

    expect(buyers).toHaveLength(12);
    expect(await readStrongly('course', course)).toEqual({ taken: 12 });
  });
});

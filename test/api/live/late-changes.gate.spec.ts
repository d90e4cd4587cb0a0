/** Changes that reach the service long after the user has made them. */
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { z } from 'zod';
import type { Seen } from '@atoll/api/types.js';
import { newMutationId, RequestRejected } from '@atoll/client';
import { eraseEntity } from '@atoll/client/admin';
import type { SyncChange, SyncResult } from '@atoll/client/internal';
import { LiveService } from '@atoll/nestjs/internal';
import { addWinsMap, counter, defineAtoll, entity, lastWriterWins } from '@atoll/schema';
import { useTwoRegions } from '../two-regions.js';
import { like, update } from './live-schema.js';

const fields = {
  title: lastWriterWins(z.string()),
  doneAt: lastWriterWins(z.iso.datetime()),
  notes: addWinsMap(lastWriterWins(z.string())),
  likes: counter(),
};
const schema = defineAtoll({
  entities: { job: entity({ fields }), order: entity({ fields, consistency: 'strong' }) },
});
const { servers, client, regionOf, everywhere } = useTwoRegions(schema);

type Type = 'job' | 'order';
type Region = 'us' | 'eu';

const hour = 3_600_000;
const [monday, tuesday] = [48 * hour, 24 * hour];
const steady = { connectMillis: 30_000, requestMillis: 600_000 };
const allowed = { read: () => true, change: () => true };
const rules = { job: allowed, order: allowed };
const title = (value: string) => ({ field: 'title', op: 'set', value });
const pass = (millis: number) => vi.advanceTimersByTimeAsync(millis);
const stored = { dot: expect.anything() };
const outdated = {
  code: 'unseen_write',
  rejected: 'This was changed in the meantime, so the newer value stays.',
};

let entityCount = 0;

/** A new entity, and a service beside each region. */
function start(type: Type = 'job') {
  const id = `entity-${(entityCount += 1)}`;
  const clients = { us: client('us', steady), eu: client('eu', steady) };
  const services = {
    us: new LiveService({ atoll: clients.us, report: (error) => expect.unreachable(String(error)) }),
    eu: new LiveService({ atoll: clients.eu, report: (error) => expect.unreachable(String(error)) }),
  };
  onTestFinished(() => Object.values(services).forEach((service) => service.close()));
  const sync = async (changes: readonly SyncChange[], region: Region = 'us', more = {}) =>
    (await services[region].sync(
      { rules, user: 'ada' },
      { user: 'ada', type, id, after: {}, changes, ...more },
    )) as SyncResult;
  return {
    id,
    us: regionOf(clients.us, 'us'),
    sync,
    send: async (change: SyncChange, region?: Region) => (await sync([change], region)).outcomes[0],
    values: () => everywhere(async (session) => (await session[type].read(id)).value),
    /** The titles of the open conflict in eu, those that lost first. */
    async sides() {
      const [, page] = await everywhere((session) => session[type as 'job'].conflicts({ id }));
      const sides = page!.conflicts.flatMap((conflict) => conflict.sides);
      return sides
        .toSorted((a, b) => Number(a.kept) - Number(b.kept))
        .map(({ changes }) => (changes[0]!.change as { value: string }).value);
    },
  };
}

/** Without a version, the browser had not loaded the entity. */
function made(ageMillis: number, version: Seen | undefined, ...operations: readonly object[]): SyncChange {
  return { ...update(...operations), ageMillis, version: version ?? {}, ...(!version && { isBlind: true }) };
}

const both = (value: object) => [expect.objectContaining(value), expect.objectContaining(value)];

describe.each([
  ['a loaded entity', true],
  ['an entity that was not loaded', false],
])('an offline change of %s', (_name, isLoaded) => {
  async function startWithTitle(type?: Type) {
    const job = start(type);
    const { seen } = await job.sync([made(3 * tuesday, {}, title('Sunday'))]);
    await job.values();
    return { ...job, version: isLoaded ? seen : undefined };
  }

  it('loses against a newer value, and stays as a conflict', async () => {
    const { id, send, values, sides, version } = await startWithTitle();
    await client('us').session().job.update(id, { title: 'Today' });
    expect(await send(made(monday, version, title('Monday'), like))).toEqual(stored);
    expect(await values()).toEqual(both({ title: 'Today', likes: 1 }));
    expect(await sides()).toEqual(['Monday', 'Today']);
  });

  it.each([
    ['Monday', 'Tuesday', 'us'],
    ['Tuesday', 'Monday', 'us'],
    ['Monday', 'Tuesday', 'eu'],
    ['Tuesday', 'Monday', 'eu'],
  ] as const)('shows Tuesday if %s arrives in us, and then %s in %s', async (first, second, region) => {
    const { send, values, sides, version } = await startWithTitle();
    const change = (day: string) =>
      made(day === 'Monday' ? monday : tuesday, version, title(day), {
        field: 'notes',
        op: 'at',
        key: 'a',
        then: { op: 'set', value: day },
      });
    servers.cut();
    await send(change(first));
    await pass(10);
    await send(change(second), region);
    servers.heal();
    expect(await values()).toEqual(both({ title: 'Tuesday', notes: { a: 'Tuesday' } }));
    expect(await sides()).toContain('Monday');
  });

  it('is rejected as a whole by a strong type that has a newer value', async () => {
    const { send, values, version } = await startWithTitle('order');
    expect(await send(made(tuesday, version, title('Tuesday')))).toEqual(stored);
    expect(await send(made(monday, version, like, title('Monday')), 'eu')).toEqual(outdated);
    expect(await send(made(monday, version, like, title('Tuesday')))).toEqual(stored);
    expect(await send(made(monday - hour, version, title('Monday')))).toEqual(outdated);
    expect(await values()).toEqual(both({ title: 'Tuesday', likes: 1 }));
  });

  it('replaces an older value of a strong type that has arrived in the meantime', async () => {
    const { send, values, sides, version } = await startWithTitle('order');
    await send(made(monday, version, title('Monday')));
    expect(await send(made(tuesday, version, title('Tuesday')))).toEqual(stored);
    expect(await values()).toEqual(both({ title: 'Tuesday' }));
    expect(await sides()).toEqual([]);
  });

  it.each(['job', 'order'] as const)('beats the earlier changes of its browser, in a %s', async (type) => {
    const { sync, values, sides } = start(type);
    const version = isLoaded ? {} : undefined;
    // The clock was set, so the later changes seem older.
    const first = await sync([made(hour, version, title('a')), made(tuesday, version, title('b'))]);
    const dots = first.outcomes.flatMap((outcome) => ('dot' in outcome ? outcome.dot : []));
    const own = { [dots[0]!.actor]: dots.map(({ seq }, at) => seq - (dots[at - 1]?.seq ?? 0)) };
    await sync([made(monday, version, title('c'))], 'us', { own, after: first.seen });
    expect(await values()).toEqual(both({ title: 'c' }));
    expect(await sides()).toEqual([]);
  });
});

describe('an offline change', () => {
  it.each([monday, 1e300])(
    'beats what its user has seen, and all that lost to it, at an age of %d',
    async (age) => {
      const { sync, send, values } = start();
      const { seen } = await sync([update(title('seen'))]);
      await send(made(tuesday, {}, title('unseen')));
      expect(await send(made(age, seen, title('mine')))).toEqual(stored);
      expect(await values()).toEqual(both({ title: 'mine' }));
    },
  );

  it.each([undefined, 0, -5, null, 'old'])('counts as made now if its age is %s', async (age) => {
    const { send, values } = start();
    await send(update(title('earlier')));
    await send(made(age as number, {}, title('mine')));
    expect(await values()).toEqual(both({ title: 'mine' }));
  });

  it('loses at an age beyond 1970', async () => {
    const { send, sides } = start();
    await send(made(monday + 0.5, {}, title('Monday')));
    await send(made(1e300, {}, title('ancient')));
    expect(await sides()).toEqual(['ancient', 'Monday']);
  });

  it('counts once if it is retried with other ages, in another region too', async () => {
    const { send, values, sides } = start();
    const change = made(monday, {}, title('Monday'), like);
    servers.cut();
    await send(made(tuesday, {}, title('Tuesday')));
    const first = await send(change);
    expect(await send({ ...change, ageMillis: 1_000 })).toEqual(first);
    await send({ ...change, ageMillis: monday + 5_000 }, 'eu');
    servers.heal();
    expect(await values()).toEqual(both({ title: 'Tuesday', likes: 1 }));
    expect(await sides()).toEqual(['Monday', 'Tuesday']);
  });

  it('keeps a newer server time, and otherwise stores the time of its arrival', async () => {
    const { sync } = start();
    const done = { field: 'doneAt', op: 'serverTime', estimate: new Date(0).toISOString() };
    const { value } = await sync([made(tuesday, {}, done)]);
    expect(Date.parse(value!.doneAt as string)).toBeGreaterThan(Date.now() - hour);
    await pass(10);
    expect((await sync([made(monday, {}, done)])).value).toEqual(value);
  });

  it('has the time of its arrival in the history, replays to the same value, and can be restored', async () => {
    const { id, send, values } = start();
    await send(made(tuesday, {}, title('Tuesday')));
    await send(made(monday, {}, title('Monday')));
    const { job } = client('us').session();
    const [last] = (await job.history(id)).entries;
    const { wallMillis } = last!.time;
    expect(wallMillis).toBeGreaterThan(Date.now() - hour);
    expect(last!.changes).toEqual([
      { field: 'title', change: { value: 'Monday', madeMillis: expect.closeTo(wallMillis - monday, -4) } },
    ]);
    await pass(10);
    await send(made(hour, {}, like));
    expect((await job.readAt(id, { at: new Date(wallMillis).toISOString() })).value).toMatchObject({
      title: 'Tuesday',
      likes: 0,
    });
    const [conflict] = (await job.conflicts({ id })).conflicts;
    const lost = conflict!.sides.find(({ kept }) => !kept)!;
    await job.restore(conflict!, lost, { basedOn: await job.read(id) });
    expect(await values()).toEqual(both({ title: 'Monday' }));
  });
});

describe('a change whose key has expired', () => {
  const retention = 24 * hour;
  const undecided = {
    code: 'mutation_expired',
    rejected: 'The connection was lost for too long, so it is not known whether this was saved.',
  };
  const neverStored = { ...undecided, isNeverStored: true };

  function expiringIn(millis: number, version: Seen = {}): SyncChange {
    const time = (Date.now() - retention + millis).toString(16).padStart(12, '0');
    return {
      ...update(like),
      version,
      key: `us.${time.slice(0, 8)}-${time.slice(8)}${newMutationId('us').slice(16)}`,
    };
  }

  it.each(['job', 'order'] as const)(
    'is saved if the history of a %s has it, and counts once',
    async (type) => {
      const { sync, values } = start(type);
      const { seen } = await sync([update(like)]);
      const changes = [expiringIn(5_000, seen), expiringIn(5_000, seen), expiringIn(5_000, seen)];
      const { outcomes } = await sync(changes.slice(0, 2));
      expect(outcomes).toEqual([stored, stored]);
      await sync(Array.from({ length: 15 }, () => update(like)));
      await pass(70_000);
      expect((await sync(changes, 'eu')).outcomes).toEqual([...outcomes, neverStored]);
      expect(await values()).toEqual(both({ likes: 18 }));
    },
  );

  it('can get a new key after a weekend, even if its entity does not exist', async () => {
    expect(await start().send(expiringIn(-40 * hour))).toEqual(neverStored);
  });

  it('is undecided within a minute of the expiry', async () => {
    expect(await start().send(expiringIn(-50_000))).toEqual(undecided);
  });

  it('is undecided while a region that may have it is cut off', async () => {
    const { send } = start();
    const [change, older] = [expiringIn(5_000), expiringIn(-hour)];
    servers.cut();
    const first = await send(change, 'eu');
    await pass(70_000);
    expect([await send(change), await send(older)]).toEqual([undecided, neverStored]);
    servers.heal();
    await expect.poll(() => send(change)).toEqual(first);
  });

  it('is undecided if an erasure has removed a part of the history above its version', async () => {
    const { id, us, sync, send } = start();
    const change = expiringIn(5_000);
    await send(change);
    await eraseEntity(us, { type: 'job', id, reason: 'on request', dryRun: false });
    await pass(70_000);
    expect(await send(change)).toEqual(undecided);
    expect(await send(expiringIn(-hour, (await sync([])).seen))).toEqual(neverStored);
  });

  it('is undecided if the history above its version is too long', async () => {
    const { id, send } = start();
    const { job } = client('us').session();
    for (let count = 0; count < 80; count += 1) await job.update(id, { title: `${count}`.repeat(50_000) });
    expect(await send(expiringIn(-hour))).toEqual(undecided);
  });

  it('is undecided if the region does not say when the key expired', async () => {
    const { us, send } = start();
    const { change } = us;
    us.change = (...call) =>
      change(...call).catch(({ problem: { expiredForMs: _millis, ...problem } }: RequestRejected) =>
        Promise.reject(new RequestRejected(problem)),
      );
    expect(await send(expiringIn(-hour))).toEqual(undecided);
  });
});

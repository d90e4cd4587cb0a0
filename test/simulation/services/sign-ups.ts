import { AtollError, type AtollClient } from '@atoll/client';
import type { MemoryDatabase } from '@atoll/adapters/memory/memory-database.js';
import type { SeededRandom } from '../harness/seeded-random.js';
import { unique, type default as schema } from '../../api/unique-schema.js';
import { createSimClient, type ServiceFaults } from '../browsers/sim-service.js';
import { check } from '../checks/commit-checks.js';
import { rowsOf } from '../checks/query-checks.js';
import type { SimWorld } from '../world/sim-world.js';

interface Race {
  readonly requests: number;
  readonly addresses: number;
  /** The requests begin within this time. */
  readonly spanMillis: number;
}

/**
 * Users sign up, rename and leave through the real client. Services crash, and users retry in another region
 * or give up.
 */
export async function raceForAddresses(
  world: SimWorld,
  random: SeededRandom,
  { requests, addresses, spanMillis }: Race,
): Promise<void> {
  const signedUp: string[] = [];
  const send = async (number: number): Promise<void> => {
    // In bursts, so that requests meet.
    await world.pause((random.between(0, 9) * spanMillis) / 10);
    const kind =
      signedUp.length === 0
        ? 'create'
        : random.pick(['create', 'create', 'update', 'update', 'delete'] as const);
    if (kind !== 'delete') world.tally('unique: sign-up or rename');
    const id = kind === 'create' ? `u:${number}` : random.pick(signedUp);
    const fields = {
      email: `${random.between(1, addresses)}@example.org`,
      name: `${random.between(1, 5 * addresses)}`,
    };
    // If such a write took effect, `checkUniqueValues` would find a duplicate, or a claim too many.
    const mistake =
      kind === 'update' && random.chance(0.2) ? random.pick(['secret', 'plain write'] as const) : undefined;
    const request = { key: world.mutationId(random.pick(world.regions)), user: number, content: null };
    for (let attempt = 1; attempt <= 3; attempt += 1) {
      const faults: ServiceFaults = { unreachable: new Set(), responseLoss: 0.03, keyAgeMillis: 0 };
      if (random.chance(0.2)) world.clock.after(random.between(0, 300), () => (faults.hasCrashed = true));
      const client = createSimClient({ world, random, faults }, random.pick(world.regions));
      const session = (client as unknown as AtollClient<typeof schema>).session({ request });
      const users = session.unique(mistake === 'secret' ? { ...unique, secret: 'x'.repeat(32) } : unique);
      try {
        if (mistake === 'plain write') await session.user.update(id, fields);
        else await (kind === 'delete' ? users.delete(id) : users[kind](id, fields as never));
        if (kind === 'create') signedUp.push(id);
        if (kind === 'delete' && signedUp.includes(id)) signedUp.splice(signedUp.indexOf(id), 1);
        world.tally(`unique ${kind}`);
        if (!faults.hasCrashed) return;
      } catch (error) {
        if (!(error instanceof AtollError)) throw error;
        world.tally(`unique: ${faults.hasCrashed ? 'crash' : error.code}`);
        if (!error.retryable) return;
      }
      if (random.chance(0.5)) return world.tally('unique: user gave up');
    }
  };
  await Promise.all(Array.from({ length: requests }, (_, number) => send(number)));
}

/** No value has two owners, and each claim belongs to a value of its owner. */
export function checkUniqueValues(database: MemoryDatabase): void {
  const existing = (type: string) =>
    [...rowsOf(database, type)].flatMap(([id, { value }]) =>
      value ? { id, value: JSON.parse(value) as Record<string, string> } : [],
    );
  const users = existing('user');
  const values = users.flatMap(({ value }) =>
    unique.fields.map((field) => `${field} ${value[`${field}:lww`]}`),
  );
  check(new Set(values).size === values.length, `a unique value has two owners: ${values.sort().join()}`);
  const claimed = existing('claim')
    .filter(({ id }) => id !== `${unique.prefix}secret.user`)
    .map(({ value }) => value['owner:lww'])
    .sort()
    .join();
  const needed = users
    .flatMap(({ id }) => unique.fields.map(() => id))
    .sort()
    .join();
  check(claimed === needed, `the claims belong to ${claimed}, and the unique values to ${needed}`);
}

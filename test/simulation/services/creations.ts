import { includes } from '@atoll/core/clocks/version-vector.js';
import { createdUnits } from '@atoll/core/crdt/escrow/creations.js';
import type { Escrow } from '@atoll/core/crdt/escrow/escrow.js';
import type { JsonObject } from '@atoll/core/encoding/json.js';
import { storedValue } from '@atoll/core/entity/entity-state.js';
import { OperatingError } from '@atoll/core/errors.js';
import { entityKey, type EntityRef, type Event } from '@atoll/core/events/event.js';
import type { Command } from '@atoll/engine/ports/commands.js';
import type { MemoryDatabase } from '@atoll/adapters/memory/memory-database.js';
import { check, readEvent, storedEntities } from '../checks/commit-checks.js';
import { probePrefix } from '../checks/history-checks.js';
import type { SeededRandom } from '../harness/seeded-random.js';
import { request } from '../world/clients.js';
import { visitsField, visitsKey } from '../world/entity-types.js';
import type { SimWorld } from '../world/sim-world.js';

const createdPrefix = `${probePrefix}created-`;
const counters = ['left', 'seats'];

/**
 * A hook in several regions creates the same entity, with two bounded counters and a grow-only one. Some
 * hooks retry in another region, and each then sells.
 */
export async function createEverywhere(
  world: SimWorld,
  random: SeededRandom,
  spanMillis: number,
): Promise<void> {
  const send = (region: string, command: Command) =>
    request(world, region, (service) => service.commands.handle(command, { maxWaitMillis: 800 }));
  const hook = async (entity: EntityRef, region: string, by: number): Promise<void> => {
    const creation: Command = {
      entity,
      kind: 'update',
      ifMatch: 'absent',
      mutationId: world.mutationId(region),
      operations: [
        ...counters.map((field) => ({ field, op: 'increment', by })),
        { field: visitsField, op: 'set', value: by },
      ],
    };
    await world.pause(random.chance(0.7) ? 0 : random.between(0, 600));
    const response = await send(region, creation);
    if (response instanceof OperatingError && response.code === 'not_yet_stable')
      world.tally('creation waits');
    if (random.chance(0.4)) await send(random.pick(world.others(region)), creation);
    const operations = [{ field: random.pick(counters), op: 'spend', by: random.between(1, 4) }];
    await send(region, { entity, kind: 'update', ifMatch: 'exists', operations });
  };
  const create = async (number: number): Promise<void> => {
    await world.pause(random.fraction() * spanMillis);
    const entity = { type: 'ticket', id: createdPrefix + number };
    const regions = world.regions.filter(() => random.chance(0.8));
    await Promise.all(regions.map((region) => hook(entity, region, random.chance(0.8) ? 7 : 11)));
  };
  await Promise.all(Array.from({ length: 12 }, (_, number) => create(number)));
}

/** After the switch, an entity has the greatest value that a creation has stated. */
export function checkCreations(world: SimWorld, database: MemoryDatabase): void {
  for (const { entity, shard, state } of storedEntities(database)) {
    if (!entity.id.startsWith(createdPrefix)) continue;
    const name = entityKey(entity);
    const events = (database.shard(shard).histories.get(name) ?? []).map(({ bytes }) => readEvent(bytes));
    if (events.some(({ kind }) => kind === 'delete')) continue;
    const creations = events.filter(({ changes }) => changes.some(({ fieldKey }) => fieldKey === visitsKey));
    const stated = creations.map(({ changes }) => changes[0]!.change as JsonObject);
    // Regions that first start without each other cannot agree.
    if (world.shape.isFirstStart && new Set(stated.map(({ regions }) => String(regions))).size > 1) continue;
    if (stated.every(({ kind }) => kind !== 'create')) continue;
    const greatest = Math.max(...stated.map(({ by }) => Number(by)));
    check(
      stated.every(({ kind }) => kind === 'create'),
      `§12: ${name} was created in the forms of two protocol versions`,
    );
    for (const { fieldKey } of creations[0]!.changes.slice(0, counters.length)) {
      const units = createdUnits((state.fields.get(fieldKey) as Escrow).creations);
      check(units === greatest, `INV-12: ${name} was created with ${greatest}, and got ${units} ${fieldKey}`);
    }
    const visits = storedValue(state)?.[visitsKey];
    check(
      visits === greatest,
      `§4: ${name} was created with ${greatest}, and has ${JSON.stringify(visits)} visits`,
    );
    for (const situation of situationsOf(creations)) world.tally(situation);
    if (new Set(stated.map(({ by }) => by)).size > 1) world.tally('unequal creations');
    if ((stated[0]!.regions as readonly string[]).length < world.regions.length)
      world.tally('creation without a region');
  }
}

function* situationsOf(creations: readonly Event[]): Iterable<string> {
  for (const [at, one] of creations.entries())
    for (const other of creations.slice(at + 1))
      if (!includes(other.context, one.dot))
        yield one.mutation.id === other.mutation.id ? 'retried creation' : 'concurrent creations';
}

import { includes } from '@atoll/core/clocks/version-vector.js';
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
import type { SimWorld } from '../world/sim-world.js';

const savedPrefix = `${probePrefix}saved-`;
const users = [0, 1, 2];
const wait = { maxWaitMillis: 800 };

/** Each user has one word in each line, so the words of the others lie between them. */
const firstText = ['a', 'b']
  .map((line) => users.map((user) => `old${user} ${line}${user}`).join(' '))
  .join('\n');
const editedBy = (text: string, user: number): string => text.replaceAll(`old${user}`, `new${user}`);

/**
 * Several regions create the same text. Users then change separate words of it, and each saves the whole
 * text. Some creations and saves are retried in another region.
 */
export async function saveTexts(world: SimWorld, random: SeededRandom, spanMillis: number): Promise<void> {
  const set = async (
    region: string,
    entity: EntityRef,
    value: string,
    basis: Partial<Command>,
  ): Promise<void> => {
    const operations = [{ field: 'body', op: 'set', value }];
    const command: Command = {
      entity,
      kind: 'update',
      mutationId: world.mutationId(region),
      operations,
      ...basis,
    };
    const regions = random.chance(0.5) ? [region, random.pick(world.others(region))] : [region];
    await Promise.all(
      regions.map((to) => request(world, to, (service) => service.commands.handle(command, wait))),
    );
  };
  const edit = async (entity: EntityRef, user: number): Promise<void> => {
    const region = random.pick(world.regions);
    const read = await request(world, region, (service) => service.reader.read(entity, wait));
    if (!read || read instanceof OperatingError || typeof read.value?.body !== 'string') return;
    await set(region, entity, editedBy(read.value.body, user), { observed: read.seen });
  };
  const write = async (number: number): Promise<void> => {
    await world.pause(random.fraction() * spanMillis);
    const entity = { type: 'note', id: savedPrefix + number };
    const regions = world.regions.filter(() => random.chance(0.7));
    await Promise.all(regions.map((region) => set(region, entity, firstText, { ifMatch: 'absent' })));
    await world.pause(random.between(0, 1_500));
    await Promise.all(users.map((user) => edit(entity, user)));
  };
  await Promise.all(Array.from({ length: 8 }, (_, number) => write(number)));
}

/** After the switch, a text has its first words once, and the edits of each save. */
export function checkSavedTexts(world: SimWorld, database: MemoryDatabase): void {
  for (const { entity, shard, state } of storedEntities(database)) {
    if (!entity.id.startsWith(savedPrefix)) continue;
    const name = entityKey(entity);
    const events = (database.shard(shard).histories.get(name) ?? []).map(({ bytes }) => readEvent(bytes));
    const changeOf = ({ changes }: Event): JsonObject => (changes[0]?.change ?? {}) as JsonObject;
    // Compacted events, deletes and the forms of protocol version 1 have no digest to show.
    if (events.length !== state.events || events.some((event) => !changeOf(event).digest)) continue;
    const saves = events.filter((event) => !changeOf(event).isCreation);
    const text = storedValue(state)?.['body:text'] as string;
    const editors = users.filter((user) => text.includes(`new${user}`));
    const commands = new Set(saves.map(({ mutation }) => mutation.id)).size;
    check(
      text === editors.reduce(editedBy, firstText) && editors.length === commands,
      `§4: ${name} is ${JSON.stringify(text)} after ${commands} saves`,
    );
    if (events.length - saves.length > 1) world.tally('text created twice');
    for (const [at, one] of saves.entries())
      for (const other of saves.slice(at + 1))
        if (!includes(other.context, one.dot))
          world.tally(one.mutation.id === other.mutation.id ? 'retried save' : 'concurrent saves');
  }
}

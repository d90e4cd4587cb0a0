import { includes } from '@atoll/core/clocks/version-vector.js';
import { openConflicts } from '@atoll/core/conflicts/conflicts.js';
import { isSave } from '@atoll/core/crdt/text/saved-places.js';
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
const contestedPrefix = `${probePrefix}contested-`;
const firstDose = 'Take 10 mg\ndaily';
const doses = ['20', '20', '20', '20', '100', '35'];
const users = [0, 1, 2];
const wait = { maxWaitMillis: 800 };

/** Each user has one word in each line, so the words of the others lie between them. */
const firstText = ['a', 'b']
  .map((line) => users.map((user) => `old${user} ${line}${user}`).join(' '))
  .join('\n');
const editedBy = (text: string, user: number): string => text.replaceAll(`old${user}`, `new${user}`);

/**
 * Several regions create the same text. Users then change separate words of it, and each saves the whole
 * text. In other texts, they change the same word, beside deletes and erasures.
 */
export async function saveTexts(
  world: SimWorld,
  random: SeededRandom,
  { spanMillis, hasErasures }: { readonly spanMillis: number; readonly hasErasures: boolean },
): Promise<void> {
  const edit = (entity: EntityRef, user: number): Promise<void> =>
    saveText(world, random, entity, (text) => editedBy(text, user));
  const create = (region: string, entity: EntityRef, text: string): Promise<void> =>
    set(world, random, region, { entity, operations: setting(text), ifMatch: 'absent' });
  const contest = async (number: number): Promise<void> => {
    await world.pause(random.fraction() * spanMillis);
    const entity = { type: 'note', id: contestedPrefix + number };
    await create(random.pick(world.regions), entity, firstDose);
    for (let round = 0; round < 3; round += 1) {
      await world.pause(random.between(100, 1_200));
      const kind = random.chance(0.3) && hasErasures ? 'erase' : 'delete';
      const removal = { entity, kind, operations: [] } as const;
      await Promise.all([
        contestDose(world, random, entity),
        random.chance(0.12) && set(world, random, random.pick(world.regions), removal),
      ]);
    }
  };
  const write = async (number: number): Promise<void> => {
    await world.pause(random.fraction() * spanMillis);
    const entity = { type: 'note', id: savedPrefix + number };
    const regions = world.regions.filter(() => random.chance(0.7));
    await Promise.all(regions.map((region) => create(region, entity, firstText)));
    await world.pause(random.between(0, 1_500));
    await Promise.all(users.map((user) => edit(entity, user)));
  };
  await Promise.all(Array.from({ length: 12 }, (_, number) => (number < 6 ? write : contest)(number)));
}

/** Users save a dose at the same moment. Some save the same one. */
export async function contestDose(world: SimWorld, random: SeededRandom, entity: EntityRef): Promise<void> {
  const change = (text: string): string => (text || firstDose).replace(/\d+/, random.pick(doses));
  await Promise.all(users.map(() => saveText(world, random, entity, change)));
}

async function saveText(
  world: SimWorld,
  random: SeededRandom,
  entity: EntityRef,
  change: (text: string) => string,
): Promise<void> {
  const region = random.pick(world.regions);
  const read = await request(world, region, (service) => service.reader.read(entity, wait));
  if (!read || read instanceof OperatingError || typeof read.value?.body !== 'string') return;
  await set(world, random, region, {
    entity,
    operations: setting(change(read.value.body)),
    observed: read.seen,
  });
}

const setting = (value: string): Command['operations'] => [{ field: 'body', op: 'set', value }];

/** Half of the commands are retried in another region. */
async function set(
  world: SimWorld,
  random: SeededRandom,
  region: string,
  part: Pick<Command, 'entity' | 'operations'> & Partial<Command>,
): Promise<void> {
  const command: Command = { kind: 'update', mutationId: world.mutationId(region), ...part };
  const regions = random.chance(0.5) ? [region, random.pick(world.others(region))] : [region];
  await Promise.all(
    regions.map((to) => request(world, to, (service) => service.commands.handle(command, wait))),
  );
}

/**
 * After the switch to version 3, a contested text has a dose that a user has saved, or has had a conflict.
 */
export function checkContestedTexts(world: SimWorld, database: MemoryDatabase): void {
  for (const { entity, shard, type, state } of storedEntities(database)) {
    const name = entityKey(entity);
    const events = (database.shard(shard).histories.get(name) ?? []).map(({ bytes }) => readEvent(bytes));
    const hasOpen = openConflicts(type, state).some(({ isOfSaves }) => isOfSaves);
    check(state.exists || !hasOpen, `§4: the deleted ${name} has a conflict of saves`);
    if (!entity.id.startsWith(contestedPrefix) || events.length !== state.events) continue;
    const carries = ({ changes, carried }: Event, part: string): boolean =>
      JSON.stringify([changes.map((change) => change.carried), carried]).includes(`"${part}"`);
    const saves = events.filter(({ changes }) => changes.some(isSave));
    if (events.some((event) => carries(event, 'stable'))) world.tally('save forgotten');
    const hasConflict =
      hasOpen || events.some(({ met = [] }) => met.some(({ fieldKey }) => fieldKey !== '*'));
    if (hasOpen) world.tally('conflict of saves');
    const isConcurrent = (a: Event, b: Event) => !includes(a.context, b.dot) && !includes(b.context, a.dot);
    const isBeside = (event: Event) =>
      saves.some((save) => save.mutation.id !== event.mutation.id && isConcurrent(save, event));
    if (events.some((event) => event.kind === 'delete' && isBeside(event)))
      world.tally('save beside a delete');
    const others = events.filter((event) => event.context.size > 0 && !saves.includes(event));
    if (hasConflict || others.some(({ kind, noop }) => kind === 'delete' || !noop)) continue;
    if (
      events.some(
        ({ changes, context }) =>
          context.size === 0 && !(changes[0]?.change as JsonObject | undefined)?.isCreation,
      )
    )
      continue;
    const text = storedValue(state)?.['body:text'] as string;
    check(
      ['10', ...doses].some((dose) => text === firstDose.replace('10', dose)),
      `§4: ${name} is ${JSON.stringify(text)} without a conflict`,
    );
    if (saves.some(isBeside)) world.tally('equal saves');
  }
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

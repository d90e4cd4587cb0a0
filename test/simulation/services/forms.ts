import { encodeVersion } from '@atoll/api/etag.js';
import { encodeChange } from '@atoll/client/internal';
import { includes } from '@atoll/core/clocks/version-vector.js';
import { nameInKey } from '@atoll/core/crdt/field-key.js';
import { sameValue } from '@atoll/core/encoding/canonical-json.js';
import type { Json, JsonObject } from '@atoll/core/encoding/json.js';
import { entityValue } from '@atoll/core/entity/declared-fields.js';
import { OperatingError } from '@atoll/core/errors.js';
import { entityKey, type EntityRef, type Event } from '@atoll/core/events/event.js';
import type { Command } from '@atoll/engine/ports/commands.js';
import type { MemoryDatabase } from '@atoll/adapters/memory/memory-database.js';
import { replayLog } from '../../properties/replay-log.js';
import { check, readEvent, storedEntities } from '../checks/commit-checks.js';
import { probePrefix } from '../checks/history-checks.js';
import type { SeededRandom } from '../harness/seeded-random.js';
import { request } from '../world/clients.js';
import type { SimWorld } from '../world/sim-world.js';

const formPrefix = `${probePrefix}form-`;
const wait = { maxWaitMillis: 800 };

const firstValues: Readonly<Record<string, JsonObject>> = {
  profile: { name: 'first', listed: true, tags: ['red'], links: { left: 'first', right: 'first' } },
  slot: { open: true, muted: false, guests: ['red'] },
};

interface Save {
  readonly read: JsonObject;
  /** The only field that the user has changed. */
  readonly touched: string;
}

/** Users open a form, change one field after a while, and send back all that they have read. */
export class Forms {
  /** By mutation id. */
  private readonly saves = new Map<string, Save>();

  constructor(
    private readonly world: SimWorld,
    private readonly random: SeededRandom,
  ) {}

  async run(spanMillis: number): Promise<void> {
    const { world, random } = this;
    const fill = async (number: number): Promise<void> => {
      await world.pause(random.fraction() * spanMillis);
      const entity = { type: random.pick(Object.keys(firstValues)), id: formPrefix + number };
      const { operations } = encodeChange({ ...entity, create: withOperators(firstValues[entity.type]!) });
      await this.send(random.pick(world.regions), { entity, kind: 'update', operations, ifMatch: 'absent' });
      await world.pause(random.between(100, 1_000));
      await Promise.all(Array.from({ length: 5 }, () => this.edit(entity)));
    };
    await Promise.all(Array.from({ length: 5 }, (_, number) => fill(number)));
  }

  /**
   * No save has replaced a value that its user never saw, unless it is a register that the user has changed.
   */
  checkEnd(database: MemoryDatabase): void {
    for (const { entity, shard, type, state } of storedEntities(database)) {
      if (!entity.id.startsWith(formPrefix)) continue;
      const name = entityKey(entity);
      const events = (database.shard(shard).histories.get(name) ?? []).map(({ bytes }) => readEvent(bytes));
      if (events.length !== state.events || events.some(({ kind }) => kind !== 'update')) continue;
      const valueAfter = (some: readonly Event[]) => entityValue(type, replayLog(type, some)) ?? {};
      for (const event of events) {
        const save = this.saves.get(event.mutation.id);
        if (!save) continue;
        const earlier = events.filter(({ dot }) => includes(event.context, dot));
        this.checkPlaces(name, save, valueAfter(earlier), valueAfter([...earlier, event]));
        const concurrent = events.filter(
          (one) => !earlier.includes(one) && !includes(one.context, event.dot),
        );
        for (const [field, value] of Object.entries(save.read)) {
          if (typeof value !== 'boolean' || field === save.touched) continue;
          // It would win against a concurrent change without a conflict.
          check(!writes(event, field), `§11: a form has written the untouched flag ${field} of ${name}`);
          if (concurrent.some((one) => writes(one, field)))
            this.world.tally('form concurrent with a change of a flag');
        }
      }
    }
  }

  private checkPlaces(name: string, { read, touched }: Save, before: JsonObject, after: JsonObject): void {
    for (const field of Object.keys(read)) {
      const [seen, old, saved] = [read, before, after].map((value) => placesOf(value[field]!));
      for (const place of new Set([...seen!.keys(), ...old!.keys()])) {
        if (sameValue(seen!.get(place) ?? null, old!.get(place) ?? null)) continue;
        this.world.tally('form saved beside an unseen value');
        // `ConflictChecks` demands the conflict of a register.
        if (field === touched && typeof saved!.get(place) === 'string') continue;
        check(
          sameValue(old!.get(place) ?? null, saved!.get(place) ?? null),
          `§11: a form has replaced an unseen value of ${field} ${place} in ${name}`,
        );
      }
    }
  }

  private async edit(entity: EntityRef): Promise<void> {
    const { world, random } = this;
    // Some users save at the same moment, in different regions.
    const pause = () => world.pause(random.chance(0.7) ? 0 : random.between(0, 1_000));
    await pause();
    const region = random.pick(world.regions);
    const found = await request(world, region, (service) => service.reader.read(entity, wait));
    if (!found || found instanceof OperatingError || !found.value) return;
    const fields = Object.keys(firstValues[entity.type]!);
    const read = Object.fromEntries(Object.entries(found.value).filter(([field]) => fields.includes(field)));
    await pause();
    const [touched, mutationId] = [random.pick(Object.keys(read)), world.mutationId(region)];
    const update = withOperators({ ...read, [touched]: this.changed(read[touched]!, mutationId) });
    const basedOn = { version: encodeVersion(found.seen), value: read };
    const { operations } = encodeChange({ ...entity, update, basedOn });
    this.saves.set(mutationId, { read, touched });
    const command: Command = { entity, kind: 'update', operations, observed: found.seen, mutationId };
    const response = await this.send(region, command);
    if (response instanceof OperatingError && response.code === 'precondition_failed')
      world.tally('form rejected');
  }

  private changed(value: Json, unique: string): Json {
    const { random } = this;
    if (typeof value === 'boolean') return !value;
    if (typeof value !== 'object' || value === null) return unique;
    if (Array.isArray(value)) return ['red', 'green'].filter(() => random.chance(0.5));
    const key = random.pick(['left', 'right']);
    const others = Object.entries(value).filter(([other]) => other !== key);
    return Object.fromEntries(random.chance(0.5) ? others : [...others, [key, unique]]);
  }

  private send(region: string, command: Command) {
    return request(this.world, region, (service) => service.commands.handle(command, wait));
  }
}

function withOperators(value: JsonObject): object {
  return Object.fromEntries(Object.entries(value).map(([field, set]) => [field, { set }]));
}

/** The keys of a map, the elements of a set, or the field itself. */
function placesOf(value: Json): ReadonlyMap<string, Json> {
  if (Array.isArray(value)) return new Map((value as readonly string[]).map((element) => [element, true]));
  return new Map(typeof value === 'object' && value !== null ? Object.entries(value) : [['', value]]);
}

function writes({ changes }: Event, field: string): boolean {
  return changes.some(({ fieldKey }) => nameInKey(fieldKey) === field);
}

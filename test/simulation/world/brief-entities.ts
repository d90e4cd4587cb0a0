import { entityKey, type EntityRef } from '@atoll/core/events/event.js';
import type { Command } from '@atoll/engine/ports/commands.js';
import { stageOf, type Stage } from '../checks/purge-checks.js';
import type { SeededRandom } from '../harness/seeded-random.js';
import { contestDose } from '../services/saved-texts.js';
import { command, verifyUnderLoad } from '../verification/verify-regions.js';
import type { Client } from './clients.js';
import { briefTypes, visitsField } from './entity-types.js';
import type { SimWorld } from './sim-world.js';
import type { Swarm } from './swarm.js';

/** Shorter than a link, so that a write can come between a record and its arrival. */
const pollMillis = 4;

/**
 * Deletes entities, and writes them again at the worst moments of their purge. The entities of the other
 * clients are too busy for a purge.
 */
export class BriefEntities {
  constructor(
    private readonly world: SimWorld,
    private readonly swarm: Swarm,
    private readonly client: Client,
    private readonly untilMillis: number,
  ) {}

  async run(random: SeededRandom): Promise<void> {
    const entities = briefTypes.flatMap((type) => ['brief1', 'brief2'].map((id) => ({ type, id })));
    await Promise.all(entities.map((entity) => this.repeatLives(entity, random.branch(entityKey(entity)))));
  }

  private async repeatLives(entity: EntityRef, random: SeededRandom): Promise<void> {
    const { world, swarm, client } = this;
    const operations = [{ field: visitsField, op: 'increment', by: 1 }];
    const update: Command = { entity, kind: 'update', operations };
    const create = (region: string): Promise<void> =>
      client.sendAtOnce({ ...update, ifMatch: 'absent' }, [region]);
    const regionsAt = (stage: Stage): readonly string[] =>
      world.regions.filter((region) => stageOf(world.database(region).memory, entity) === stage);
    await create(random.pick(world.regions));
    while (world.now < this.untilMillis) {
      const kind = swarm.has('erasures') && random.chance(0.3) ? 'erase' : 'delete';
      let saving: Promise<void> | undefined;
      if (entity.type === 'profile' && swarm.has('texts')) {
        // The first saves write the text, and the second ones meet the delete.
        await contestDose(world, random, entity);
        await world.pause(random.between(0, 300));
        saving = contestDose(world, random, entity);
        world.tally('saves before a purge');
      }
      await client.sendAtOnce({ entity, kind, operations: [] }, [random.pick(world.regions)]);
      await saving;
      await this.until(() => regionsAt('closed').length > 0);
      const [unaware] = regionsAt('deleted');
      if (unaware !== undefined && random.chance(0.3)) {
        await create(unaware);
        continue;
      }
      if (regionsAt('closed').length > 0 && random.chance(0.05))
        await this.separate(random.pick(world.regions), random.between(200, 800));
      await this.until(() => regionsAt('purged').length > 0);
      const [first = world.regions[0]!] = regionsAt('purged');
      if (swarm.has('repair') && regionsAt('closed').length > 0) await this.verifyAndRepair(entity, random);
      const [second = first, third] = world.others(first);
      // The third region gets the later event of the second before the creation in the first.
      const endDelay = third === undefined ? undefined : world.links.slow(first, third, 150);
      await Promise.all([create(first), random.chance(0.5) && create(second)]);
      await world.pause(40);
      await client.sendAtOnce(update, [second]);
      endDelay?.();
    }
  }

  /** Neither may raise an alarm, or bring the entity back. */
  private async verifyAndRepair(entity: EntityRef, random: SeededRandom): Promise<void> {
    const { world } = this;
    const request = { entity, events: [], from: undefined, dryRun: false };
    world.tally('verification and repair during a sweep');
    await Promise.all([
      verifyUnderLoad(world, random.pick(world.regions), true),
      command(world, random.pick(world.regions), (service) => service.repair(request)),
    ]);
  }

  private async separate(region: string, millis: number): Promise<void> {
    const { world } = this;
    world.tally('partition between record and purge');
    const reconnect = world.links.separate(region, world.others(region));
    await world.pause(millis);
    reconnect();
  }

  /** Also ends after a time, because a lost delete or a conflict prevents the purge. */
  private async until(isReached: () => boolean): Promise<void> {
    const { world } = this;
    const endMillis = Math.min(this.untilMillis, world.now + 4_000);
    while (!isReached() && world.now < endMillis) await world.pause(pollMillis);
  }
}

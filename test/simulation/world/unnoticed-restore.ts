import { MemoryDatabase } from '@atoll/simulation/memory-database.js';
import type { SeededRandom } from '@atoll/simulation/seeded-random.js';
import { BrokenInvariant, isQuiet } from '../checks/commit-checks.js';
import { submitOnce } from './client-calls.js';
import type { SimWorld } from './sim-world.js';

const stepMillisMax = 60_000;
const checkMillis = 100;

/**
 * The volumes of a region's Postgres and Kafka return to a snapshot while its links are cut. Nothing shows the loss, so the region
 * writes, and uses the numbers of its lost events again. When the links return it must stop. Then it joins with an empty database
 * and topic, as the runbook says, and no write is missing that another region had stored.
 *
 * Begins when all faults have ended. @returns the number of writes between the restore and the return of the links
 */
export async function restoreUnnoticed(world: SimWorld, random: SeededRandom): Promise<number> {
  const region = random.pick(world.regions);
  const others = world.regions.filter((other) => other !== region);
  const databases = (): readonly MemoryDatabase[] =>
    [...world.databases.values()].map(({ memory }) => memory);
  const refusalIn = (one: string) => world.anyProcess(one)?.service.refusal;
  const until = async (what: string, isMet: () => boolean): Promise<void> => {
    for (let waited = 0; !isMet(); waited += checkMillis) {
      if (waited > stepMillisMax)
        throw new BrokenInvariant(`§9: after an unnoticed restore of ${region}, ${what}`);
      await world.step(() => false, checkMillis);
    }
  };
  const converged = (): Promise<void> => until('the regions do not converge', () => isQuiet(databases()));
  /** @returns the mutation ids */
  const write = async (count: number): Promise<readonly string[]> => {
    const ids = Array.from({ length: count }, () => world.mutationId(region));
    let isDone = false;
    const run = async (): Promise<void> => {
      for (const [index, mutationId] of ids.entries()) {
        // The first write of each call changes the same entity, so at least one stream forks.
        const entity = { type: 'likes', id: `r${index === 0 ? 0 : random.between(0, 3)}` };
        const operations = [{ field: 'count', op: 'increment', by: 1 }];
        const command = { entity, kind: 'update', operations, mutationId } as const;
        while ((await submitOnce({ world, name: 'restore' }, region, command)) !== 'ok')
          await world.pause(checkMillis);
      }
      isDone = true;
    };
    run().catch((error: unknown) => (world.failure ??= error as Error));
    await until('its writes do not succeed', () => isDone);
    return ids;
  };

  await write(1);
  await converged();
  const snapshot = world.databases.get(region)!.memory.copy();
  const cluster = world.clusters.cluster(region);
  const lengths = cluster.partitionsOf(region).map(({ records }) => records.length);
  const forgotten = await write(random.between(1, 8));
  await converged();

  for (const other of others) {
    world.links.cut(region, other);
    world.links.cut(other, region);
  }
  for (const [shard, { records }] of cluster.partitionsOf(region).entries())
    cluster.loseTail(region, shard, records.length - (lengths[shard] ?? 0));
  world.restoreUnnoticed(snapshot);
  const unnoticed = await write(random.between(1, 16));

  world.note(`links of ${region} return`);
  world.links.healAll();
  await until('it does not stop', () => refusalIn(region)?.code === 'database_replaced');
  // Otherwise the empty database takes the events of the fork from there.
  cluster.recreate(region);
  world.replaceDatabase(new MemoryDatabase({ ...snapshot.identity, nowMillis: snapshot.nowMillis }));
  const later = await write(1);
  await converged();
  for (const { identity, mutations } of databases()) {
    const lost = [...forgotten, ...later].find((id) => !mutations.has(id));
    if (lost !== undefined) throw new BrokenInvariant(`INV-9: ${identity.region} lost ${lost}`);
  }
  return unnoticed.length;
}

import { OperatingError } from '@atoll/core/errors.js';
import { entityKey } from '@atoll/core/events/event.js';
import type { ConflictQuery, ListedConflict } from '@atoll/engine/ports/conflicts.js';
import type { RegionProcess } from '@atoll/engine/region/region-process.js';
import type { SeededRandom } from '../harness/seeded-random.js';
import { check } from '../checks/commit-checks.js';
import { checkSidesStored, ConflictChecks } from '../checks/conflict-checks.js';
import { command } from '../verification/verify-regions.js';
import { typesOfRelease } from './entity-types.js';
import type { SimWorld } from './sim-world.js';

/** More than any entity has. */
const historyEventsMax = 10_000;

/** A user looks for lost writes in the lists and histories of the regions, after these have become equal. */
export async function reviewConflicts(world: SimWorld, random: SeededRandom): Promise<void> {
  const checks = new ConflictChecks(world, typesOfRelease[world.releaseOf(world.regions[0]!)]);
  const unnamed = checks.checkPromise(world.observer);
  for (const database of world.databases) {
    checks.checkColumns(database);
    checkSidesStored(world, database);
  }

  /** Reads each page from any of the regions. */
  async function list(
    state: ConflictQuery['state'],
    regions: readonly string[],
    limit: number,
  ): Promise<void> {
    const listed: ListedConflict[] = [];
    let after: string | undefined;
    do {
      const page = await read(world, random.pick(regions), (service) =>
        service.conflicts.page({ state, after, limit }),
      );
      check(
        page.skipped.length === 0,
        `§4: the ${state} conflicts skip ${page.skipped.map(entityKey).join()}`,
      );
      listed.push(...page.conflicts);
      after = page.next;
    } while (after !== undefined);
    checks.checkListed(
      state,
      listed,
      regions.map((region) => world.database(region).memory),
    );
  }

  await Promise.all([
    ...world.regions.flatMap((region) => [list('open', [region], 100), list('past', [region], 100)]),
    list('open', world.regions, random.between(1, 3)),
    list('past', world.regions, random.between(2, 5)),
    ...[...unnamed].map(async ([entity, writes]) => {
      const region = random.pick(world.regions);
      const history = await read(world, region, (service) =>
        service.history.ofEntity(entity, { limit: historyEventsMax }),
      );
      checks.checkMarkedLost(world.database(region).memory, entity, writes, history);
    }),
  ]);
}

async function read<T>(
  world: SimWorld,
  region: string,
  send: (service: RegionProcess) => Promise<T>,
): Promise<T> {
  const response = await command(world, region, send);
  check(
    response !== undefined && !(response instanceof OperatingError),
    `§4: ${region} does not show its conflicts: ${String(response)}`,
  );
  return response;
}

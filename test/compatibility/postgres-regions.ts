import { expect, onTestFinished } from 'vitest';
import { openPostgresEventLog, type PostgresEventLog } from '@atoll/adapters/postgres/postgres-event-log.js';
import { awaitConvergence, createRegionClient, type RegionClient } from '@atoll/client/admin';
import type { Timing } from '@atoll/engine/ports/limits.js';
import type { RegionProcess } from '@atoll/engine/region/region-process.js';
import type { Atoll } from '@atoll/schema';
import { MemoryApiServers } from '../api/memory-api-servers.js';
import { OwnDatabase } from '../integration/own-database.js';
import { timingOfTests } from '../integration/retention/with-history.js';
import { sharedStack } from '../integration/shared-stack.js';
import { authOf } from './keys.js';

export async function createDatabase(region: string): Promise<OwnDatabase> {
  const database = await OwnDatabase.create(sharedStack(), region);
  onTestFinished(() => database.drop());
  return database;
}

export interface PostgresRegions {
  readonly servers: MemoryApiServers;
  readonly us: RegionProcess;
  readonly eu: RegionProcess;
  readonly admins: readonly RegionClient[];
  readonly converge: () => Promise<void>;
}

/** Runs a region for each schema until the work is done. @param urls of the databases, by region */
export async function withRegions<T>(
  urls: Readonly<Record<string, string>>,
  schemas: Readonly<Record<string, Atoll>>,
  work: (regions: PostgresRegions) => Promise<T>,
  { isCut = false, timing = {} }: { readonly isCut?: boolean; readonly timing?: Partial<Timing> } = {},
): Promise<T> {
  const logs: PostgresEventLog[] = [];
  const servers = await MemoryApiServers.onPostgres(
    schemas,
    async (options) => {
      const log = await openPostgresEventLog({ ...options, url: urls[options.region]!, trustStorage: true });
      logs.push(log);
      await log.createTypeViews([...options.types!.values()]);
      return log;
    },
    { limits: { checkpointEvents: 4 }, timing: { ...timingOfTests, ...timing }, authOf, isCut },
  );
  const admins = await Promise.all(
    Object.keys(schemas).map(async (region) =>
      createRegionClient({ region, url: (await servers.listen(region)).base }),
    ),
  );
  const converge = async (): Promise<void> => {
    await expect.poll(() => awaitConvergence(admins, 60_000)).toEqual([]);
  };
  try {
    for (const admin of admins) await expect.poll(() => admin.isReady()).toBe(true);
    return await work({
      servers,
      us: servers.at('us').process,
      eu: servers.at('eu').process,
      admins,
      converge,
    });
  } finally {
    for (const admin of admins) admin.close();
    await servers.stop();
    await Promise.all(logs.map((log) => log.close()));
  }
}

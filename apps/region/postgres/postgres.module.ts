import { setTimeout as pause } from 'node:timers/promises';
import { Module, type OnApplicationShutdown, type OnModuleInit } from '@nestjs/common';
import type { EntityTypes } from '@atoll/core/entity/entity-type.js';
import { LogUnavailable } from '@atoll/engine/ports/event-log.js';
import { MigrationBlocked } from '@atoll/adapters/postgres/failures.js';
import { openPostgresEventLog, type PostgresEventLog } from '@atoll/adapters/postgres/postgres-event-log.js';
import type { Settings } from '../config/settings.js';
import { LatestSettings, ProcessHost } from '../config/settings.module.js';
import { DeclaredTypes, PROCESS_ID, RegionEventLog, StartSettings } from '../injection-tokens.js';
import { StorageMeter } from './storage-meter.js';
import { TypeViewUpdates } from './type-view-updates.js';

/** A database that starts at the same time may need this long. */
const databaseMillisMax = 60_000;
const databaseRetryMillis = 250;
const migrationRetryMillis = 5_000;

/** The event log of the region, and the SQL views of its entity types. */
@Module({
  providers: [
    {
      provide: RegionEventLog,
      inject: [StartSettings, LatestSettings, DeclaredTypes, PROCESS_ID, ProcessHost],
      useFactory: openLog,
    },
    TypeViewUpdates,
    StorageMeter,
  ],
  exports: [RegionEventLog, StorageMeter, TypeViewUpdates],
})
export class PostgresModule implements OnModuleInit, OnApplicationShutdown {
  constructor(
    private readonly log: RegionEventLog,
    private readonly views: TypeViewUpdates,
    private readonly storage: StorageMeter,
    private readonly types: DeclaredTypes,
  ) {}

  /** @throws LogUnavailable */
  async onModuleInit(): Promise<void> {
    await this.views.start(this.types);
  }

  async onApplicationShutdown(): Promise<void> {
    await this.views.stop();
    await this.storage.stop();
    await this.log.close();
  }
}

/**
 * Leaves no connection open if it fails.
 *
 * @throws DatabaseRejected; LogUnavailable after `databaseMillisMax`
 */
async function openLog(
  { deployment, region, shards, standby, trustStorage, cloneOf }: Settings,
  latest: LatestSettings,
  types: EntityTypes,
  processId: string,
  { log, restart }: ProcessHost,
): Promise<PostgresEventLog> {
  const deadline = Date.now() + databaseMillisMax;
  let logged = '';
  for (;;) {
    try {
      return await openPostgresEventLog({
        url: () => latest.value.postgresUrl,
        deployment,
        region,
        shards,
        standby,
        trustStorage,
        cloneOf,
        types,
        applicationName: `atoll ${processId}`,
        onOtherDatabase: restart,
      });
    } catch (error) {
      if (!(error instanceof LogUnavailable) || Date.now() > deadline) throw error;
      const isBlocked = error instanceof MigrationBlocked;
      if (error.message !== logged)
        log('warn', isBlocked ? 'a migration is waiting' : 'the database is not responding yet', { error });
      logged = error.message;
      await pause(isBlocked ? migrationRetryMillis : databaseRetryMillis);
    }
  }
}

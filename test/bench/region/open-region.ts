import { Module, type DynamicModule } from '@nestjs/common';
import { createJsonLog } from '@atoll/adapters/metrics/json-log.js';
import type { RegionPorts, RegionProcessConfig } from '@atoll/engine/ports/region-ports.js';
import type { Region } from '@atoll/engine/region/build-region.js';
import { createRegionProcess, type RegionProcess } from '@atoll/engine/region/region-process.js';
import { readSettings } from '@atoll/region/config/read-settings.js';
import { SettingsModule, type ProcessHost } from '@atoll/region/config/settings.module.js';
import { createApplication } from '@atoll/region/create-application.js';
import { EngineModule } from '@atoll/region/engine/engine.module.js';
import { GrpcModule } from '@atoll/region/grpc/grpc.module.js';
import { HttpModule } from '@atoll/region/http/http.module.js';
import {
  DECLARED_TYPES,
  ENGINE,
  ENGINE_CONFIG,
  ENGINE_PORTS,
  HOST,
  SETTINGS,
} from '@atoll/region/injection-tokens.js';
import { ReplicatorStrategy } from '@atoll/region/engine/replicator.strategy.js';
import { listen } from '@atoll/region/listen.js';
import { TelemetryModule } from '@atoll/region/telemetry/telemetry.module.js';
import { benchTypes as types } from './entity-types.js';
import { environmentOf, type RegionSettings } from './region-settings.js';

export interface OpenRegion {
  readonly process: RegionProcess;
  close(): Promise<void>;
}

@Module({ imports: [TelemetryModule, HttpModule, GrpcModule] })
class BenchAppModule {}

/**
 * Starts the modules of `apps/region` with the default settings, and gives access to the engine behind the API.
 *
 * @param instrument changes the ports before the engine uses them
 */
export async function openRegion(
  regionSettings: RegionSettings,
  instrument: (ports: RegionPorts) => RegionPorts,
): Promise<OpenRegion> {
  const { region } = regionSettings;
  const settings = await readSettings(environmentOf(regionSettings));
  const log = createJsonLog({
    level: 'warn',
    common: { region },
    write: (line) => void process.stderr.write(line),
    now: () => new Date(),
  });
  const host: ProcessHost = { log, version: '0.0.0', restart: () => undefined };
  // The providers of a dynamic module replace those of its class.
  const imports: DynamicModule[] = [
    {
      module: SettingsModule,
      providers: [
        { provide: SETTINGS, useValue: settings },
        { provide: HOST, useValue: host },
        { provide: DECLARED_TYPES, useValue: types },
      ],
    },
    {
      module: EngineModule,
      providers: [
        {
          provide: ENGINE,
          inject: [ENGINE_PORTS, ENGINE_CONFIG],
          useFactory: (ports: RegionPorts, config: RegionProcessConfig) =>
            withoutGuard(createRegionProcess(instrument(ports), config)),
        },
      ],
    },
  ];
  const app = await createApplication({ module: BenchAppModule, imports }, { region, usesTls: false, log });
  await listen(app, settings, app.get(ReplicatorStrategy));
  return { process: app.get<Region>(ENGINE).process, close: () => app.close() };
}

/** The guard of the database would wait for the other regions, and some benchmarks start them later or never. */
function withoutGuard(process: RegionProcess): Region {
  return {
    process,
    join: () => Promise.reject(new Error('a region of a benchmark keeps its database')),
    start: () => process.start(),
    stop: () => process.stop(),
  };
}

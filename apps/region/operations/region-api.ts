import { setTimeout as pause } from 'node:timers/promises';
import type { CallerResponse } from '@atoll/api/responses.js';
import { assert } from '@atoll/core/encoding/assert.js';
import { OperatingError } from '@atoll/core/errors.js';
import type { Telemetry } from '@atoll/engine/ports/telemetry.js';
import type { ApiContext } from './api-context.js';
import { conflictOperations } from './conflicts.js';
import { entityOperations } from './entities.js';
import { feedOperations } from './feed.js';
import { clusterOperations, statusOperations } from './operators.js';
import type { RequestContext } from './request-context.js';
import type { Result } from './result.js';
import { routeOperations } from './routes.js';
import { toAtollError } from './to-atoll-error.js';
import { writeOperations } from './writes.js';

/** Time that a metrics request waits for gauges that need the database. */
const gaugesMillisMax = 500;

/** All operations of the API. The HTTP and gRPC controllers only convert requests and results, so both behave alike. */
export function createRegionApi(context: ApiContext) {
  const { region, service, report } = context;
  let isStopping = false;
  const whyNotReady = async (): Promise<OperatingError | undefined> =>
    isStopping ? new OperatingError('unavailable', 'this process is about to stop') : service.whyNotReady();
  return {
    region,
    processId: (): string => service.identity.processId,
    ...entityOperations(context),
    ...writeOperations(context),
    ...conflictOperations(context),
    ...feedOperations(context),
    ...routeOperations(context),
    // The stop of one process is no problem of the region.
    ...statusOperations(context, () => service.whyNotReady()),
    ...clusterOperations(context),
    async caller({ caller }: RequestContext): Promise<Result<CallerResponse>> {
      assert(caller !== undefined, 'only authenticated requests get here');
      return { body: { name: caller.name, role: caller.role, region } };
    },
    isReady: async () => (await whyNotReady()) === undefined,
    whyNotReady,
    /** Lets health checks fail from now on. Everything else continues. */
    announceStop: (): void => void (isStopping = true),
    isStopping: (): boolean => isStopping,
    /** Updates the gauges that are computed for a scrape. A database that does not respond must not delay the metrics. */
    async refreshGauges(telemetry: Pick<Telemetry, 'gauge'>): Promise<void> {
      const refresh = Promise.all([
        service.localStatus(),
        whyNotReady().then((problem) => telemetry.gauge('ready', problem ? 0 : 1)),
      ]).catch((error: unknown) => toAtollError(error, report));
      await Promise.race([refresh, pause(gaugesMillisMax)]);
    },
  };
}

export type RegionApi = ReturnType<typeof createRegionApi>;

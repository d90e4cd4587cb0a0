import { WaitingCalls } from '@atoll/engine/overload/waiting-calls.js';
import { limitsDefault, timingDefault } from '@atoll/engine/ports/limits.js';
import { ownProtocol } from '@atoll/engine/ports/own-protocol.js';
import { JobFailures } from '@atoll/engine/runtime/job-failures.js';
import { ProcessProtocol } from '@atoll/engine/runtime/process-protocol.js';
import type { RegionContext } from '@atoll/engine/runtime/region-context.js';
import { ProgressSignal } from '@atoll/engine/runtime/signal.js';
import { ManualClock } from './manual-clock.js';
import { testAuth, testHashing } from './memory-auth.js';
import { MemoryTelemetry } from './memory-telemetry.js';

/**
 * The context of a component of region eu that a test builds alone. The test gives what else the component
 * uses.
 */
export function regionContext(given: Partial<RegionContext>): RegionContext {
  const clock = given.clock ?? new ManualClock();
  const telemetry = given.telemetry ?? new MemoryTelemetry();
  const context: Partial<RegionContext> = {
    clock,
    identity: { deployment: 'default', region: 'eu', actor: 'eu~1', shards: 1 },
    processId: 'eu-1',
    protocol: new ProcessProtocol(ownProtocol),
    telemetry,
    progress: new ProgressSignal(clock),
    jobFailures: new JobFailures({ clock, telemetry }),
    waitingCalls: new WaitingCalls({
      limits: limitsDefault,
      telemetry,
      allRegions: given.allRegions ?? ['eu'],
    }),
    limits: limitsDefault,
    timing: timingDefault,
    auth: testAuth('eu'),
    hashing: testHashing,
    userTypes: new Map(),
    ...(given.allRegions && { origins: given.allRegions }),
    ...given,
  };
  return context as RegionContext;
}

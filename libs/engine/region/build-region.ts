import type { OperatingError } from '@atoll/core/errors.js';
import { DatabaseGuard } from '../lifecycle/database-guard.js';
import { JoinCommand } from '../lifecycle/join-command.js';
import type { GuardedPorts, RegionProcessConfig } from '../ports/region-ports.js';
import type { JoinReport } from '../ports/service.js';
import { PeerRequests } from '../protocol/peer-requests.js';
import { createRegionProcess, type RegionProcess } from './region-process.js';

/** One process of a region, with the guard of its database. */
export interface Region {
  /** Serves clients, operators and other regions. The guard starts and stops it. */
  readonly process: RegionProcess;
  /** Why the region does not serve; `undefined` if it does. */
  readonly notServing: () => OperatingError | undefined;
  /** `atoll region join`, see `JoinCommand.run`. */
  readonly join: (apply: boolean) => Promise<JoinReport>;
  /** Resolves before the region serves, if its database has to be checked first. @throws LogUnavailable */
  readonly start: () => Promise<void>;
  readonly stop: () => Promise<void>;
}

/** Builds a region for the service and for the simulation alike. Nothing runs before `start`. */
export function buildRegion(ports: GuardedPorts, config: RegionProcessConfig): Region {
  const { log, transport, peers, restart } = ports;
  const process = createRegionProcess(ports, config);
  const shared = {
    ...ports,
    identity: log.identity,
    regions: peers.regions,
    requests: new PeerRequests(ports),
    lostCommits: process.lostCommits,
  };
  const guard = new DatabaseGuard({
    ...shared,
    lastOwnRecords: () => transport.lastOwnRecords(),
    lastControlRecord: () => transport.lastControlRecord(),
    renewals: () => process.renewals,
    start: () => process.start(),
    stop: () => process.stop(),
  });
  const joinCommand = new JoinCommand({ ...shared, guard, joining: () => process.refusal });
  const notServing = (): OperatingError | undefined => guard.reason ?? process.refusal;

  process.onDatabaseChange((change) =>
    change === 'replaced' ? restart() : guard.serverRestarted(change === 'uncertain'),
  );
  process.onLoss(({ message }) => void guard.refuse(message));
  process.admission.notServing = notServing;
  return {
    process,
    notServing,
    join: (apply) => joinCommand.run(apply),
    start: () => guard.start(),
    stop: () => guard.stop(),
  };
}

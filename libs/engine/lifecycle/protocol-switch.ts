/**
 * Ends a rolling upgrade. Until then, all processes write in the protocol version of the previous release, so
 * that release can run beside them, and can return in a rollback (PROTOCOL §12).
 *
 * Each database stores the version in use. `finish` checks all regions, and switches only its own database.
 * The other databases `follow` when they next ask for its state, which `DatabaseGuard` does every few
 * seconds. So an interrupted command leaves nothing to repeat, and a restored backup needs no command.
 *
 *     created by an earlier release ──► 2 ────── finish, or another region has switched ──► 3, switched
 *                                       ▲                                                   ▲
 *                                       │ another region has 2, and this                    │
 *                                       │ database is still new                             │
 *     created by this release ────────► 3 ──────────────────────────────────────────────────┘
 *
 * An old process that was paused during the switch can continue before its region has learned of it.
 * Heartbeats then stop its streams. If only Kafka reaches it meanwhile, it can misread a new event. A
 * verification finds that entity.
 */
import { OperatingError } from '@atoll/core/errors.js';
import { sleep } from '../ports/clock.js';
import type { Heartbeat } from '../ports/peers.js';
import type { DatabaseResponse } from '../protocol/messages.js';
import type { PeerRequests } from '../protocol/peer-requests.js';
import { ignoreStorageErrors } from '../runtime/errors.js';
import type { RegionContext } from '../runtime/region-context.js';
import { askAboutDatabases, hasIntactDatabase, type DatabaseResponses } from './ask-about-databases.js';
import type { RegionLifecycle } from './region-lifecycle.js';

/**
 * The `StoredProtocol` of a region. `version` is that of the responding process. `hasOlderProcess`: a running
 * process of the region has an earlier one.
 */
export type RegionProtocol = NonNullable<DatabaseResponse['protocol']>;

/** How far an upgrade to the protocol version of this process has come. */
export interface UpgradeProgress {
  readonly version: number;
  /** The regions that write in this version. */
  readonly doneIn: readonly string[];
  /** The regions that have responded with an earlier version in use. */
  readonly pendingIn: readonly string[];
  /** The regions in which a process has an earlier version. */
  readonly olderIn: readonly string[];
}

export interface ProtocolSwitchParts {
  readonly lifecycle: Pick<RegionLifecycle, 'requireServing'>;
  readonly peerRequests: Pick<PeerRequests, 'send'>;
}

const requestMillisMax = 2_000;
const pollMillis = 250;

/** Version 0.1 states no protocol. Its region must still prevent the switch. */
const ofFirstVersion: RegionProtocol = { inUse: 1, isSwitched: false, version: 1, hasOlderProcess: false };

export function upgradeProgress(
  ownRegion: string,
  own: RegionProtocol,
  responses: DatabaseResponses,
): UpgradeProgress {
  const { version } = own;
  const all = new Map([[ownRegion, own]]);
  for (const [region, { protocol = ofFirstVersion }] of responses) all.set(region, protocol);
  const regionsWith = (matches: (state: RegionProtocol) => boolean): readonly string[] =>
    [...all].flatMap(([region, state]) => (matches(state) ? region : [])).sort();
  return {
    version,
    doneIn: regionsWith(({ inUse }) => inUse >= version),
    pendingIn: regionsWith(({ inUse }) => inUse < version),
    olderIn: regionsWith((state) => state.version < version || state.hasOlderProcess),
  };
}

export class ProtocolSwitch {
  constructor(
    private readonly context: RegionContext,
    private readonly parts: ProtocolSwitchParts,
  ) {}

  /** @throws LogUnavailable */
  async read(): Promise<RegionProtocol> {
    const { log, protocol, timing } = this.context;
    const { version } = protocol.build;
    const [stored, hasOlderProcess] = await Promise.all([
      log.protocol.read(),
      log.protocol.hasProcessBelow(version, timing.leaseMillis),
    ]);
    return { ...stored, version, hasOlderProcess };
  }

  /**
   * Takes the protocol version of another region, as the drawing above shows.
   *
   * @throws LogUnavailable
   */
  async follow({ protocol: other = ofFirstVersion }: DatabaseResponse): Promise<void> {
    const { log, protocol } = this.context;
    const { oldest, version } = protocol.build;
    if (other.version < oldest || other.inUse > version) return;
    const common = Math.max(other.inUse, oldest);
    if (common < version) await log.protocol.lowerTo(common);
    // The other region may not have switched to `oldest`, which this build already writes. Record that switch
    // here, and the other region follows.
    if (other.isSwitched || other.inUse < oldest) await this.switchTo(common);
  }

  /**
   * A new database that was cut off at its start has the newest version. A region of the previous release
   * rejects its requests then, so only the heartbeats of that region show its version.
   */
  heartbeatReceived({ protocol: other }: Heartbeat): void {
    const { log, protocol } = this.context;
    if (other && other.version >= protocol.build.oldest && other.version < protocol.inUse)
      void ignoreStorageErrors(() => log.protocol.lowerTo(other.version));
  }

  /**
   * Runs `atoll upgrade finish`, and waits up to `waitMillis` until the other regions have followed. Without
   * `apply` it only checks.
   *
   * @throws OperatingError precondition_failed if a process is older; unavailable if a region does not
   *   respond or does not serve
   */
  async finish({
    apply,
    waitMillis,
  }: {
    readonly apply: boolean;
    readonly waitMillis: number;
  }): Promise<UpgradeProgress> {
    const { allRegions, clock, identity, timing } = this.context;
    // The last round and the pause after it must end in time too.
    const deadlineMillis =
      clock.monotonicMillis() + waitMillis - pollMillis - requestMillisMax - timing.renewMillis;
    this.parts.lifecycle.requireServing();
    const responses = await this.askAll();
    const own = await this.read();
    let progress = upgradeProgress(identity.region, own, responses);
    // After the switch, a repeated command only reports which regions are left.
    if (!own.isSwitched || own.inUse < own.version) this.requireReady(progress, responses);
    const isDone = (): boolean => progress.doneIn.length === allRegions.length;
    if (apply && !isDone()) {
      await this.switchTo(progress.version);
      // From here on, no error of the database may hide that the switch was made.
      const switched = { ...own, inUse: own.version, isSwitched: true };
      do {
        await sleep(clock, pollMillis);
        progress = upgradeProgress(identity.region, switched, await this.askAll());
      } while (!isDone() && clock.monotonicMillis() < deadlineMillis);
      // Each process reads the version when it renews its leases.
      await sleep(clock, timing.renewMillis);
    }
    return { ...progress, pendingIn: allRegions.filter((one) => !progress.doneIn.includes(one)).sort() };
  }

  private requireReady({ olderIn }: UpgradeProgress, responses: DatabaseResponses): void {
    if (olderIn.length > 0)
      throw new OperatingError(
        'precondition_failed',
        `an earlier version of Atoll still runs in ${olderIn.join(', ')}: replace all of its processes first. atoll status lists them`,
      );
    // A region that does not serve may renew no leases, so its database does not list its processes.
    for (const region of this.context.peers.regions) {
      const response = responses.get(region);
      if (response && hasIntactDatabase(response)) continue;
      throw new OperatingError(
        'unavailable',
        `region '${region}' does not ${response ? 'serve' : 'respond'}, so an earlier version of Atoll may still run there. Run the command again when atoll status shows no problem. If the region is removed, take it out of the settings`,
      );
    }
  }

  private async switchTo(version: number): Promise<void> {
    const { log, telemetry } = this.context;
    if (await log.protocol.switchTo(version))
      telemetry.log('info', 'the database has switched, and no earlier protocol version can run on it', {
        version,
      });
  }

  private askAll(): Promise<DatabaseResponses> {
    return askAboutDatabases(this.parts.peerRequests, this.context.peers.regions, requestMillisMax);
  }
}

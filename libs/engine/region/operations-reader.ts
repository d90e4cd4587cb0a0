import { noEpoch, sameEpoch } from '@atoll/core/consensus/epoch.js';
import { membershipOf } from '@atoll/core/consensus/membership.js';
import { OperatingError } from '@atoll/core/errors.js';
import type { KnownMemberships } from '../consensus/known-memberships.js';
import type { MembershipAdmin } from '../consensus/membership-admin.js';
import type { TypeAdmin } from '../consensus/type-admin.js';
import type { EscrowAdmin } from '../escrow/escrow-admin.js';
import type { OwnedShards } from '../executor/owned-shards.js';
import { askAboutDatabases, hasRemoved } from '../lifecycle/ask-about-databases.js';
import { upgradeProgress, type ProtocolSwitch } from '../lifecycle/protocol-switch.js';
import type { RegionLifecycle } from '../lifecycle/region-lifecycle.js';
import type { ShardOwner } from '../ports/stores/ownership-store.js';
import type { UnfinishedOperation } from '../ports/unfinished-operation.js';
import type { PeerRequests } from '../protocol/peer-requests.js';
import type { LinkStatus } from '../protocol/process-report.js';
import type { ProtocolVersions } from '../protocol/protocol-versions.js';
import { silenceMillisMax, type PeerTracker } from '../replication/peer-tracker.js';
import { isTransient } from '../runtime/errors.js';
import type { RegionContext } from '../runtime/region-context.js';
import { SingleFlight } from '../runtime/single-flight.js';
import { withTimeout } from '../runtime/with-timeout.js';
import { isRemovalComplete, unfinishedOperations, type OperationFacts } from './unfinished-operations.js';

export interface OperationsReaderParts {
  readonly lifecycle: Pick<RegionLifecycle, 'isStopped'>;
  readonly protocolSwitch: Pick<ProtocolSwitch, 'read'>;
  readonly protocolVersions: Pick<ProtocolVersions, 'olderRegions'>;
  readonly ownedShards: OwnedShards;
  readonly peerRequests: Pick<PeerRequests, 'send'>;
  readonly peerTracker: Pick<PeerTracker, 'silentMillis' | 'joiningActorOf'>;
  readonly memberships: Pick<KnownMemberships, 'all'>;
  readonly membershipAdmin: Pick<MembershipAdmin, 'show'>;
  readonly typeAdmin: Pick<TypeAdmin, 'show'>;
  readonly escrowAdmin: Pick<EscrowAdmin, 'hasEscrow'>;
}

/** The time limit for each part of `read` that waits for the database or for a peer process. */
const waitMillisMax = 1_000;
/**
 * The time limit for another region's response. A region that has just been partitioned must not delay the
 * status of this region for long.
 */
const requestMillisMax = 500;

/**
 * An operator's command, such as the removal of a region, can stop halfway, and `atoll status` must show
 * that. This class collects the facts from this region and the others. The pure function
 * `unfinishedOperations` interprets them.
 */
export class OperationsReader {
  /**
   * A cache of the removed regions whose units of bounded counters (escrow) are all revoked. Finding that out
   * reads every bounded counter.
   */
  private readonly withoutEscrow = new Set<string>();
  private readonly escrowSearch = new SingleFlight(() => this.findEscrowHolders());

  constructor(
    private readonly context: RegionContext,
    private readonly parts: OperationsReaderParts,
  ) {}

  /**
   * Lists the unfinished operations. It leaves out what cannot be read now: operators need the status most
   * when something does not respond.
   */
  async read(links: readonly LinkStatus[]): Promise<readonly UnfinishedOperation[]> {
    const { identity, log } = this.context;
    const { lifecycle, peerTracker, protocolSwitch, typeAdmin } = this.parts;
    const shards = await this.orUndefinedIfSlow(log.ownership.owners());
    if (!shards) return [];
    const [responses, ownProtocol, strong, types = [], escrowHolders = []] = await Promise.all([
      this.askOthers(shards),
      this.orUndefinedIfSlow(protocolSwitch.read()),
      this.orUndefinedIfSlow(this.readVoters()),
      this.orUndefinedIfSlow(typeAdmin.show()),
      this.orUndefinedIfSlow(this.escrowSearch.run()),
    ]);
    const joining = new Map(
      links.flatMap(({ region }) => {
        const actor = peerTracker.joiningActorOf(region);
        return actor === undefined ? [] : [[region, actor] as const];
      }),
    );
    const { region, actor } = identity;
    return unfinishedOperations({
      region,
      actor,
      isStopped: lifecycle.isStopped,
      links,
      origins: this.context.origins,
      shards,
      responses,
      joining,
      strong,
      types,
      escrowHolders,
      olderRegions: this.parts.protocolVersions.olderRegions(),
      upgrade: ownProtocol && upgradeProgress(region, ownProtocol, responses),
    });
  }

  /**
   * Asks the other regions about removals and joins. A region without heartbeats is probably down, and is
   * skipped. But silence proves nothing if this process owns no shard, or is removing that region: it then
   * does not receive or use the heartbeats.
   */
  private async askOthers(shards: readonly ShardOwner[]): Promise<OperationFacts['responses']> {
    const { peerTracker, peerRequests, ownedShards } = this.parts;
    const mayRespond = (region: string): boolean =>
      ownedShards.count === 0 ||
      peerTracker.silentMillis(region) < silenceMillisMax ||
      shards.some(({ actors }) => actors.removed.get(region)?.isComplete === false);
    const { regions } = this.context.peers;
    const asked = regions.filter(mayRespond);
    const responses = await askAboutDatabases(peerRequests, asked, requestMillisMax);
    // Also ask a silent region that another region has removed. It may have stopped its heartbeats for that
    // reason, and still respond. The status then does not advise to start it.
    const isHalfRemoved = (region: string): boolean =>
      !isRemovalComplete(shards, region) && [...responses.values()].some((one) => hasRemoved(one, region));
    const halfRemoved = regions.filter((region) => !asked.includes(region) && isHalfRemoved(region));
    return new Map([...responses, ...(await askAboutDatabases(peerRequests, halfRemoved, requestMillisMax))]);
  }

  /**
   * Reads the current and the previous voters of strong types; `undefined` if no shard has had an election.
   */
  private async readVoters(): Promise<OperationFacts['strong']> {
    const { membershipAdmin, memberships } = this.parts;
    const strong = await membershipAdmin.show();
    if (strong.shards.every(({ promised }) => sameEpoch(promised, noEpoch))) return undefined;
    return { ...strong, previous: membershipOf(memberships.all, strong.membership.number - 1) };
  }

  private async findEscrowHolders(): Promise<readonly string[]> {
    const shards = await this.context.log.ownership.owners();
    const removed = [...(shards[0]?.actors.removed.keys() ?? [])].filter((one) =>
      isRemovalComplete(shards, one),
    );
    // A region that has joined again can get new units, so its cached result ends.
    for (const region of this.withoutEscrow) if (!removed.includes(region)) this.withoutEscrow.delete(region);
    for (const region of removed)
      if (!this.withoutEscrow.has(region) && !(await this.parts.escrowAdmin.hasEscrow(region)))
        this.withoutEscrow.add(region);
    return removed.filter((region) => !this.withoutEscrow.has(region));
  }

  /** @returns `undefined` if the work fails with a transient error, or takes too long */
  private async orUndefinedIfSlow<T>(work: Promise<T>): Promise<T | undefined> {
    const { clock } = this.context;
    const timeoutError = (): OperatingError =>
      new OperatingError('deadline_exceeded', 'a part of the status was not ready in time');
    try {
      return await withTimeout(clock, work, {
        deadlineMillis: clock.monotonicMillis() + waitMillisMax,
        timeoutError,
      });
    } catch (error) {
      if (!isTransient(error)) throw error;
      return undefined;
    }
  }
}

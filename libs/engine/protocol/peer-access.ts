import { OperatingError } from '@atoll/core/errors.js';
import { withholdsEvents } from '@atoll/core/lifecycle/removals.js';
import type { ShardOwners } from '../executor/shard-owners.js';
import { PeerUnavailable, type FetchedRange, type ProvenEvents } from '../ports/peers.js';
import type { ShardOwner } from '../ports/stores/ownership-store.js';
import { auditLog } from '../runtime/audited.js';
import type { RegionContext } from '../runtime/region-context.js';
import type { Request } from './messages.js';

type PeerCall = Request['kind'] | 'fetch' | 'escrow';

/** They return nothing of entities. A region learns from them that it was removed, or cannot join yet. */
const openCalls: ReadonlySet<PeerCall> = new Set(['database', 'join']);
const copyingCalls: ReadonlySet<PeerCall> = new Set([
  'bootstrap-events',
  'open-snapshot',
  'bootstrap-tables',
]);
/** A bootstrap has thousands of requests. */
const auditIntervalMillis = 60_000;

/**
 * Decides which regions get data. A valid key is not enough: that of a closed region stays in the settings, for its
 * events. A removed region can copy the database while it is a peer, because its new database needs that to join.
 */
export class PeerAccess {
  /** By region and call. */
  private readonly auditedMillis = new Map<string, number>();

  constructor(
    private readonly context: RegionContext,
    private readonly owners: Pick<ShardOwners, 'ownerOf'>,
  ) {}

  /**
   * Audits rejections, copies of the database, and all calls of a removed region, also the one that ends its removal.
   *
   * @throws OperatingError permission_denied
   */
  admit(region: string, call: PeerCall): void {
    if (!openCalls.has(call) && !this.context.allRegions.includes(region)) {
      this.audit(region, 'unknown region', call, 'rejected');
      throw new OperatingError(
        'permission_denied',
        `region '${region}' is not in the ATOLL_PEERS of this region`,
      );
    }
    if (this.isRemoved(region)) this.audit(region, 'removed region', call, 'requested');
    else if (copyingCalls.has(call)) this.audit(region, 'region', call, 'requested');
  }

  /**
   * A removed region gets events only to compare them with its own, before it joins. The caller states that purpose, so this
   * protects a correct region and is no access control.
   *
   * @throws OperatingError permission_denied; PeerUnavailable, because an empty response would pause its fetches for up to a minute
   */
  async guardFetch(
    region: string,
    { shard, isComparison }: FetchedRange,
    read: () => Promise<ProvenEvents>,
  ): Promise<ProvenEvents> {
    this.admit(region, 'fetch');
    if (isComparison === true) return read();
    const rejectIfRemoved = (owner: ShardOwner | undefined): void => {
      if (owner && withholdsEvents(owner.actors, region))
        throw new PeerUnavailable(`region '${region}' was removed, and gets events when it joins`);
    };
    rejectIfRemoved(this.owners.ownerOf(shard));
    const events = await read();
    // `owners` can be outdated. The database stores a removal before the events that rely on it.
    rejectIfRemoved((await this.context.log.ownership.owners()).find((owner) => owner.shard === shard));
    return events;
  }

  private isRemoved(region: string): boolean {
    for (let shard = 0; shard < this.context.identity.shards; shard += 1)
      if (this.owners.ownerOf(shard)?.actors.removed.has(region)) return true;
    return false;
  }

  private audit(caller: string, role: string, call: PeerCall, outcome: 'requested' | 'rejected'): void {
    const { clock, telemetry } = this.context;
    const [key, nowMillis] = [`${caller} ${role} ${call}`, clock.monotonicMillis()];
    if (nowMillis - (this.auditedMillis.get(key) ?? -Infinity) < auditIntervalMillis) return;
    this.auditedMillis.set(key, nowMillis);
    const action = copyingCalls.has(call) ? 'CopyDatabase' : 'CallRegion';
    auditLog(telemetry)({ action, target: { call }, dryRun: false, caller, role, outcome });
  }
}

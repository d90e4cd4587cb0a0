import { dotKey, formatDot, parseDot } from '@atoll/core/clocks/dot.js';
import { OperatingError } from '@atoll/core/errors.js';
import { entityKey, type EntityRef, type StoredEvent } from '@atoll/core/events/event.js';
import { shardOfEntity } from '@atoll/core/events/sharding.js';
import type { EntityLog } from '../entity-log/entity-log.js';
import type { RegionLifecycle } from '../lifecycle/region-lifecycle.js';
import { unreadableBaseSnapshotCause, type RepairRequest, type RepairResult } from '../ports/verification.js';
import type { RequestRouter } from '../protocol/request-router.js';
import type { RegionContext } from '../runtime/region-context.js';
import { typeNamed } from '../shard/committed-entities.js';
import { AskedRegions, type AskedRegionsParts } from './asked-regions.js';
import { checkStream, type LogPlace } from './check-chain.js';
import { isMissingEvent, type UnprovenEvent } from './check-history.js';
import { EntityChecks, hasTemporaryProblem, type Examined } from './entity-checks.js';

/*
 * A wrong row can be computed again from the log, and a damaged event can be copied from another region. But
 * that region may be wrong too, so a repair accepts a copy only with evidence:
 *
 * - Each event contains the hash of its predecessor. If the successor of a damaged event is intact here, a
 *   copy with that hash is correct, from whichever region.
 * - No hash proves an event whose successor is gone, or a base snapshot (the state that replaces compacted
 *   events). Then all other regions, at least two, must agree, or the operator names the region to trust
 *   (`from`).
 *
 * Without evidence the repair is rejected. Events that it has restored until then stay restored.
 */

export interface RepairParts extends AskedRegionsParts {
  readonly lifecycle: Pick<RegionLifecycle, 'requireServing'>;
  readonly entityLog: EntityLog;
  readonly router: Pick<RequestRouter, 'sendToOwner'>;
}

/**
 * The most events that one repair restores. A repair that needs more is rejected, but the restored events
 * stay, so a retry continues.
 */
const restoredMax = 256;

// `Examined` is what one region has found for an entity. Its `replay` is the digest of the state that its log
// gives, and its `cause` says what is wrong there.
const isRowCorrect = ({ cause }: Examined): boolean => cause === undefined;
const hasUnreadableBaseSnapshot = ({ cause }: Examined): boolean => cause === unreadableBaseSnapshotCause;

/** The repair cannot prove that its result would be correct. */
class RepairRejected extends Error {
  override readonly name = 'RepairRejected';
}

/**
 * Repairs one entity in this region, for an operator of this region (PROTOCOL §18):
 *
 *     restore its events ──► compare its replay with those of the others ──► rebuild the row, in the
 *                                     │ differs                                   ▲    owner of its shard
 *                                     └──► take the base snapshot of the others ──┘
 */
export class Repair {
  /** The ids of the events that were restored, or that a dry run would restore. */
  private readonly restored = new Set<string>();
  /** The reason why a damaged event stays as it is. */
  private restoreFailure: string | undefined;

  private constructor(
    private readonly context: RegionContext,
    private readonly parts: RepairParts,
    private readonly regions: AskedRegions,
    private readonly request: RepairRequest,
  ) {}

  /**
   * Restores the requested events, and then repairs the requested entity.
   *
   * @throws OperatingError invalid_request, unknown_type, owner_moved; LogUnavailable
   */
  static async run(
    context: RegionContext,
    parts: RepairParts,
    request: RepairRequest,
  ): Promise<RepairResult> {
    parts.lifecycle.requireServing();
    const { entity, events, from, dryRun } = request;
    const requestedEvents = events.map((text) => {
      const parsed = parseDot(text);
      if (parsed && parsed.shard < context.identity.shards) return { shard: parsed.shard, ...parsed.dot };
      throw new OperatingError('invalid_request', `${text} is not an event; expected actor:shard:seq`);
    });
    if (!entity && requestedEvents.length === 0)
      throw new OperatingError('invalid_request', 'name an entity or an event');
    // A damaged event can belong to an internal entity of Atoll, which has no row to rebuild.
    const hasEntityToRebuild =
      entity !== undefined && (requestedEvents.length === 0 || context.userTypes.has(entity.type));
    // Rejects an unknown type before anything is restored.
    if (hasEntityToRebuild) typeNamed(entity.type, context.userTypes);
    const regions = await AskedRegions.open(context, parts);
    if (from !== undefined && !regions.others.includes(from))
      throw new OperatingError('invalid_request', `'${from}' is not another region`);
    const repair = new Repair(context, parts, regions, request);
    try {
      for (const place of requestedEvents) await repair.restore(place);
      const isRebuilt = hasEntityToRebuild && (await repair.repairEntity(entity));
      if (repair.restoreFailure !== undefined) throw new RepairRejected(repair.restoreFailure);
      await parts.entityLog.faultyEntities.dropRepaired(entity);
      const { size } = repair.restored;
      if (!isRebuilt && size === 0) return { state: 'sound', events: 0, reason: undefined };
      return { state: dryRun ? 'repairable' : 'repaired', events: size, reason: undefined };
    } catch (error) {
      if (!(error instanceof RepairRejected)) throw error;
      return {
        state: 'rejected',
        events: repair.restored.size,
        reason: [error.message, ...regions.failures].join('; '),
      };
    }
  }

  /**
   * Restores the damaged events of an entity, and rebuilds its row if necessary.
   *
   * @returns whether the row is rebuilt. A dry run only finds that it has to be
   */
  private async repairEntity(entity: EntityRef): Promise<boolean> {
    const { context, regions, request } = this;
    const type = typeNamed(entity.type, context.userTypes);
    const shard = shardOfEntity(entity, { shards: context.identity.shards, types: context.types });
    // Writes continue during a repair, so the latest states of the regions can differ. They are compared at a
    // cut: the events that all responding regions have applied.
    await regions.takeCut();
    const typeAtCut = regions.typeAtCut(type);
    const checks = await EntityChecks.at(context, this.parts.entityLog, typeAtCut);

    await this.restoreHistory(checks, entity, shard);
    // A replay of damaged events shows nothing, so a dry run that has found any ends here.
    if (this.isDryRunWithDamage) return false;

    const baseSnapshotBefore = await checks.baseSnapshotOf(entity);
    const responses = await regions.ask({ kind: 'examine', ...typeAtCut, ids: [entity.id] });
    const byRegion = new Map<string, Examined>(
      [...responses].map(([region, { entities }]) => [region, entities[0] ?? {}]),
    );
    const own: Examined = byRegion.get(context.identity.region) ?? {};
    if (hasTemporaryProblem(own)) throw new RepairRejected(`${own.problem}; retry the repair`);
    const isConfirmed = this.isReplayConfirmed(own, byRegion, baseSnapshotBefore);
    // After a restored event, a correct row is rebuilt too: the owner of the shard may have the damaged event
    // in memory, or have stopped at it.
    if (isConfirmed && isRowCorrect(own) && this.restored.size === 0) return false;

    // The events are restored as far as possible. If the replay is still not confirmed, try another base
    // snapshot.
    const baseSnapshot = isConfirmed ? undefined : await this.findBaseSnapshot(checks, entity, byRegion);
    // No event above the new base snapshot is damaged, and compaction deletes the others.
    if (baseSnapshot !== undefined) this.restoreFailure = undefined;
    if (request.dryRun) return true;
    const change = {
      baseSnapshotBefore: context.hashing.sha256OfText(baseSnapshotBefore ?? ''),
      ...(baseSnapshot !== undefined && { baseSnapshot }),
    };
    await this.parts.router.sendToOwner({ kind: 'rebuild', shard, ...entity, ...change });
    return true;
  }

  /** Whether a dry run has found events to restore. It only counts them, so they stay damaged. */
  private get isDryRunWithDamage(): boolean {
    return this.request.dryRun && this.restored.size > 0;
  }

  /** A restored event can refer to further missing ones, so this repeats until a round restores nothing. */
  private async restoreHistory(checks: EntityChecks, entity: EntityRef, shard: number): Promise<void> {
    while (!this.isDryRunWithDamage) {
      const restoredBefore = this.restored.size;
      const { damaged = [], unproven = [] } = (await checks.history(entity)) ?? {};
      for (const { dot } of damaged) await this.restore({ shard, ...dot });
      for (const event of unproven) await this.restoreUnproven(event, entity);
      if (this.restored.size === restoredBefore) return;
    }
  }

  /** Whether there is enough evidence that the replay of this region is correct. */
  private isReplayConfirmed(
    own: Examined,
    byRegion: ReadonlyMap<string, Examined>,
    baseSnapshot: string | undefined,
  ): boolean {
    if (own.replay === undefined) return false;
    if (this.request.from !== undefined) return own.replay === this.trustedReplay(byRegion);
    if (hasUnreadableBaseSnapshot(own)) return false;
    const hasMissingEvent = own.unproven?.some(isMissingEvent) === true;
    // A single region has only its own checks.
    if (this.regions.others.length === 0) return !hasMissingEvent;

    const others = this.regions.others.flatMap((region) => byRegion.get(region) ?? []);
    const replayed = others.filter(({ replay }) => replay !== undefined);
    const agreeing = replayed.filter(({ replay }) => replay === own.replay);
    if (agreeing.length === 0) return false;
    // If hashes prove all that the replay has read, a majority is enough. This region counts too.
    const isProvenByHashes = baseSnapshot === undefined && own.unproven === undefined;
    if (isProvenByHashes) return agreeing.length + 1 > (replayed.length + 1) / 2;
    if (agreeing.length < replayed.length) return false;
    // The version vector in a row refers to the entity's last events. If such an event is not in the log,
    // either the event is lost, or the row is damaged and the event never existed. Equal replays do not
    // decide that, because all regions may have lost it. An agreeing region with a correct row does.
    return !hasMissingEvent || agreeing.some(isRowCorrect);
  }

  /** The base snapshot of the other regions, if the events of this region give the trusted replay with it. */
  private async findBaseSnapshot(
    checks: EntityChecks,
    entity: EntityRef,
    byRegion: ReadonlyMap<string, Examined>,
  ): Promise<string> {
    const trustedReplay = this.trustedReplay(byRegion);
    const offers = await this.regions.ask({ kind: 'base-snapshot', ...entity }, this.regions.others);
    const baseSnapshot = this.trustedOffer(offers, ({ text }) => text)?.text;
    if (
      baseSnapshot !== undefined &&
      trustedReplay !== undefined &&
      (await checks.digestWithBaseSnapshot(entity, baseSnapshot)) === trustedReplay
    )
      return baseSnapshot;

    // The repair has failed. The rest chooses the most useful reason.
    if (this.restoreFailure !== undefined) throw new RepairRejected(this.restoreFailure);
    const isAnyOffered = [...offers.values()].some(({ text }) => text !== undefined);
    const doOthersDisagree = trustedReplay === undefined || (isAnyOffered && baseSnapshot === undefined);
    if (this.request.from === undefined && doOthersDisagree)
      throw new RepairRejected(
        'fewer than two other regions agree, or not all; name the correct region with --from',
      );
    throw new RepairRejected(
      baseSnapshot === undefined
        ? 'its events give a different result here; verify with --deep, and compare the code of the regions'
        : 'the base snapshot of the other regions does not match its events; if they have compacted fewer events, retry the repair later',
    );
  }

  /** Restores an event, and first its damaged successors: each names the hash of the one before. */
  private async restore(place: LogPlace): Promise<void> {
    const { shard, actor, seq } = place;
    const cursor = (await this.context.log.shards.cursors()).get(shard)?.find((one) => one.actor === actor);
    if (!cursor || seq > cursor.stored)
      throw new RepairRejected(`this region has never stored ${formatDot(place, shard)}`);
    const { events } = await checkStream(this.context, { shard, cursor, from: seq, limit: restoredMax });
    // The damage ends at the first intact event, or at a gap that compaction has left.
    const end = events.findIndex(({ dot, isIntact }, at) => isIntact || dot.seq !== seq + at);
    const damaged = events.slice(0, end < 0 ? undefined : end);
    let expectedHash = damaged.at(-1)?.expectedHash;
    for (const { dot } of damaged.toReversed()) {
      const offers = await this.regions.eventsAt({ shard, ...dot }, this.regions.others);
      const copy =
        expectedHash === undefined
          ? this.trustedOffer(offers, ({ hash }) => hash)
          : [...offers.values()].find(({ hash }) => hash === expectedHash);
      if (copy) await this.store(copy);
      else
        this.restoreFailure ??= `no other region returns ${formatDot(dot, shard)} with a hash that can be trusted`;
      expectedHash = copy?.event.prev;
    }
  }

  /**
   * Restores an event that no hash proves, if the trusted copy differs. The other regions may have compacted
   * it too.
   */
  private async restoreUnproven({ place, hash }: UnprovenEvent, entity: EntityRef): Promise<void> {
    const offers = await this.regions.eventsAt(place, this.regions.others);
    const copy = this.trustedOffer(offers, (offer) => offer.hash);
    if (copy && copy.hash !== hash && entityKey(copy.event.entity) === entityKey(entity))
      await this.store(copy);
  }

  private async store(stored: StoredEvent): Promise<void> {
    if (this.restored.size === restoredMax)
      throw new RepairRejected(`more than ${restoredMax} events are damaged; retry the repair with --apply`);
    if (!this.request.dryRun) await this.context.log.verification.restoreEvent(stored);
    this.restored.add(`${stored.event.shard} ${dotKey(stored.event.dot)}`);
  }

  private trustedReplay(byRegion: ReadonlyMap<string, Examined>): string | undefined {
    return this.trustedOffer(byRegion, ({ replay }) => replay)?.replay;
  }

  /**
   * Chooses the response to trust. With `from`, it is that region's. Otherwise there must be at least two
   * other regions, and all of them must have responded with the same digest.
   */
  private trustedOffer<Offer>(
    offers: ReadonlyMap<string, Offer>,
    digestOf: (offer: Offer) => string | undefined,
  ): Offer | undefined {
    const { from } = this.request;
    if (from !== undefined) return offers.get(from);
    const [first, ...rest] = this.regions.others.map((region) => offers.get(region));
    if (first === undefined || rest.length === 0) return undefined;
    return rest.every((offer) => offer !== undefined && digestOf(offer) === digestOf(first))
      ? first
      : undefined;
  }
}

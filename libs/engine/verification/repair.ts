import { dotKey, formatDot, parseDot } from '@atoll/core/clocks/dot.js';
import { OperatingError } from '@atoll/core/errors.js';
import { entityKey, type EntityRef, type StoredEvent } from '@atoll/core/events/event.js';
import { shardOfEntity } from '@atoll/core/events/sharding.js';
import type { EntityLog } from '../entity-log/entity-log.js';
import type { RegionLifecycle } from '../lifecycle/region-lifecycle.js';
import type { RepairRequest, RepairResult } from '../ports/verification.js';
import type { RequestRouter } from '../protocol/request-router.js';
import type { RegionContext } from '../runtime/region-context.js';
import { typeNamed } from '../shard/committed-entities.js';
import { AskedRegions, type AskedRegionsParts } from './asked-regions.js';
import { checkStream, type LogPlace } from './check-chain.js';
import { isAbsent, type UnprovenEvent } from './check-history.js';
import { causeOf } from './comparison.js';
import { EntityChecks, type Examined } from './entity-checks.js';

/*
 * A wrong row can be computed again from the log, and a damaged event can be copied from another region. But that
 * region may be wrong too, so a repair accepts a copy only with evidence:
 *
 * - Each event contains the hash of its predecessor. If the successor of a damaged event is intact here, a copy with
 *   that hash is correct, from whichever region.
 * - No hash proves an event whose successor is gone, or a base snapshot (the state that replaces compacted events).
 *   Then all other regions, at least two, must agree, or the operator names the region to trust.
 *
 * Without evidence the repair is rejected. Events that it has restored until then stay restored.
 */

export interface RepairParts extends AskedRegionsParts {
  readonly lifecycle: Pick<RegionLifecycle, 'requireServing'>;
  readonly entityLog: EntityLog;
  readonly router: Pick<RequestRouter, 'sendToOwner'>;
}

/** The most events that one repair restores. It is then rejected, but they stay restored, so a retry continues. */
const restoredMax = 256;

/** The repair cannot prove that its result would be correct. */
class RepairRejected extends Error {
  override readonly name = 'RepairRejected';
}

/**
 * Repairs one entity in this region, for an operator of this region (PROTOCOL §18):
 *
 *     restore its events ──► compare its replay with those of the others ──► rebuild the row, in the owner of its shard
 *                                     │ differs                                   ▲
 *                                     └──► take the base snapshot of the others ──┘
 */
export class Repair {
  private readonly restored = new Set<string>();
  /** The reason why a damaged event stays as it is. */
  private unrestored: string | undefined;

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
    const places = events.map((text) => {
      const parsed = parseDot(text);
      if (parsed && parsed.shard < context.identity.shards) return { shard: parsed.shard, ...parsed.dot };
      throw new OperatingError('invalid_request', `${text} is not an event; expected actor:shard:seq`);
    });
    if (!entity && places.length === 0)
      throw new OperatingError('invalid_request', 'name an entity or an event');
    // A damaged event can belong to an internal entity of Atoll, which has no row to rebuild.
    const hasRow = entity !== undefined && (places.length === 0 || context.userTypes.has(entity.type));
    if (hasRow) typeNamed(entity.type, context.userTypes);
    const regions = await AskedRegions.open(context, parts);
    if (from !== undefined && !regions.others.includes(from))
      throw new OperatingError('invalid_request', `'${from}' is not another region`);
    const repair = new Repair(context, parts, regions, request);
    try {
      for (const place of places) await repair.restore(place);
      const isRebuilt = hasRow && (await repair.repairEntity(entity));
      if (repair.unrestored !== undefined) throw new RepairRejected(repair.unrestored);
      await parts.entityLog.faulty.dropRepaired(entity);
      const { size } = repair.restored;
      const state = !isRebuilt && size === 0 ? 'sound' : dryRun ? 'repairable' : 'repaired';
      return { state, events: size, reason: undefined };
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
   * @returns whether the row is rebuilt
   */
  private async repairEntity(entity: EntityRef): Promise<boolean> {
    const { context, regions, request } = this;
    const type = typeNamed(entity.type, context.userTypes);
    const shard = shardOfEntity(entity, { shards: context.identity.shards, types: context.types });
    // Writes continue during a repair, so the latest states of the regions can differ. They are compared at a cut: the
    // events that all responding regions have applied.
    await regions.takeCut();
    const about = regions.about(type);
    const checks = await EntityChecks.at(context, this.parts.entityLog, about);
    // A dry run only counts the events that it would restore, so they stay damaged.
    const isLogCorrect = (): boolean => !request.dryRun || this.restored.size === 0;
    // A restored event can refer to further missing ones. Repeat until a round restores nothing.
    for (let count = -1; count < this.restored.size && isLogCorrect();) {
      count = this.restored.size;
      const { damaged = [], unproven = [] } = (await checks.history(entity)) ?? {};
      for (const { dot } of damaged) await this.restore({ shard, ...dot });
      for (const event of unproven) await this.restoreUnproven(event, entity);
    }
    // What else is wrong shows only when the events are restored.
    if (!isLogCorrect()) return false;
    const baseSnapshotBefore = await checks.baseSnapshotOf(entity);
    const responses = await regions.ask({ kind: 'examine', ...about, ids: [entity.id] });
    const all = new Map<string, Examined>(
      [...responses].map(([region, { entities }]) => [region, entities[0] ?? {}]),
    );
    const own: Examined = all.get(context.identity.region) ?? {};
    const others = regions.others.flatMap((region) => all.get(region) ?? []);
    // `mayPass`: the problem is temporary, such as a compaction during the replay.
    if (own.mayPass) throw new RepairRejected(`${own.problem}; retry the repair`);
    const trusted = this.trusted(all, ({ replay }) => replay)?.replay;
    const isProven = baseSnapshotBefore === undefined && own.unproven === undefined;
    const isConfirmed =
      own.replay !== undefined &&
      (request.from === undefined ? this.isReplayConfirmed(others, own, isProven) : own.replay === trusted);
    // Also a correct row is rebuilt after a restored event: the owner may have the damaged one in memory, or have stopped at it.
    if (isConfirmed && own.cause === undefined && this.restored.size === 0) return false;
    // The events are restored as far as possible. If the replay is still not confirmed, try another base snapshot.
    const baseSnapshot = isConfirmed ? undefined : await this.findBaseSnapshot(checks, entity, trusted);
    // No event above the new base snapshot is damaged, and compaction deletes the others.
    if (baseSnapshot !== undefined) this.unrestored = undefined;
    if (request.dryRun) return true;
    const { hashing } = context;
    const change = {
      baseSnapshotBefore: hashing.sha256OfText(baseSnapshotBefore ?? ''),
      ...(baseSnapshot !== undefined && { baseSnapshot }),
    };
    await this.parts.router.sendToOwner({ kind: 'rebuild', shard, ...entity, ...change });
    return true;
  }

  /**
   * Whether other regions confirm the replay of this region.
   *
   * @param isProven hashes prove all that the replay has read. A majority is enough then; otherwise no region may contradict
   */
  private isReplayConfirmed(others: readonly Examined[], own: Examined, isProven: boolean): boolean {
    const hasMissingEvent = own.unproven?.some(isAbsent) === true;
    // A single region has only its own checks. The cause `result` means here that its base snapshot is unreadable.
    if (this.regions.others.length === 0) return !hasMissingEvent && own.cause !== 'result';
    const replayed = others.filter(({ replay }) => replay !== undefined);
    const agreeing = replayed.filter(({ replay }) => replay === own.replay);
    // `causeOf` counts the majority: it returns `result` unless more than half of all replays equal this region's.
    if (isProven) return agreeing.length > 0 && causeOf(own, [own, ...others]) !== 'result';
    // The version vector in a row refers to the entity's last events. If such an event is not in the log, either the
    // event is lost, or the row is damaged and the event never existed. Equal replays do not decide that, because all
    // regions may have lost it. So a witness is needed: an agreeing region whose row equals its replay (no `cause`).
    const hasWitness = agreeing.some(({ cause }) => !hasMissingEvent || cause === undefined);
    return hasWitness && agreeing.length === replayed.length && own.cause !== 'result';
  }

  /** The base snapshot of the other regions, if the events of this region give the trusted replay with it. */
  private async findBaseSnapshot(
    checks: EntityChecks,
    entity: EntityRef,
    trusted: string | undefined,
  ): Promise<string> {
    const offers = await this.regions.ask({ kind: 'base-snapshot', ...entity }, this.regions.others);
    const baseSnapshot = this.trusted(offers, ({ text }) => text)?.text;
    if (
      baseSnapshot !== undefined &&
      trusted !== undefined &&
      (await checks.replayFrom(entity, baseSnapshot)) === trusted
    )
      return baseSnapshot;
    if (this.unrestored !== undefined) throw new RepairRejected(this.unrestored);
    const hasBaseSnapshot = [...offers.values()].some(({ text }) => text !== undefined);
    if (
      this.request.from === undefined &&
      (trusted === undefined || (hasBaseSnapshot && baseSnapshot === undefined))
    )
      throw new RepairRejected(
        'fewer than two other regions agree, or not all; name the correct region with --from',
      );
    throw new RepairRejected(
      baseSnapshot === undefined
        ? 'its events give another result here; verify with --deep, and compare the code of the regions'
        : 'the base snapshot of the other regions does not fit its events; if they have compacted fewer events, retry the repair later',
    );
  }

  /** Restores an event, and first its damaged successors: each names the hash of the one before. */
  private async restore(place: LogPlace): Promise<void> {
    const { shard, actor, seq } = place;
    const cursor = (await this.context.log.shards.cursors()).get(shard)?.find((one) => one.actor === actor);
    if (!cursor || seq > cursor.stored)
      throw new RepairRejected(`this region has never stored ${formatDot(place, shard)}`);
    const { events } = await checkStream(this.context, { shard, cursor, from: seq, limit: restoredMax });
    const end = events.findIndex(({ dot, isIntact }, at) => isIntact || dot.seq !== seq + at);
    const damaged = events.slice(0, end < 0 ? undefined : end);
    let hash = damaged.at(-1)?.namedHash;
    for (const { dot } of damaged.toReversed()) {
      const offers = await this.regions.events({ shard, ...dot }, this.regions.others);
      const found =
        hash === undefined
          ? this.trusted(offers, (one) => one.hash)
          : [...offers.values()].find((one) => one.hash === hash);
      if (found) await this.store(found);
      else
        this.unrestored ??= `no other region returns ${formatDot(dot, shard)} with a hash that can be trusted`;
      hash = found?.event.prev;
    }
  }

  /** Restores an event that no hash proves, if the `trusted` copy differs. The other regions may have compacted it too. */
  private async restoreUnproven({ place, hash }: UnprovenEvent, entity: EntityRef): Promise<void> {
    const found = this.trusted(await this.regions.events(place, this.regions.others), (one) => one.hash);
    if (found && found.hash !== hash && entityKey(found.event.entity) === entityKey(entity))
      await this.store(found);
  }

  private async store(stored: StoredEvent): Promise<void> {
    if (this.restored.size === restoredMax)
      throw new RepairRejected(`more than ${restoredMax} events are damaged; retry the repair with --apply`);
    if (!this.request.dryRun) await this.context.log.verification.restoreEvent(stored);
    this.restored.add(`${stored.event.shard} ${dotKey(stored.event.dot)}`);
  }

  /** The offer of the region that the operator names, or that of all other regions, if they are at least two. */
  private trusted<Offer>(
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

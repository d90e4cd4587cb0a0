/**
 * TTL for entities. Regions would disagree if each dropped old entities by its own clock. So one region
 * writes an ordinary delete, which replicates like any event. `expiry-rules.ts` says which entities are due.
 *
 * An entity is old if a watermark of that age (the events that its shard stored then) includes all of its
 * writes. Another region may just have changed it, so a region deletes only while it is up to date with all
 * others.
 */
import { regionOf } from '@atoll/core/clocks/dot.js';
import { covers, emptyVector, type VersionVector } from '@atoll/core/clocks/version-vector.js';
import { decodeIfIntact } from '@atoll/core/encoding/decode-if-intact.js';
import { decodeEntity, writtenVersion } from '@atoll/core/entity/entity-state.js';
import { OperatingError } from '@atoll/core/errors.js';
import { entityKey, expiryNote } from '@atoll/core/events/event.js';
import { countsForStability } from '@atoll/core/lifecycle/removals.js';
import type { Staleness } from '../anti-entropy/staleness.js';
import type { FaultyEntities } from '../entity-log/faulty-entities.js';
import { damaged } from '../entity-log/read-failures.js';
import type { ClockGuard } from '../executor/clock-guard.js';
import type { OwnedShards } from '../executor/owned-shards.js';
import type { ListedRow } from '../ports/entity-row.js';
import type { PeerTracker } from '../replication/peer-tracker.js';
import { BackgroundWork } from '../runtime/background-work.js';
import type { OwnCommands } from '../runtime/own-commands.js';
import type { RegionContext } from '../runtime/region-context.js';
import { storedVector } from '../shard/shard-state.js';
import { expiryRulesOf, type ExpiryRule } from './expiry-rules.js';
import type { Watermarks } from './watermarks.js';

export interface ExpiryParts {
  readonly ownedShards: OwnedShards;
  readonly staleness: Pick<Staleness, 'age' | 'sinceOf'>;
  readonly peerTracker: Pick<PeerTracker, 'stable'>;
  readonly clockGuard: Pick<ClockGuard, 'reading'>;
  readonly ownCommands: Pick<OwnCommands, 'submit'>;
  readonly watermarks: Watermarks;
  readonly faultyEntities: Pick<FaultyEntities, 'report'>;
}

/** One pass over the entities of a rule. After a failure, the next round continues it. */
interface Scan {
  readonly rule: ExpiryRule;
  /** In monotonic milliseconds. */
  readonly startedAtMillis: number;
  /** The time of the last finished page, or of the start. */
  advancedAtMillis: number;
  /** The time spent on reading pages. */
  readMillis: number;
  /** The events that were old at the start, for each shard of this scan. */
  readonly oldEvents: Map<number, VersionVector>;
  /** The id after which the next page begins. */
  after: string;
  /** The `after` of the first page with a delete that has to be retried. */
  retryAfter: string | undefined;
}

interface DueEntity extends Pick<ListedRow, 'entity' | 'shard'> {
  readonly written: VersionVector;
}

const pageRows = 100;
const pageBytesMax = 1024 * 1024;
const submitMillisMax = 5_000;
/**
 * The furthest that this region may be behind another region when it deletes. Only a younger change can be
 * concurrent with an expiry. A heartbeat and its echo take up to 1 s between continents.
 */
const stalenessMillisMax = 2_000;

/**
 * Other writes share a batch with the deletes, so a step has few of them, and a pause follows it. The steps
 * of a long scan grow up to a page, because expiry must keep up with any rate of writes.
 */
const firstStepDeletes = 4;
const stepDoublingMillis = 300_000;
const pausePerWork = 8;
const pauseMillisMax = 40;

/** The time between two scans for a deadline is this many times the time that one spends on reading. */
const deadlineIntervalPerRead = 40;

/**
 * Deletes the entities whose lifetime is over (PROTOCOL §17). It reads the entities, and not their events, so
 * it also finds those whose events were compacted before the type got its lifetime. It does not read
 * tombstones, so a scan reads about as many rows as were written within one lifetime.
 */
export class Expiry {
  private readonly background = new BackgroundWork();
  /** The time of the next scan for each key `shard rule`, in monotonic milliseconds. */
  private readonly dueAtMillis = new Map<string, number>();
  /** By the name of the rule. */
  private readonly unfinishedScans = new Map<string, Scan>();

  constructor(
    private readonly context: RegionContext,
    private readonly parts: ExpiryParts,
  ) {}

  /** Each type has its own loop, so that the scan of a large type delays no other. */
  start(): void {
    const { clock, timing, userTypes, jobFailures, protocol } = this.context;
    for (const type of userTypes.values()) {
      if (expiryRulesOf(type, { isSwitched: true }).length === 0) continue;
      this.background.repeat(clock, timing.retentionCheckMillis, async () => {
        for (const rule of expiryRulesOf(type, { isSwitched: protocol.mayWrite(3) }))
          await jobFailures.attempt('TTL', () => this.scanIfDue(rule), rule.name);
      });
    }
  }

  stop(): Promise<void> {
    return this.background.stop();
  }

  /**
   * Scans all types now, for the test kit.
   *
   * @returns false if an entity may have been left, so that the caller has to retry
   */
  async scanAll(): Promise<boolean> {
    const { userTypes, protocol, identity } = this.context;
    const shards = this.parts.ownedShards.numbers().filter((shard) => this.regionsIfUpToDate(shard));
    if (shards.length < identity.shards) return false;
    for (const type of userTypes.values())
      for (const rule of expiryRulesOf(type, { isSwitched: protocol.mayWrite(3) })) {
        const scan = await this.newScan(rule, shards);
        await this.readToEnd(scan);
        if (scan.retryAfter !== undefined) return false;
      }
    return true;
  }

  /** Whether all regions have applied all events of the owned shards. */
  isAllStable(): boolean {
    const { ownedShards, peerTracker } = this.parts;
    return ownedShards.numbers().every((shard) => {
      const state = ownedShards.stateOf(shard);
      return state !== undefined && covers(peerTracker.stable(shard), storedVector(state));
    });
  }

  private async scanIfDue(rule: ExpiryRule): Promise<void> {
    const unfinished = this.unfinishedScans.get(rule.name);
    // A page may fail for ever. The entities before it must still expire, so a scan that is stuck for a day
    // begins again.
    const scan =
      unfinished && !this.isDayOld(unfinished.advancedAtMillis) ? unfinished : await this.nextScan(rule);
    const { oldEvents, startedAtMillis } = scan;
    this.unfinishedScans.set(rule.name, scan);
    // Leave out the shards in which this region is not up to date with all others. They stay due for a later
    // scan.
    for (const shard of oldEvents.keys()) if (!this.regionsIfUpToDate(shard)) oldEvents.delete(shard);
    await this.readToEnd(scan);
    const nextMillis = startedAtMillis + this.intervalAfter(scan);
    // The next round continues at the first page with a failed delete. When the next scan is due, this one
    // ends anyway, so that the new one finds the entities that have expired meanwhile.
    if (scan.retryAfter !== undefined && this.context.clock.monotonicMillis() < nextMillis) {
      scan.after = scan.retryAfter;
      scan.retryAfter = undefined;
      return;
    }
    this.unfinishedScans.delete(rule.name);
    for (const shard of oldEvents.keys()) this.dueAtMillis.set(`${shard} ${rule.name}`, nextMillis);
  }

  /**
   * A scan reads all live entities of an expiring type. It runs every day, and more often for a short
   * duration or a deadline.
   */
  private intervalAfter({ rule: { intervalDays }, readMillis }: Scan): number {
    const { historyDayMillis } = this.context.timing;
    return intervalDays === undefined
      ? Math.min(historyDayMillis, deadlineIntervalPerRead * readMillis)
      : intervalDays * historyDayMillis;
  }

  /**
   * A scan reads the rows of all shards anyway. So if one shard is due, it covers every owned shard that is
   * up to date and has old events. If none is due, it covers none.
   */
  private async nextScan(rule: ExpiryRule): Promise<Scan> {
    const nowMillis = this.context.clock.monotonicMillis();
    const isDue = (shard: number): boolean =>
      nowMillis >= (this.dueAtMillis.get(`${shard} ${rule.name}`) ?? -Infinity);
    const shards = this.parts.ownedShards.numbers().filter((shard) => this.regionsIfUpToDate(shard));
    const scan = await this.newScan(rule, shards.some(isDue) ? shards : []);
    if (![...scan.oldEvents.keys()].some(isDue)) scan.oldEvents.clear();
    return scan;
  }

  /** Leaves out the shards that have no old events yet. */
  private async newScan(rule: ExpiryRule, shards: readonly number[]): Promise<Scan> {
    const startedAtMillis = this.context.clock.monotonicMillis();
    const oldEvents = new Map<number, VersionVector>();
    for (const shard of shards) {
      try {
        const old =
          rule.days === undefined
            ? emptyVector
            : (await this.parts.watermarks.target(shard, rule.days))?.upTo;
        if (old) oldEvents.set(shard, old);
      } catch (error) {
        // A damaged watermark concerns only its shard. Retention reports it.
        if (!(error instanceof OperatingError)) throw error;
      }
    }
    return {
      rule,
      startedAtMillis,
      advancedAtMillis: startedAtMillis,
      readMillis: 0,
      oldEvents,
      after: '',
      retryAfter: undefined,
    };
  }

  private isDayOld(millis: number): boolean {
    return this.context.clock.monotonicMillis() - millis >= this.context.timing.historyDayMillis;
  }

  private async readToEnd(scan: Scan): Promise<void> {
    const { clock, log } = this.context;
    const { type, which } = scan.rule;
    while (scan.oldEvents.size > 0 && !this.background.isStopping) {
      const beganMillis = clock.monotonicMillis();
      const rows = await log.entities.listEntities(type.name, scan.after, pageRows, pageBytesMax, { which });
      const last = rows.at(-1);
      if (!last) return;
      const due = rows.flatMap((row) => this.ifDue(scan, row) ?? []);
      scan.readMillis += clock.monotonicMillis() - beganMillis;
      await this.pauseAfterWorkSince(beganMillis);
      if (!(await this.deleteInSteps(scan, due))) scan.retryAfter ??= scan.after;
      scan.after = last.entity.id;
      scan.advancedAtMillis = clock.monotonicMillis();
    }
  }

  private ifDue({ rule, oldEvents }: Scan, row: ListedRow): DueEntity | undefined {
    const { entity, shard } = row;
    const events = oldEvents.get(shard);
    // The list has the entities of all shards, also of those that are not part of this scan.
    if (!events) return undefined;
    const state = decodeIfIntact(row.state, (json) => decodeEntity(json));
    if (!state) {
      this.parts.faultyEntities.report(row, damaged(entity, 'its state cannot be decoded'));
      return undefined;
    }
    // This clock can be one bound ahead, and that of a renewing region one bound behind.
    const marginMillis = 2 * this.context.timing.clockBoundMillis + stalenessMillisMax;
    const untilMillis = this.parts.clockGuard.reading().nowMillis - marginMillis;
    return rule.isDue(state, { events, untilMillis })
      ? { entity, shard, written: writtenVersion(state) }
      : undefined;
  }

  /** @returns false if the next round has to try again */
  private async deleteInSteps({ startedAtMillis }: Scan, due: readonly DueEntity[]): Promise<boolean> {
    const { clock, identity } = this.context;
    const left = [...due];
    let areAllDone = true;
    while (left.length > 0 && !this.background.isStopping) {
      const beganMillis = clock.monotonicMillis();
      const size = firstStepDeletes * 2 ** Math.floor((beganMillis - startedAtMillis) / stepDoublingMillis);
      const step: Promise<boolean>[] = [];
      for (let next = left.shift(); next; next = step.length < size ? left.shift() : undefined) {
        const responsible = this.responsibleFor(next);
        if (responsible === undefined) areAllDone = false;
        if (responsible === identity.region) step.push(this.delete(next));
      }
      if ((await Promise.all(step)).includes(false)) areAllDone = false;
      await this.pauseAfterWorkSince(beganMillis);
    }
    return areAllDone;
  }

  private async pauseAfterWorkSince(beganMillis: number): Promise<void> {
    const { clock } = this.context;
    const millis = Math.min(pauseMillisMax, pausePerWork * (clock.monotonicMillis() - beganMillis));
    if (millis >= 1) await this.background.sleep(clock, millis);
  }

  /**
   * All regions choose the same region, so an entity gets one delete and not one from each region.
   *
   * @returns `undefined` unless this region is up to date
   */
  private responsibleFor({ shard, written }: DueEntity): string | undefined {
    const regions = this.regionsIfUpToDate(shard);
    const writers = new Set([...written.keys()].map(regionOf));
    return regions?.find((region) => writers.has(region)) ?? regions?.[0];
  }

  /** @returns false if the next round has to try again */
  private async delete({ entity, written }: DueEntity): Promise<boolean> {
    const command = { entity, kind: 'delete', operations: [], ifMatch: [written], note: expiryNote } as const;
    try {
      await this.parts.ownCommands.submit(command, submitMillisMax);
      return true;
    } catch (error) {
      if (!(error instanceof OperatingError)) throw error;
      if (error.retryable) return false;
      // `ifMatch` fails if a client has just written the entity.
      if (error.code !== 'precondition_failed')
        this.context.jobFailures.failed('TTL', error, entityKey(entity));
      return true;
    }
  }

  /**
   * The regions that are not removed, sorted; `undefined` if one may have changed an old entity, and that is
   * not applied here.
   */
  private regionsIfUpToDate(shard: number): readonly string[] | undefined {
    const { identity, peers } = this.context;
    const { staleness, ownedShards } = this.parts;
    const actors = ownedShards.stateOf(shard)?.actors;
    if (!actors?.isJoined) return undefined;
    const others = peers.regions.filter((region) => countsForStability(actors, region));
    const isFresh = (region: string): boolean =>
      (staleness.age(staleness.sinceOf(shard, region, 'applied')) ?? Infinity) <= stalenessMillisMax;
    return others.every(isFresh) ? [identity.region, ...others].sort() : undefined;
  }
}

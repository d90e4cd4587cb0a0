import { regionOf } from '@atoll/core/clocks/dot.js';
import { union, intersection, type VersionVector } from '@atoll/core/clocks/version-vector.js';
import { countedRegions, majorityOf } from '@atoll/core/sessions/acks.js';
import type { Level } from '@atoll/core/sessions/level.js';
import { OperatingError } from '@atoll/core/errors.js';
import { sleep } from '../ports/clock.js';
import { PeerUnavailable } from '../ports/peers.js';
import { vectorOf, type RegionCursors } from '../anti-entropy/region-cursors.js';
import type { CursorKind, Staleness } from '../anti-entropy/staleness.js';
import type { AntiEntropy } from '../anti-entropy/anti-entropy.js';
import type { ShardOwners } from '../executor/shard-owners.js';
import type { ShardCursors } from '../protocol/messages.js';
import type { PeerRequests } from '../protocol/peer-requests.js';
import type { RegionContext } from '../runtime/region-context.js';
import type { Wait } from '../overload/waiting-calls.js';

/*
 * Bounded and quorum reads promise something about the writes of other regions, but they return local data.
 * So they first wait until this region has caught up far enough. Regions compare cursors for that: a cursor
 * is the sequence number up to which a region has the events of one actor (a region's database) in a shard.
 *
 * - A quorum read asks a majority for its cursors. If eu stores the events of ap up to 17, the read waits
 *   until this region stores them up to 17 too.
 * - A bounded read asks `Staleness` how old the local data can be. If it is too old, the read fails,
 *   redirects, or requests new cursors and waits for them, as the client has chosen.
 */

/**
 * A bounded read that this region cannot answer: its data is too old, and the wait was not allowed or not
 * long enough.
 */
export class TooStale extends OperatingError {
  constructor(
    code: 'too_stale' | 'read_redirected',
    detail: string,
    readonly freshness: {
      /** Upper bound on the age of the data here; `null` if unknown. */
      readonly stalenessMillis: number | null;
      /** Regions that have just reported that they are fresh enough. */
      readonly regions: readonly string[];
    },
  ) {
    super(code, detail);
  }
}

export type BoundedLevel = Extract<Level, { readonly kind: 'bounded' }>;

export interface FreshReadsParts {
  readonly peerRequests: Pick<PeerRequests, 'send'>;
  readonly cursors: RegionCursors;
  readonly staleness: Staleness;
  /** Fetches at once what another region has reported and this region is missing. */
  readonly antiEntropy: Pick<AntiEntropy, 'receiveCursors'>;
  /** The owners are read again when this process may have lost a shard without noticing. */
  readonly owners: Pick<ShardOwners, 'refresh'>;
}

/** The cursor that decides about staleness, and the deadline. */
interface FreshnessWait {
  readonly cursor: CursorKind;
  readonly deadlineMillis: number;
}

/**
 * How long the memory of a shard may lag behind its database before this process checks whether it still owns
 * the shard.
 */
const ownershipCheckMillis = 25;

/**
 * Preconditions of bounded and quorum reads. Both start by reading the cursors of this region's database
 * after the request arrived. A process that has lost the shard without noticing sees there what it has missed
 * (PROTOCOL §1).
 */
export class FreshReads {
  constructor(
    private readonly context: RegionContext,
    private readonly parts: FreshReadsParts,
  ) {}

  /**
   * Waits until the shard is fresh enough for a bounded read.
   *
   * @param cursorKindNow the cursor that decides: `stored`, or `applied` if events of the entity are
   *   unapplied
   * @throws TooStale, OperatingError not_caught_up, overloaded
   */
  async ensureFresh(
    shard: number,
    level: BoundedLevel,
    {
      cursorKindNow,
      deadlineMillis,
      wait,
    }: {
      readonly cursorKindNow: () => Promise<CursorKind>;
      readonly deadlineMillis: number;
      readonly wait: Wait;
    },
  ): Promise<void> {
    const { clock, identity } = this.context;
    await this.catchUpWithDatabase(shard, deadlineMillis);
    for (;;) {
      const cursor = await cursorKindNow();
      const stale = this.staleRegions(shard, level.maxMillis, cursor);
      if (stale.length === 0) return;
      if (level.otherwise === 'reject') throw this.staleError(stale, shard, level, cursor);
      const needsOtherRegions =
        level.otherwise === 'redirect' || stale.some((region) => region !== identity.region);
      if (needsOtherRegions) wait.takeSlot();
      if (level.otherwise === 'redirect')
        throw await this.redirectError(shard, level, { cursor, deadlineMillis });
      if (clock.monotonicMillis() >= deadlineMillis) throw this.staleError(stale, shard, level, cursor);
      await Promise.all(
        stale.map((region) => this.catchUpWithRegion(region, shard, { cursor, deadlineMillis })),
      );
    }
  }

  /**
   * The error that a bounded read of the shard would fail with now, by the stored cursors; `undefined` if it
   * would succeed.
   */
  stalenessError(shard: number, level: BoundedLevel): TooStale | undefined {
    const stale = this.staleRegions(shard, level.maxMillis, 'stored');
    return stale.length === 0 ? undefined : this.staleError(stale, shard, level, 'stored');
  }

  /**
   * Waits until this region stores everything of the shard that a majority of regions, including this region,
   * stored at the time of the call. Returns these cursors. If eu reports events of ap that do not arrive,
   * this region asks ap whether they exist.
   *
   * @throws OperatingError no_quorum, not_caught_up
   */
  async catchUpWithMajority(shard: number, deadlineMillis: number): Promise<VersionVector> {
    const { clock, timing } = this.context;
    const { antiEntropy, cursors } = this.parts;
    const [own, responses] = await Promise.all([
      this.catchUpWithDatabase(shard, deadlineMillis),
      this.readMajority(shard, deadlineMillis),
    ]);
    let claimed = own;
    for (const [region, response] of responses) {
      claimed = union(claimed, response.stored);
      antiEntropy.receiveCursors(region, shard, response);
    }
    const waitFor = async (vector: VersionVector, untilMillis: number): Promise<VersionVector> => {
      await cursors.waitUntilCovered(new Map([[shard, vector]]), 'stored', { deadlineMillis: untilMillis });
      return vector;
    };
    // Usually the reported events arrive soon. Only if they do not, ask their origins whether they exist.
    const confirmAtMillis = clock.monotonicMillis() + timing.gapFetchDelayMillis;
    if (confirmAtMillis >= deadlineMillis) return waitFor(claimed, deadlineMillis);
    try {
      return await waitFor(claimed, confirmAtMillis);
    } catch (error) {
      if (!isNotCaughtUp(error)) throw error;
    }
    // Keep waiting for the claimed events meanwhile, because an origin may be unreachable.
    const waits = [
      waitFor(claimed, deadlineMillis),
      this.confirmWithOrigins(shard, claimed, deadlineMillis).then((confirmed) =>
        waitFor(confirmed, deadlineMillis),
      ),
    ];
    return Promise.any(waits).catch(({ errors }: AggregateError) => {
      throw errors.find((error) => !isNotCaughtUp(error)) ?? errors[0];
    });
  }

  /**
   * Lowers the `claimed` cursors to what the region that created the events reports. Otherwise a false claim
   * of a third region would block the read. The origin responds after the read has begun, so its cursors
   * cover every event that the read must include. Claims about regions that do not respond stay.
   */
  private async confirmWithOrigins(
    shard: number,
    claimed: VersionVector,
    deadlineMillis: number,
  ): Promise<VersionVector> {
    const { clock, peers, log } = this.context;
    const { cursors } = this.parts;
    const confirmed = new Map(claimed);
    const origins = new Set(
      [...claimed]
        .filter(([actor, seq]) => cursors.seqOf(shard, actor, 'stored') < seq)
        .map(([actor]) => regionOf(actor)),
    );
    const responses = [...origins]
      .filter((origin) => origin !== log.identity.region && peers.regions.includes(origin))
      .map(async (origin) => {
        const left = Math.max(1, deadlineMillis - clock.monotonicMillis());
        const { stored } = await this.parts.peerRequests.send(
          origin,
          { kind: 'cursors', ofShard: shard },
          left,
        );
        // Each actor of the origin gets the lower of the two cursors, or none if the origin does not know it.
        for (const actor of claimed.keys()) if (regionOf(actor) === origin) confirmed.delete(actor);
        for (const [actor, seq] of intersection(claimed, stored))
          if (regionOf(actor) === origin) confirmed.set(actor, seq);
      });
    await Promise.allSettled(responses);
    return confirmed;
  }

  /**
   * Reads the cursors of this region's database, and waits until this process has caught up with them.
   * Returns these cursors.
   */
  async catchUpWithDatabase(shard: number, deadlineMillis: number): Promise<VersionVector> {
    const { clock } = this.context;
    const { cursors, owners } = this.parts;
    const { shards } = await cursors.readCommitted();
    const stored = vectorOf(shards.get(shard) ?? [], 'stored');
    const target = new Map([[shard, stored]]);
    const recheckAtMillis = Math.min(deadlineMillis, clock.monotonicMillis() + ownershipCheckMillis);
    try {
      await cursors.waitUntilCovered(target, 'stored', { deadlineMillis: recheckAtMillis });
    } catch (error) {
      if (!isNotCaughtUp(error)) throw error;
      // Memory stays behind the database, so another process may own the shard now. Once this process knows
      // that, it takes the cursors from the database.
      owners.refresh();
      await cursors.waitUntilCovered(target, 'stored', { deadlineMillis });
    }
    return stored;
  }

  private staleError(
    regions: readonly string[],
    shard: number,
    level: BoundedLevel,
    cursor: CursorKind,
  ): TooStale {
    const { staleness } = this.parts;
    const detail = `the data from ${regions.join(', ')} may be more than ${level.maxMillis} ms old`;
    const stalenessMillis = staleness.age(staleness.since(shard, cursor));
    return new TooStale('too_stale', detail, { stalenessMillis, regions: [] });
  }

  /** Regions whose data may be older than `maxMillis`. */
  private staleRegions(shard: number, maxMillis: number, cursor: CursorKind): readonly string[] {
    const { clock, allRegions } = this.context;
    const { staleness } = this.parts;
    const oldest = clock.monotonicMillis() - maxMillis;
    return allRegions.filter((region) => (staleness.sinceOf(shard, region, cursor) ?? -Infinity) < oldest);
  }

  /**
   * Requests the cursors of a region, and waits until this region has caught up with them, or until the
   * deadline.
   */
  private async catchUpWithRegion(
    region: string,
    shard: number,
    { cursor, deadlineMillis }: FreshnessWait,
  ): Promise<void> {
    const { clock, log, timing } = this.context;
    const { antiEntropy, cursors, staleness } = this.parts;
    const left = (): number => deadlineMillis - clock.monotonicMillis();
    const sinceMillis = clock.monotonicMillis();
    // This region can be stale too: another process may have written since this process last read the
    // database.
    if (region === log.identity.region) {
      await cursors.readCommitted();
      return cursors.waitForProgress(shard, Math.max(0, Math.min(left(), timing.retryMillis)));
    }
    try {
      const response = await this.parts.peerRequests.send(
        region,
        { kind: 'cursors', ofShard: shard },
        Math.max(1, left()),
      );
      const { actor, lastSeq, stored } = response;
      staleness.report(region, shard, { actor, lastSeq, stored, sinceMillis });
      antiEntropy.receiveCursors(region, shard, response);
      while (cursors.seqOf(shard, actor, cursor) < lastSeq && left() > 0)
        await cursors.waitForProgress(shard, left());
    } catch (error) {
      if (!(error instanceof PeerUnavailable)) throw error;
      await sleep(clock, Math.max(0, Math.min(left(), timing.retryMillis)));
    }
  }

  /** The error for `redirect`, with the first region that reports that it is fresh enough. */
  private async redirectError(
    shard: number,
    level: BoundedLevel,
    { cursor, deadlineMillis }: FreshnessWait,
  ): Promise<TooStale> {
    const { peers, clock } = this.context;
    const { staleness } = this.parts;
    const left = Math.max(1, deadlineMillis - clock.monotonicMillis());
    const responses = peers.regions.map(async (region) => {
      const { stalenessMillis } = await this.parts.peerRequests.send(
        region,
        { kind: 'cursors', ofShard: shard },
        left,
      );
      if (stalenessMillis !== null && stalenessMillis <= level.maxMillis) return region;
      throw new PeerUnavailable(`${region} is also too stale`);
    });
    const freshRegion = await Promise.any(responses).catch(() => undefined);
    const stalenessMillis = staleness.age(staleness.since(shard, cursor));
    if (freshRegion === undefined) {
      const detail = `no region confirmed in time that its data is at most ${level.maxMillis} ms old`;
      return new TooStale('too_stale', detail, { stalenessMillis, regions: [] });
    }
    return new TooStale('read_redirected', `read from region ${freshRegion}`, {
      stalenessMillis,
      regions: [freshRegion],
    });
  }

  /**
   * Cursors of enough regions to form a majority with this region.
   *
   * @throws OperatingError no_quorum
   */
  private async readMajority(
    shard: number,
    deadlineMillis: number,
  ): Promise<ReadonlyMap<string, ShardCursors>> {
    const { allRegions, log } = this.context;
    const needed = majorityOf(allRegions.length) - 1;
    const responses = await this.requestCursors(shard, needed, deadlineMillis);
    const counted = countedRegions(responses.keys(), { allRegions, except: log.identity.region });
    if (counted.length >= needed) return responses;
    const responding = [log.identity.region, ...counted].join(', ');
    const detail = `only ${responding} of ${allRegions.length} regions responded in time`;
    throw new OperatingError('no_quorum', detail);
  }

  /** The first `needed` responses, or fewer at the deadline. Retries regions that fail. */
  private async requestCursors(
    shard: number,
    needed: number,
    deadlineMillis: number,
  ): Promise<ReadonlyMap<string, ShardCursors>> {
    const { peers, clock, timing } = this.context;
    const responses = new Map<string, ShardCursors>();
    if (needed === 0) return responses;
    let isFinished = false;
    await new Promise<void>((resolve, reject) => {
      const finish = (): void => {
        isFinished = true;
        cancel();
        resolve();
      };
      const cancel = clock.after(Math.max(0, deadlineMillis - clock.monotonicMillis()), finish);
      const requestFrom = async (region: string): Promise<void> => {
        while (!isFinished) {
          const left = Math.max(1, deadlineMillis - clock.monotonicMillis());
          try {
            const response = await this.parts.peerRequests.send(
              region,
              { kind: 'cursors', ofShard: shard },
              left,
            );
            if (isFinished) return;
            responses.set(region, response);
            if (responses.size >= needed) finish();
            return;
          } catch (error) {
            if (!(error instanceof PeerUnavailable)) throw error;
            await sleep(clock, Math.min(left, timing.retryMillis));
          }
        }
      };
      for (const region of peers.regions) requestFrom(region).catch(reject);
    });
    return responses;
  }
}

function isNotCaughtUp(error: unknown): boolean {
  return error instanceof OperatingError && error.code === 'not_caught_up';
}

import {
  emptyVector,
  firstMissing,
  intersection,
  seqOf,
  union,
  type VersionVector,
} from '@atoll/core/clocks/version-vector.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import { sameDot } from '@atoll/core/clocks/dot.js';
import { decodeStoredEvent } from '@atoll/core/events/event-codec.js';
import type { StoredEvent } from '@atoll/core/events/event.js';
import { sleep } from '../ports/clock.js';
import { PeerUnavailable } from '../ports/peers.js';
import type { Request, ResponseTo } from '../protocol/messages.js';
import type { PeerRequests } from '../protocol/peer-requests.js';
import type { verificationRequests } from '../protocol/verification-messages.js';
import type { PeerTracker } from '../replication/peer-tracker.js';
import { isTransient } from '../runtime/errors.js';
import type { RegionContext } from '../runtime/region-context.js';
import type { LogPlace } from './check-chain.js';
import { mergeRulesDigest } from './entity-checks.js';

/*
 * Writes continue during a verification, so the present states of two healthy regions usually differ. They
 * are compared at a cut instead: the events that all of them have applied. If us has applied the events of
 * one writer up to 12 and eu up to 10, the cut has them up to 10. This file finds that cut, and sends the
 * requests of a verification or a repair to all regions, including this one.
 */

export type VerificationMessage = Extract<Request, { readonly kind: keyof typeof verificationRequests }>;

export interface AskedRegionsParts {
  readonly peerRequests: PeerRequests;
  readonly peerTracker: Pick<PeerTracker, 'silentMillis'>;
  /**
   * Serves a request in this process. It replaces the network call when this region asks itself.
   *
   * @throws OperatingError
   */
  readonly serve: <R extends VerificationMessage>(request: R) => Promise<ResponseTo<R['kind']>>;
}

/** A region without heartbeats for so long is not asked: each step would wait for it. */
const silentMillisMax = 10_000;
/** The time limit of the request `applied`, which only reads cursors. All others have `responseMillisMax`. */
const cursorsMillisMax = 5_000;
const responseMillisMax = 20_000;
/** A verification waits so long for the events that were on their way when it began. */
const catchUpMillisMax = 5_000;
const catchUpPauseMillis = 200;

/**
 * The regions that take part in one step of a verification, or in one repair. One that fails a request is not
 * asked again.
 */
export class AskedRegions {
  /** The reasons why regions were left out. */
  readonly failures: string[] = [];
  /** The error for which this region itself was left out. */
  errorOfOwnRegion: Error | undefined;
  /**
   * The events that all responding regions have applied, by shard. The state of an entity at this cut never
   * changes.
   */
  private cut: readonly VersionVector[] = [];
  private responding: readonly string[];

  /** @param all sorted, with this region and without removed ones */
  private constructor(
    private readonly context: RegionContext,
    private readonly parts: AskedRegionsParts,
    readonly all: readonly string[],
  ) {
    this.responding = all;
  }

  /**
   * Begins with all configured regions whose removal is not complete.
   *
   * @throws LogUnavailable
   */
  static async open(context: RegionContext, parts: AskedRegionsParts): Promise<AskedRegions> {
    const owners = await context.log.ownership.owners();
    // Each shard completes the removal of a region by itself. The region is left out only when all have.
    const isRemoved = (region: string): boolean =>
      region !== context.identity.region &&
      owners.every(({ actors }) => actors.removed.get(region)?.isComplete);
    return new AskedRegions(context, parts, context.allRegions.filter((one) => !isRemoved(one)).sort());
  }

  /** Sets `cut` to the events that all responding regions have applied now. */
  async takeCut(): Promise<void> {
    const cuts = [...(await this.ask({ kind: 'applied' })).values()];
    this.cut = Array.from({ length: this.context.identity.shards }, (_, shard) => {
      const [first = emptyVector, ...others] = cuts.map(({ cut }) => cut[shard] ?? emptyVector);
      return others.reduce(intersection, first);
    });
  }

  /**
   * Gives the regions up to `catchUpMillisMax` to apply what any of them has applied now, so later cuts
   * include these events. A region that is still behind then is returned, and causes no error.
   *
   * @param onlyShard absent: all shards
   * @param millisMax a shorter limit, also for each response
   * @returns by region, an event that it has still not applied
   */
  async catchUp(onlyShard?: number, millisMax = catchUpMillisMax): Promise<ReadonlyMap<string, LogPlace>> {
    const { clock, identity } = this.context;
    let applied = await this.ask({ kind: 'applied' }, this.all, millisMax);
    const endMillis = clock.monotonicMillis() + Math.min(millisMax, catchUpMillisMax);
    const goals = Array.from({ length: identity.shards }, (_, shard) =>
      onlyShard === undefined || shard === onlyShard
        ? [...applied.values()].map(({ cut }) => cut[shard] ?? emptyVector).reduce(union, emptyVector)
        : emptyVector,
    );
    for (;;) {
      const behind = new Map<string, LogPlace>();
      for (const [region, { cut }] of applied)
        for (const [shard, wanted] of goals.entries()) {
          const have = cut[shard] ?? emptyVector;
          const actor = firstMissing({ wanted, have })?.actor;
          if (actor !== undefined) behind.set(region, { shard, actor, seq: seqOf(have, actor) + 1 });
        }
      if (behind.size === 0 || clock.monotonicMillis() >= endMillis) return behind;
      await sleep(clock, catchUpPauseMillis);
      applied = await this.ask({ kind: 'applied' }, [...behind.keys()], millisMax);
    }
  }

  /** Whether a region has responded to each request so far. */
  hasResponded(region: string): boolean {
    return this.responding.includes(region);
  }

  get others(): readonly string[] {
    return this.all.filter((region) => region !== this.context.identity.region);
  }

  /**
   * The common fields of requests about entities: the last cut, and a digest of the type's options (`rules`).
   * A region with other options would compute other states, so it rejects the request.
   */
  typeAtCut(type: EntityType) {
    return { type: type.name, rules: mergeRulesDigest(this.context, type), cut: this.cut };
  }

  /**
   * Sends a request to the regions, and returns the responses by region. A region that fails is added to
   * `failures`.
   */
  async ask<R extends VerificationMessage>(
    request: R,
    regions = this.all,
    waitMillisMax = responseMillisMax,
  ): Promise<ReadonlyMap<string, ResponseTo<R['kind']>>> {
    const { peerRequests, serve, peerTracker } = this.parts;
    const millisMax = Math.min(waitMillisMax, request.kind === 'applied' ? cursorsMillisMax : Infinity);
    const askOne = async (region: string): Promise<[string, ResponseTo<R['kind']>][]> => {
      const isOwn = region === this.context.identity.region;
      try {
        if (!isOwn && peerTracker.silentMillis(region) > silentMillisMax)
          throw new PeerUnavailable(`${region} is silent`);
        const response = await (isOwn ? serve(request) : peerRequests.send(region, request, millisMax));
        return [[region, response]];
      } catch (error) {
        if (!isTransient(error)) throw error;
        if (isOwn) this.errorOfOwnRegion = error;
        const reason = error instanceof PeerUnavailable ? 'it does not respond' : error.message;
        this.failures.push(`${region} was not compared: ${reason}`);
        this.responding = this.responding.filter((other) => other !== region);
        return [];
      }
    };
    const asked = regions.filter((region) => this.responding.includes(region));
    return new Map((await Promise.all(asked.map(askOne))).flat());
  }

  /**
   * The event that each region returns for a place of the log (shard, actor and sequence number), by region.
   * The caller must decide whether to trust it.
   */
  async eventsAt(place: LogPlace, regions: readonly string[]): Promise<ReadonlyMap<string, StoredEvent>> {
    const { hashing } = this.context;
    const offers = new Map<string, StoredEvent>();
    for (const [region, { text = '' }] of await this.ask({ kind: 'logged', place }, regions)) {
      const event = decodeStoredEvent(text);
      const bytes = hashing.utf8(text);
      if (event?.shard === place.shard && sameDot(event.dot, place))
        offers.set(region, { event, bytes, hash: hashing.sha256Hex(bytes) });
    }
    return offers;
  }
}

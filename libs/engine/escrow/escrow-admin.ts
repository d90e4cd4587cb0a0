/**
 * Each region holds a part of the units of a bounded counter, its escrow, and no other region can spend them.
 * So the units of an absent region cannot be sold. An operator has two remedies:
 *
 * - Drain: before a planned stop, the region transfers its units to another region.
 * - Revoke: after a region is lost, another region takes its units. They would be sold twice if a sale of the
 *   lost region arrived later, or if two regions took them. So the removal of the region must be complete
 *   everywhere, and only the first remaining region by name may revoke (ADR 0012).
 *
 * No index has the holders of escrow, so both read all entities with bounded counters, by type and id. One
 * request handles one page, and returns the position at which the next one continues.
 */
import { regionOf } from '@atoll/core/clocks/dot.js';
import { compareUtf8 } from '@atoll/core/encoding/canonical-json.js';
import { chunksOf } from '@atoll/core/encoding/collections.js';
import { OperatingError } from '@atoll/core/errors.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import type { EntityRef } from '@atoll/core/events/event.js';
import { firstRemainingRegion } from '@atoll/core/lifecycle/removals.js';
import { reportedEnd } from '@atoll/core/lifecycle/shard-report.js';
import { sleep } from '../ports/clock.js';
import type { StateRow } from '../ports/stores/entity-store.js';
import type { ShardOwner } from '../ports/stores/ownership-store.js';
import { PeerUnavailable } from '../ports/peers.js';
import type { PeerRequests } from '../protocol/peer-requests.js';
import type { RequestRouter } from '../protocol/request-router.js';
import { escrowFields, escrowOfRegion } from '../shard/escrow-fields.js';
import type { PeerTracker } from '../replication/peer-tracker.js';
import { isTransient } from '../runtime/errors.js';
import { decodeStoredState } from '../shard/decode-stored-state.js';
import { storedActorsOf } from '../shard/stored-actors.js';
import type { RegionContext } from '../runtime/region-context.js';

/** Escrow that a region holds in all bounded counters of one entity. */
export interface EscrowHolding {
  readonly entity: EntityRef;
  /** An actor of that region, which occurs in the events or transfers of the counter. */
  readonly actor: string;
  readonly region: string;
  /** Units that it may subtract. */
  readonly spend: number;
  /** Units that it may add below the maximum. */
  readonly increment: number;
}

/** One page of draining or revoking escrow. */
export interface EscrowOperationResult {
  /** Whether the transfers were started; false after a dry run. */
  readonly isExecuted: boolean;
  /**
   * The entity after which the next page begins; `undefined` on the last page. A page without `counters` need
   * not be the last.
   */
  readonly next: EntityRef | undefined;
  readonly counters: readonly (EscrowHolding & {
    /** True if the transfer had completed when the call returned. */
    readonly done: boolean;
  })[];
}

export interface EscrowAdminParts {
  readonly router: Pick<RequestRouter, 'sendToOwner'>;
  readonly peerRequests: Pick<PeerRequests, 'send'>;
  readonly peerTracker: Pick<PeerTracker, 'isAlive'>;
}

/** The escrow that a region has in the counters of one entity. */
interface FoundEscrow {
  readonly shard: number;
  readonly holding: EscrowHolding;
}

interface EscrowPage {
  readonly found: readonly FoundEscrow[];
  readonly next: EntityRef | undefined;
}

const statementBytesMax = 1024 * 1024;
/**
 * A page ends after this many database statements, or after `searchMillisMax`, even if it has found nothing.
 */
const statementsMax = 10;
const searchMillisMax = 1_000;
const transfersAtOnce = 32;
/**
 * The number of shards that `checkRevocation` checks at once. Each check sends requests to the other regions.
 */
const shardsAtOnce = 8;
const requestMillisMax = 2_000;
/** A request starts transfers for this time, and leaves the others to the next page. */
const startMillisMax = 2_000;
/** The longest time that a request waits for its transfers. They continue after it has returned. */
const waitMillisMax = 5_000;

/** Commands of operators that move escrow, before a region is removed or after its database was destroyed. */
export class EscrowAdmin {
  /** For each region, the position of the page on which `hasEscrow` has last found units. */
  private readonly lastFound = new Map<string, EntityRef | undefined>();

  constructor(
    private readonly context: RegionContext,
    private readonly parts: EscrowAdminParts,
  ) {}

  /**
   * Transfers the usable escrow of this region to another region. This region then requests no shares until
   * `resume`.
   *
   * A share is the part of a counter that a region requests in the background when it runs low. That would
   * undo the drain.
   *
   * @throws OperatingError invalid_request
   */
  async drain(to: string, execute: boolean, after?: EntityRef): Promise<EscrowOperationResult> {
    if (!this.isOtherRegion(to)) throw notAnotherRegion(to);
    if (execute) await this.context.log.ownership.setDrained(true);
    const own = await this.findEscrow(this.context.log.identity.region, after);
    return this.moveEach(
      own,
      { execute, message: 'escrow drained' },
      async ({ shard, holding: { entity } }) => {
        const response = await this.parts.router.sendToOwner({ kind: 'drain', shard, ...entity, to });
        return response.kind === 'drained' && response.isDrained;
      },
    );
  }

  /** Lets a drained region request shares again. */
  async resume(execute: boolean): Promise<{ readonly wasDrained: boolean }> {
    const { ownership } = this.context.log;
    const wasDrained = await ownership.isDrained();
    if (execute) await ownership.setDrained(false);
    return { wasDrained };
  }

  /**
   * Revokes the escrow of a region whose database is destroyed, in favour of this region. The region may have
   * been taken out of the settings already.
   *
   * @throws OperatingError invalid_request; precondition_failed if that region runs or is not removed, or if
   *   another region has to revoke
   */
  async revoke(from: string, execute: boolean, after?: EntityRef): Promise<EscrowOperationResult> {
    if (!this.isOtherRegion(from) && !(await this.wasOtherRegion(from))) throw notAnotherRegion(from);
    const page = await this.findEscrow(from, after);
    const { found } = page;
    if (found.length > 0 && this.parts.peerTracker.isAlive(from)) throw regionIsAlive(from);
    if (execute) await this.checkRevocation(from, new Set(found.map(({ shard }) => shard)));
    return this.moveEach(
      page,
      { execute, message: `escrow of ${from} revoked` },
      async ({ shard, holding }) => {
        const { entity } = holding;
        const response = await this.parts.router.sendToOwner({
          kind: 'revoke',
          shard,
          ...entity,
          holder: holding.actor,
        });
        return response.kind === 'revoked' && response.isRevoked;
      },
    );
  }

  /**
   * Whether a region has units in any counter, as the state of this region shows it. Each status request
   * calls this, so the search begins where it has last found units. Only a search from the start can show
   * that there are none.
   *
   * @throws LogUnavailable
   */
  async hasEscrow(region: string): Promise<boolean> {
    const lastFound = this.lastFound.get(region);
    const starts: (EntityRef | undefined)[] = lastFound ? [lastFound, undefined] : [undefined];
    for (let after of starts) {
      do {
        const { found, next } = await this.findEscrow(region, after, 1);
        if (found.length > 0) {
          this.lastFound.set(region, after);
          return true;
        }
        after = next;
      } while (after);
    }
    this.lastFound.delete(region);
    return false;
  }

  private isOtherRegion(region: string): boolean {
    const { allRegions, log } = this.context;
    return region !== log.identity.region && allRegions.includes(region);
  }

  /** Whether the name is that of another region, which may no longer be configured. */
  private async wasOtherRegion(region: string): Promise<boolean> {
    const { log } = this.context;
    return region !== log.identity.region && (await storedActorsOf(log, region)).length > 0;
  }

  /**
   * Checks that no unit can be sold twice. All removed regions count, and not only `from`: another one may
   * have received or revoked the same units.
   *
   * @throws OperatingError precondition_failed, with the next step of the operator
   */
  private async checkRevocation(from: string, shards: ReadonlySet<number>): Promise<void> {
    const { identity, log, origins, peers } = this.context;
    const cursors = await log.shards.cursors();
    const check = async ({ shard, actors }: ShardOwner): Promise<void> => {
      if (!actors.removed.get(from)?.isComplete) throw regionIsNotRemoved(from, identity.region);
      const first = firstRemainingRegion(actors, origins) ?? identity.region;
      if (first !== identity.region) throw otherRegionRevokes(first, peers.regions.includes(first));
      const behind = cursors
        .get(shard)
        ?.find(({ actor, stored, applied }) => applied < stored && actors.removed.has(regionOf(actor)));
      if (behind) throw eventsAreUnapplied(regionOf(behind.actor), shard);
      for (const other of peers.regions.filter((one) => !actors.removed.has(one)))
        for (const region of actors.removed.keys())
          if (!(await this.hasCompletedRemoval(other, shard, region)))
            throw regionIsNotRemoved(region, other);
    };
    const owners = (await log.ownership.owners()).filter(({ shard }) => shards.has(shard));
    for (const group of chunksOf(owners, shardsAtOnce)) await Promise.all(group.map(check));
  }

  /**
   * Whether `other` has completed the removal of `region` in the shard. It then rejects late events of
   * `region`, even if this region loses its database.
   */
  private async hasCompletedRemoval(other: string, shard: number, region: string): Promise<boolean> {
    try {
      const report = await this.parts.peerRequests.send(
        other,
        { kind: 'removal', shard, region },
        requestMillisMax,
      );
      const removedActors = new Map(report.removed).get(region);
      return removedActors?.every((actor) => reportedEnd(report, actor) !== undefined) === true;
    } catch (error) {
      if (!isTransient(error)) throw error;
      return false;
    }
  }

  private async moveEach(
    { found, next }: EscrowPage,
    { execute, message }: { readonly execute: boolean; readonly message: string },
    move: (escrow: FoundEscrow) => Promise<boolean>,
  ): Promise<EscrowOperationResult> {
    const { clock, telemetry } = this.context;
    const queue = execute ? [...found] : [];
    const done = new Set<FoundEscrow>();
    if (queue.length > 0) {
      telemetry.log('warn', message, { counters: found.length });
      const endMillis = clock.monotonicMillis() + startMillisMax;
      const work = async (): Promise<void> => {
        for (let one = queue.shift(); one; one = queue.shift()) {
          if (await hasSucceeded(move(one))) done.add(one);
          if (clock.monotonicMillis() >= endMillis) return;
        }
      };
      const all = Promise.all(Array.from({ length: transfersAtOnce }, work));
      await Promise.race([all, sleep(clock, waitMillisMax)]);
    }
    const counters = found
      .slice(0, found.length - queue.length)
      .map((one) => ({ ...one.holding, done: done.has(one) }));
    return { isExecuted: execute, counters, next: queue.length > 0 ? counters.at(-1)?.entity : next };
  }

  /**
   * Reads one page: the entities after `start` in which `region` holds escrow, as the state of this region
   * shows it.
   */
  private async findEscrow(
    region: string,
    start: EntityRef | undefined,
    statementsLeft = statementsMax,
  ): Promise<EscrowPage> {
    const { clock, limits, log, userTypes } = this.context;
    const endMillis = clock.monotonicMillis() + searchMillisMax;
    // Sort the types by name. The request for the next page may reach a process of another release, which
    // declares them in another order.
    const types = [...userTypes.values()]
      .filter((type) => escrowFields(type).length > 0 && compareUtf8(type.name, start?.type ?? '') >= 0)
      .sort((a, b) => compareUtf8(a.name, b.name));
    const found: FoundEscrow[] = [];
    for (const type of types) {
      for (let after = type.name === start?.type ? start.id : undefined; ;) {
        // Entities that do not exist are read too, because a region may have claimed their initial escrow.
        const rows = await log.entities.listStates(type.name, after, limits.adminPageRows, statementBytesMax);
        const next = rows.at(-1)?.entity;
        if (!next) break;
        for (const row of rows) found.push(...escrowIn(type, row, region));
        statementsLeft -= 1;
        if (
          found.length >= limits.adminPageRows ||
          statementsLeft === 0 ||
          clock.monotonicMillis() >= endMillis
        )
          return { found, next };
        after = next.id;
      }
    }
    return { found, next: undefined };
  }
}

function escrowIn(type: EntityType, row: StateRow, region: string): readonly FoundEscrow[] {
  const state = decodeStoredState(row.entity, row.state);
  const escrow = escrowOfRegion(type, state, region);
  return escrow ? [{ shard: row.shard, holding: { entity: row.entity, region, ...escrow } }] : [];
}

function notAnotherRegion(region: string): OperatingError {
  return new OperatingError('invalid_request', `'${region}' is not another region of this cluster`);
}

function regionIsAlive(region: string): OperatingError {
  return new OperatingError(
    'precondition_failed',
    `region ${region} is alive: it sends heartbeats. To take over its units, run atoll escrow drain there. If its database is destroyed and the region will not return, stop it first`,
  );
}

function regionIsNotRemoved(region: string, where: string): OperatingError {
  return new OperatingError(
    'precondition_failed',
    `region ${region} is not known to be removed in ${where}, so its sales can still arrive. First, until all other regions continue without it, run atoll region remove ${region} --apply`,
  );
}

function otherRegionRevokes(first: string, isConfigured: boolean): OperatingError {
  const advice = isConfigured
    ? `Run the command with '--region ${first}'`
    : `It is not in the settings. If it was closed for good, run atoll region remove ${first} --apply`;
  return new OperatingError(
    'precondition_failed',
    `only ${first} can revoke escrow, because it is the first region by name that is not removed. ${advice}`,
  );
}

function eventsAreUnapplied(region: string, shard: number): OperatingError {
  return new OperatingError(
    'precondition_failed',
    `shard ${shard} has pending or quarantined events of the removed region ${region}, which may spend its units. See atoll status, and retry when they are applied`,
  );
}

async function hasSucceeded(work: Promise<boolean>): Promise<boolean> {
  try {
    return await work;
  } catch (error) {
    if (error instanceof OperatingError || error instanceof PeerUnavailable) return false;
    throw error;
  }
}

import { dotKey, formatDot, regionOf, type Dot } from '@atoll/core/clocks/dot.js';
import type { Json } from '@atoll/core/encoding/json.js';
import { OperatingError } from '@atoll/core/errors.js';
import type { EntityRef, StoredEvent } from '@atoll/core/events/event.js';
import { readCounterChange } from '@atoll/core/crdt/escrow/counter-change.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import type { EntityState } from '@atoll/core/entity/entity-state.js';
import type { Escrow } from '@atoll/core/crdt/escrow/escrow.js';
import type { WorkQueue } from '../executor/work-queue.js';
import type { OutdatedEntities } from '../history/outdated-entities.js';
import { Signal } from '../runtime/signal.js';
import type { EntityRow } from '../ports/entity-row.js';
import { escrowFields } from '../shard/escrow-fields.js';
import { isStorageError } from '../runtime/errors.js';
import type { OwnCommands } from '../runtime/own-commands.js';
import { decodeStoredState } from '../shard/decode-stored-state.js';
import type { RegionContext } from '../runtime/region-context.js';

export interface ReservationExpiryParts {
  readonly workQueue: WorkQueue;
  readonly ownCommands: Pick<OwnCommands, 'submit'>;
  readonly outdatedEntities: Pick<OutdatedEntities, 'mayExist'>;
}

interface OpenReservation {
  readonly entity: EntityRef;
  readonly shard: number;
  readonly field: string;
  readonly dot: Dot;
  untilMillis: number;
}

/** Reservations that are kept in memory. Beyond that, the database is scanned again later (INV-15). */
const rememberedMax = 100_000;
const scanPageRows = 500;
const submitMillisMax = 2_000;
const retryMillis = 1_000;
const pauseMillisMax = 60_000;

/**
 * Cancels expired reservations of bounded counters. Only the region that made a reservation cancels it, by an event: so
 * all regions agree on the outcome, whatever their clocks show.
 */
export class ReservationExpiry {
  private readonly open = new Map<string, OpenReservation>();
  private readonly signal = new Signal();
  private running: Promise<void> | undefined;
  private needsScan = false;
  private stopping = false;

  constructor(
    private readonly context: RegionContext,
    private readonly parts: ReservationExpiryParts,
  ) {}

  start(): void {
    this.running = this.run();
  }

  async stop(): Promise<void> {
    this.stopping = true;
    this.signal.notify();
    await this.running;
  }

  /** This process took over a shard, or the shard joined, and has to find the reservations of its former owners. */
  acquired(): void {
    this.needsScan = true;
    this.signal.notify();
  }

  lost(shard: number): void {
    for (const [key, one] of this.open) if (one.shard === shard) this.open.delete(key);
  }

  committed(own: readonly StoredEvent[]): void {
    for (const { event } of own) {
      if (escrowFields(this.context.userTypes.get(event.entity.type)).length === 0) continue;
      for (const { field, change } of event.changes) this.trackChange(event, field, change);
    }
  }

  private typesWithCounters(): readonly EntityType[] {
    return [...this.context.userTypes.values()].filter((type) => escrowFields(type).length > 0);
  }

  private trackChange({ entity, shard, dot }: StoredEvent['event'], field: string, change: Json): void {
    const action = readCounterChange(change)?.action;
    if (action?.kind === 'reserve')
      this.remember({ entity, shard, field, dot, untilMillis: action.untilMillis });
    else if (action?.kind === 'confirm' || action?.kind === 'cancel')
      this.open.delete(keyOf(entity, field, action.reservation));
  }

  private remember(one: OpenReservation): void {
    if (this.open.size >= rememberedMax) this.needsScan = true;
    else this.open.set(keyOf(one.entity, one.field, one.dot), one);
    this.signal.notify();
  }

  private async run(): Promise<void> {
    while (!this.stopping) {
      try {
        // An outdated state does not show the reservations of a revised field.
        const canScan = this.open.size < rememberedMax / 2 && !this.parts.outdatedEntities.mayExist;
        if (this.needsScan && canScan) await this.scan();
        await this.cancelDue();
      } catch (error) {
        if (!isStorageError(error)) throw error;
        this.needsScan = true;
        await this.signal.wait(this.context.clock, retryMillis);
      }
      if (this.stopping) return;
      await this.signal.wait(this.context.clock, this.pauseMillis());
    }
  }

  private pauseMillis(): number {
    let soonest = Infinity;
    for (const { untilMillis } of this.open.values()) soonest = Math.min(soonest, untilMillis);
    const millisMax = this.needsScan ? retryMillis : pauseMillisMax;
    return Math.max(1, Math.min(millisMax, soonest - this.context.clock.wallMillis()));
  }

  private async cancelDue(): Promise<void> {
    const now = this.context.clock.wallMillis();
    const due = [...this.open].filter(([, { untilMillis }]) => untilMillis <= now);
    for (const [key, one] of due) {
      if (this.stopping) return;
      if (await this.cancel(one)) this.open.delete(key);
      else one.untilMillis = now + retryMillis;
    }
  }

  /** @returns whether the reservation needs no further try */
  private async cancel({ entity, shard, field, dot }: OpenReservation): Promise<boolean> {
    if (this.parts.workQueue.stateOf(shard) === undefined) return true;
    const operations = [{ field, op: 'expire', reservation: formatDot(dot, shard) }];
    try {
      await this.parts.ownCommands.submit({ entity, kind: 'update', operations }, submitMillisMax);
      return true;
    } catch (error) {
      if (error instanceof OperatingError)
        return !error.retryable && error.code !== 'entity_quarantined' && error.code !== 'entity_damaged';
      throw error;
    }
  }

  /** Finds the open reservations of this region in the database, for the shards that this process owns. */
  private async scan(): Promise<void> {
    this.needsScan = false;
    for (const { name: type } of this.typesWithCounters()) {
      for (let after: string | undefined; ;) {
        const rows = await this.context.log.entities.listEntities(type, after, scanPageRows);
        for (const row of rows) this.rememberOpen(row);
        after = rows.at(-1)?.entity.id;
        if (rows.length < scanPageRows || this.stopping) break;
      }
    }
  }

  private rememberOpen({ entity, shard, state: text }: EntityRow): void {
    const { userTypes: types, log } = this.context;
    const { workQueue } = this.parts;
    const type = types.get(entity.type);
    if (type === undefined || workQueue.stateOf(shard) === undefined) return;
    let state: EntityState;
    try {
      state = decodeStoredState(type, entity, text);
    } catch {
      return; // Requests for the entity report the error.
    }
    for (const field of escrowFields(type)) {
      const escrow = state.fields.get(field) as Escrow | undefined;
      for (const { dot, untilMillis } of escrow?.reservations ?? []) {
        if (regionOf(dot.actor) === log.identity.region)
          this.remember({ entity, shard, field, dot, untilMillis });
      }
    }
  }
}

function keyOf({ type, id }: EntityRef, field: string, dot: Dot): string {
  return `${type}/${id} ${field} ${dotKey(dot)}`;
}

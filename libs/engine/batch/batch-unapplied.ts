import { copyMap, getOrPut } from '@atoll/core/encoding/collections.js';
import { dotKey, type Actor, type Dot } from '@atoll/core/clocks/dot.js';
import type { VersionVector } from '@atoll/core/clocks/version-vector.js';
import { entityKey, type EntityRef, type Event } from '@atoll/core/events/event.js';
import type { QuarantinedReason, WaitCause } from '@atoll/core/entity/readiness.js';
import type { UnappliedRow } from '../ports/event-log.js';
import { hasCause, isWaitingFor, pendingRow } from '../ports/pending-rows.js';
import { DependentEvents } from '../shard/dependent-events.js';
import type { UnappliedIndex } from '../shard/unapplied-index.js';
import { UnappliedSeqs } from '../shard/unapplied-seqs.js';

/** The unapplied events of a shard, with the changes of one batch. */
export class BatchUnapplied {
  /** Rows that the batch writes, by dot. */
  private readonly added = new Map<string, UnappliedRow>();
  /** Rows of the committed index that the batch removes, by dot. */
  private readonly removed = new Map<string, UnappliedRow>();
  /** The rows of each entity that the batch has changed, by dot. */
  private readonly entities = new Map<string, Map<string, UnappliedRow>>();
  /** Those of `added` that wait for a causal dependency. */
  private readonly addedDependents = new DependentEvents();
  /** Of the actors whose unapplied events the batch has changed. */
  private readonly seqs = new Map<Actor, UnappliedSeqs>();

  constructor(private readonly committed: UnappliedIndex) {}

  /** Unapplied events of one entity, in order of arrival. */
  rowsOf(key: string): readonly UnappliedRow[] {
    return [...this.byDot(key).values()];
  }

  private byDot(key: string): ReadonlyMap<string, UnappliedRow> {
    return this.entities.get(key) ?? this.committed.byDot(key);
  }

  /** Whether the event is still unapplied. */
  has({ dot, entity }: Pick<UnappliedRow, 'dot' | 'entity'>): boolean {
    return this.byDot(entityKey(entity)).has(dotKey(dot));
  }

  findPending(key: string, dot: Dot): UnappliedRow | undefined {
    const row = this.byDot(key).get(dotKey(dot));
    return row?.state === 'pending' ? row : undefined;
  }

  /** Whether the event was valid when it arrived. One that waits for policies was not checked (PROTOCOL §12). */
  isChecked(key: string, dot: Dot): boolean {
    const row = this.byDot(key).get(dotKey(dot));
    return row?.state === 'pending' && !isWaitingFor(row, 'policies');
  }

  isQuarantined(key: string): boolean {
    if (this.isEmpty) return false;
    for (const { state } of this.byDot(key).values()) if (state === 'quarantined') return true;
    return false;
  }

  /** Whether events of the entity wait until its rebuild is prepared. */
  isRebuilding(key: string): boolean {
    return !this.isEmpty && this.rowsOf(key).some((row) => isWaitingFor(row, 'rebuilding'));
  }

  add(row: UnappliedRow): void {
    const key = dotKey(row.dot);
    const before = this.added.get(key);
    if (before) this.addedDependents.delete(before);
    this.removed.delete(key);
    this.added.set(key, row);
    this.addedDependents.add(row);
    this.changeEntity(row.entity).set(key, row);
    this.changeSeqs(row.dot.actor).add(row);
  }

  addPending(event: Event, cause: WaitCause): void {
    this.add(pendingRow(event, cause));
  }

  /**
   * Quarantines an event, and with it the pending events of its entity. Events of this region stay pending, so that
   * they are applied by themselves when possible; undecided ones follow the decision.
   *
   * @returns the number of events that were quarantined
   */
  quarantine({ dot, entity }: Event, reason: QuarantinedReason, ownActor: Actor): number {
    this.add({ dot, entity, state: 'quarantined', reason });
    let quarantined = 1;
    for (const row of this.rowsOf(entityKey(entity))) {
      const isUndecided = isWaitingFor(row, 'undecided');
      if (row.state !== 'pending' || isUndecided || row.dot.actor === ownActor) continue;
      this.add({ dot: row.dot, entity, state: 'quarantined', reason: 'quarantined' });
      quarantined += 1;
    }
    return quarantined;
  }

  /** Whether a row has to be written again, because the event waits for something else now, or is no longer watched. */
  isChanged(row: UnappliedRow, now: WaitCause): boolean {
    if (!hasCause(row, now)) return true;
    return !this.added.has(dotKey(row.dot)) && !this.committed.isWatched(row);
  }

  remove(row: UnappliedRow): void {
    const key = dotKey(row.dot);
    const before = this.added.get(key);
    if (before) this.addedDependents.delete(before);
    this.added.delete(key);
    if (this.committed.byDot(entityKey(row.entity)).has(key)) this.removed.set(key, row);
    this.changeEntity(row.entity).delete(key);
    this.changeSeqs(row.dot.actor).delete(row.dot.seq);
  }

  private changeEntity(entity: EntityRef): Map<string, UnappliedRow> {
    const key = entityKey(entity);
    return getOrPut(this.entities, key, () => copyMap(this.committed.byDot(key)));
  }

  private changeSeqs(actor: Actor): UnappliedSeqs {
    const make = (): UnappliedSeqs => this.committed.seqsOf(actor)?.copy() ?? new UnappliedSeqs();
    return getOrPut(this.seqs, actor, make);
  }

  get hasDependents(): boolean {
    return this.committed.hasDependents || !this.addedDependents.isEmpty;
  }

  /** The events that wait for what `upTo` includes in that shard and `above` does not. */
  dependentsOf(shard: number, above: VersionVector, upTo: VersionVector): readonly UnappliedRow[] {
    const before = this.committed
      .dependentsOf(shard, above, upTo)
      .filter(({ dot }) => !this.removed.has(dotKey(dot)) && !this.added.has(dotKey(dot)));
    return [...before, ...this.addedDependents.between(shard, above, upTo)];
  }

  addedRows(): readonly UnappliedRow[] {
    return [...this.added.values()];
  }

  removedDots(): readonly Dot[] {
    return [...this.removed.values()].map(({ dot }) => dot);
  }

  get hasChanged(): boolean {
    return this.added.size > 0 || this.removed.size > 0;
  }

  get isEmpty(): boolean {
    return this.committed.isEmpty && this.added.size === 0;
  }

  touchedActors(): Iterable<Actor> {
    return [...this.added.values(), ...this.removed.values()].map(({ dot }) => dot.actor);
  }

  /** Lowest sequence number of the actor's unapplied events; Infinity if there are none. */
  lowestSeq(actor: Actor): number {
    return this.seqsOf(actor)?.lowest ?? Infinity;
  }

  /** The same for pending events, without undecided ones. */
  lowestPendingSeq(actor: Actor): number {
    return this.seqsOf(actor)?.lowestPending ?? Infinity;
  }

  private seqsOf(actor: Actor): UnappliedSeqs | undefined {
    return this.seqs.get(actor) ?? this.committed.seqsOf(actor);
  }

  afterCommit(base: UnappliedIndex): void {
    for (const { dot, entity } of this.removed.values()) base.remove(dot, entity);
    for (const row of this.added.values()) base.add(row);
  }
}

import { dotKey, type Actor } from '@atoll/core/clocks/dot.js';
import { seqOf, type VersionVector } from '@atoll/core/clocks/version-vector.js';
import { getOrPut } from '@atoll/core/encoding/collections.js';
import { causeOf } from '../ports/stores/pending-rows.js';
import type { UnappliedRow } from '../ports/stores/shard-store.js';
import { SortedSeqs } from '../runtime/sorted-seqs.js';

/** The events that wait for dependencies in one stream. */
interface Dependents {
  /** Sequence numbers of the dependencies. */
  readonly seqs: SortedSeqs;
  readonly bySeq: Map<number, Map<string, UnappliedRow>>;
}

/**
 * Pending events of one shard that wait for a causal dependency, by the dependency. Those that no longer have to wait are
 * found without a look at the others, of which there may be many.
 */
export class DependentEvents {
  /** By shard and actor of the dependency. */
  private readonly byShard = new Map<number, Map<Actor, Dependents>>();

  add(row: UnappliedRow): void {
    const cause = causeOf(row);
    if (cause?.kind !== 'dependency') return;
    const ofShard = getOrPut(this.byShard, cause.shard, () => new Map<Actor, Dependents>());
    const { seqs, bySeq } = getOrPut(ofShard, cause.dot.actor, noDependents);
    seqs.add(cause.dot.seq);
    getOrPut(bySeq, cause.dot.seq, () => new Map<string, UnappliedRow>()).set(dotKey(row.dot), row);
  }

  delete(row: UnappliedRow): void {
    const cause = causeOf(row);
    if (cause?.kind !== 'dependency') return;
    const ofShard = this.byShard.get(cause.shard);
    const dependents = ofShard?.get(cause.dot.actor);
    const rows = dependents?.bySeq.get(cause.dot.seq);
    if (!ofShard || !dependents || !rows?.delete(dotKey(row.dot)) || rows.size > 0) return;
    dependents.bySeq.delete(cause.dot.seq);
    dependents.seqs.delete(cause.dot.seq);
    if (dependents.seqs.isEmpty) ofShard.delete(cause.dot.actor);
    if (ofShard.size === 0) this.byShard.delete(cause.shard);
  }

  has(row: UnappliedRow): boolean {
    const cause = causeOf(row);
    if (cause?.kind !== 'dependency') return false;
    const dependents = this.byShard.get(cause.shard)?.get(cause.dot.actor);
    return dependents?.bySeq.get(cause.dot.seq)?.has(dotKey(row.dot)) === true;
  }

  get isEmpty(): boolean {
    return this.byShard.size === 0;
  }

  hasShard(shard: number): boolean {
    return this.byShard.has(shard);
  }

  /** Shards with a dependency. */
  shards(): Iterable<number> {
    return this.byShard.keys();
  }

  /** The events that wait for what `upTo` includes in the shard and `above` does not. */
  between(shard: number, above: VersionVector, upTo: VersionVector): readonly UnappliedRow[] {
    const ofShard = this.byShard.get(shard);
    if (!ofShard) return [];
    const rows: UnappliedRow[] = [];
    for (const [actor, { seqs, bySeq }] of ofShard)
      for (const seq of seqs.between(seqOf(above, actor), seqOf(upTo, actor)))
        rows.push(...(bySeq.get(seq)?.values() ?? []));
    return rows;
  }
}

function noDependents(): Dependents {
  return { seqs: new SortedSeqs(), bySeq: new Map() };
}

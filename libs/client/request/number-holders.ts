import type { EntityRef } from '@atoll/api/types.js';
import { getOrPut } from '@atoll/core/encoding/collections.js';

/** The stored write that has a number. */
export interface Holder extends EntityRef {
  readonly mutationId: string;
}

/** A write may be a substitute for one to this entity. Without `id`, to any entity of the type. */
export interface Target {
  readonly type: string;
  readonly id?: string;
}

/** The lookups that run at the same time. The first round also passes the numbers of rejected writes. */
const lookupsMin = 4;
const lookupsMax = 256;

/** What an attempt knows of the writes that its request has stored, by their numbers. */
export class NumberHolders {
  readonly byNumber = new Map<number, Holder>();
  private readonly byMutationId = new Map<string, number>();
  /** By type, and by type and id. */
  private readonly byTarget = new Map<string, number[]>();
  /** The last lookup has found no holder above this number. */
  private searched = 0;
  private search: Promise<void> | undefined;

  constructor(private readonly findHolder: (value: number) => Promise<Holder | undefined>) {}

  add(value: number, holder: Holder): void {
    this.byNumber.set(value, holder);
    this.byMutationId.set(holder.mutationId, value);
    for (const target of [holder, { type: holder.type }])
      getOrPut(this.byTarget, keyOf(target), () => []).push(value);
  }

  numberOf(mutationId: string): number | undefined {
    const value = this.byMutationId.get(mutationId);
    return this.byNumber.get(value ?? -1)?.mutationId === mutationId ? value : undefined;
  }

  /** The number of a write to this target that the attempt has not begun. */
  findLeftOut(target: Target, begun: ReadonlySet<string>): number | undefined {
    const values = this.byTarget.get(keyOf(target)) ?? [];
    for (let value = values.at(-1); value !== undefined; values.pop(), value = values.at(-1)) {
      const holder = this.byNumber.get(value);
      if (holder && matches(target, holder) && !begun.has(holder.mutationId)) return value;
    }
    return undefined;
  }

  /**
   * Asks a region in growing rounds, until it has passed `count` and the last holder. Callers share a search.
   */
  lookUp(count: number): Promise<void> {
    return (this.search ??= this.searchBeyond(count).finally(() => (this.search = undefined)));
  }

  private async searchBeyond(count: number): Promise<void> {
    for (let last = this.searched, size = lookupsMin; ; size = Math.min(lookupsMax, 2 * size)) {
      const values = Array.from({ length: size }, (_, index) => last + 1 + index);
      const holders = await Promise.all(values.map((value) => this.findHolder(value)));
      for (const [index, holder] of holders.entries()) {
        if (!holder) continue;
        this.searched = last + 1 + index;
        this.add(this.searched, holder);
      }
      last += size;
      if (last >= Math.max(count + 1, this.searched + lookupsMin)) return;
    }
  }
}

export function matches(target: Target, { type, id }: EntityRef): boolean {
  return target.type === type && (target.id ?? id) === id;
}

function keyOf({ type, id }: Target): string {
  return id === undefined ? type : `${type}/${id}`;
}

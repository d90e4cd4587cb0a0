/** The number of other regions that must store a write before it is acknowledged. */
export type Acks = 'local' | '1' | 'majority' | 'all';

export function parseAcks(text: string): Acks | undefined {
  return text === 'local' || text === '1' || text === 'majority' || text === 'all' ? text : undefined;
}

/** Size of a majority of so many regions. The own region, or the origin, counts too. */
export function majorityOf(regionCount: number): number {
  return Math.floor(regionCount / 2) + 1;
}

/** How many regions other than the origin must store the write; `undefined` if there are too few. */
export function othersNeeded(acks: Acks, regionCount: number): number | undefined {
  switch (acks) {
    case 'local':
      return 0;
    case '1':
      return regionCount > 1 ? 1 : undefined;
    case 'majority':
      return majorityOf(regionCount) - 1;
    case 'all':
      return regionCount - 1;
  }
}

/**
 * The regions whose confirmations count, each once. `except` (the origin of a write, or the reader of a
 * quorum) does not count, because every majority includes it anyway.
 */
export function countedRegions(
  regions: Iterable<string>,
  { allRegions, except }: { readonly allRegions: readonly string[]; readonly except: string },
): readonly string[] {
  return [...new Set(regions)].filter((region) => region !== except && allRegions.includes(region)).sort();
}

/**
 * How many other regions must store a strong write before it is acknowledged; 0 if it is enough that the
 * write is decided. With `isEarly`, the acknowledgement does not wait for the decision.
 *
 * @param declared the minimum that the entity type allows; default: a majority
 * @returns `undefined` if the request is below the minimum, or there are too few regions
 */
export function strongAcks(
  requested: Acks | undefined,
  declared: Acks | undefined,
  regionCount: number,
): { readonly needed: number; readonly isEarly: boolean } | undefined {
  const majority = majorityOf(regionCount) - 1;
  const needed = requested === undefined ? majority : othersNeeded(requested, regionCount);
  if (needed === undefined) return undefined;
  // The leader may be the only voter. The decision then says nothing about other regions.
  const isDecisionEnough = requested === undefined || requested === 'majority';
  if (needed >= majority) return { needed: isDecisionEnough ? 0 : needed, isEarly: false };
  const floor = othersNeeded(declared ?? 'majority', regionCount) ?? majority;
  return needed < floor ? undefined : { needed, isEarly: true };
}

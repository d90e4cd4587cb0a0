import type { RunningStack } from './dev-stack.js';
import { DevStackError } from './errors.js';
import type { LinkControls } from './faults/region-link.js';

/** One of the two links between two regions, and the direction of it that an operation applies to. */
export interface LinkSide {
  readonly link: LinkControls;
  readonly direction: 'both' | 'from-to' | 'to-from';
}

/** @throws DevStackError `bad_option` unless these are regions of the stack */
export function requireRegions(stack: RunningStack, ...regions: readonly string[]): void {
  const known = stack.regions.map(({ region }) => region);
  const unknown = regions.find((region) => !known.includes(region));
  if (unknown === undefined) return;
  throw new DevStackError('bad_option', `there is no region ${unknown}; the regions are ${known.join(', ')}`);
}

/**
 * The traffic from one region to another, or in both directions. Without `to`: to all other regions.
 *
 * Each region opens its own connections to the other, so there are two links. What `from` sends is the
 * requests on its own link and the responses on the link of `to`.
 *
 * @throws DevStackError `bad_option` unless these are two different regions of the stack
 */
export function linksBetween(
  stack: RunningStack,
  from: string,
  to: string | undefined,
  { oneWay = false }: { readonly oneWay?: boolean } = {},
): readonly LinkSide[] {
  if (to === undefined) {
    requireRegions(stack, from);
    const others = stack.regions.filter(({ region }) => region !== from);
    return others.flatMap(({ region }) => linksBetween(stack, from, region, { oneWay }));
  }
  requireRegions(stack, from, to);
  if (from === to) {
    throw new DevStackError('bad_option', `a link needs two different regions, but both are ${from}`);
  }
  return [
    { link: stack.link(from, to), direction: oneWay ? 'from-to' : 'both' },
    { link: stack.link(to, from), direction: oneWay ? 'to-from' : 'both' },
  ];
}

/** Every ordered pair of regions: one for each link. */
export function pairsOf({ regions }: Pick<RunningStack, 'regions'>): readonly (readonly [string, string])[] {
  const names = regions.map(({ region }) => region);
  return names.flatMap((from) => names.filter((to) => to !== from).map((to) => [from, to] as const));
}

export async function cutBetween(
  stack: RunningStack,
  from: string,
  to: string | undefined,
  oneWay = false,
): Promise<void> {
  for (const { link, direction } of linksBetween(stack, from, to, { oneWay })) await link.cut(direction);
}

export async function healBetween(stack: RunningStack, from: string, to: string | undefined): Promise<void> {
  for (const { link } of linksBetween(stack, from, to)) await link.heal();
}

export async function cutAll(stack: RunningStack): Promise<void> {
  for (const [from, to] of pairsOf(stack)) await stack.link(from, to).cut();
}

export async function healAll(stack: RunningStack): Promise<void> {
  for (const [from, to] of pairsOf(stack)) await stack.link(from, to).heal();
}

/** The pairs of regions with the longest and with the shortest round trip. */
export async function rankedPairs(
  stack: RunningStack,
): Promise<{ readonly longest: readonly [string, string]; readonly shortest: readonly [string, string] }> {
  const ranked = await Promise.all(
    pairsOf(stack)
      .filter(([from, to]) => from < to)
      .map(async (pair) => {
        const { delayMillis } = await stack.link(...pair).status();
        return { pair, millis: delayMillis['from-to'].oneWayMillis + delayMillis['to-from'].oneWayMillis };
      }),
  );
  const sorted = ranked.toSorted((a, b) => a.millis - b.millis);
  const [shortest, longest] = [sorted[0], sorted.at(-1)];
  if (shortest === undefined || longest === undefined) {
    throw new DevStackError('bad_option', 'the stack has one region: a link needs two');
  }
  return { shortest: shortest.pair, longest: longest.pair };
}

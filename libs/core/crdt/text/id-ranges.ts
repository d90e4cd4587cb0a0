import type { Json } from '../../encoding/json.js';
import { storedArray, storedNumber } from '../state-codec.js';

/** Clocks from `from` (inclusive) to `to` (exclusive). */
export type ClockRange = readonly [from: number, to: number];

/** A set of yjs item ids: per client, ascending ranges of clocks that neither overlap nor touch. */
export type IdRanges = ReadonlyMap<number, readonly ClockRange[]>;

export const noIds: IdRanges = new Map();

/** A range of ids of one client. */
export interface IdRange {
  readonly client: number;
  readonly clocks: ClockRange;
}

/** @param ranges in any order; they may overlap. */
export function idsFrom(ranges: readonly IdRange[]): IdRanges {
  const [first] = ranges;
  if (first === undefined) return noIds;
  if (ranges.length === 1 && first.clocks[0] < first.clocks[1])
    return new Map([[first.client, [first.clocks]]]);
  const byClient = new Map<number, ClockRange[]>();
  for (const { client, clocks } of ranges) {
    const ofClient = byClient.get(client);
    if (ofClient) ofClient.push(clocks);
    else byClient.set(client, [clocks]);
  }
  const ids = new Map<number, readonly ClockRange[]>();
  for (const [client, clocks] of byClient) {
    const ofClient = coalesced(clocks);
    if (ofClient.length > 0) ids.set(client, ofClient);
  }
  return ids;
}

export function unionOfIds(a: IdRanges, b: IdRanges): IdRanges {
  if (a.size === 0) return b;
  if (b.size === 0) return a;
  const union = new Map(a);
  for (const [client, ranges] of b) union.set(client, unionOfRanges(a.get(client) ?? [], ranges));
  return union;
}

/** Whether `all` has each id of `some`. */
export function coversIds(all: IdRanges, some: IdRanges): boolean {
  return [...some].every(([client, ranges]) => {
    const own = all.get(client) ?? [];
    return String(coalesced([...own, ...ranges])) === String(own);
  });
}

/** The parts of a run that are among the ids, counted from its start. */
export function offsetsIn({ client, clocks: [start, end] }: IdRange, ids: IdRanges): readonly ClockRange[] {
  return (ids.get(client) ?? [])
    .filter(([from, to]) => from < end && to > start)
    .map(([from, to]) => [Math.max(from, start) - start, Math.min(to, end) - start]);
}

export function overlapsIds(a: IdRanges, b: IdRanges): boolean {
  for (const [client, own] of a) {
    const others = b.get(client) ?? [];
    for (let [i, j] = [0, 0]; i < own.length && j < others.length;) {
      const [one, other] = [own[i] as ClockRange, others[j] as ClockRange];
      if (one[1] <= other[0]) i += 1;
      else if (other[1] <= one[0]) j += 1;
      else return true;
    }
  }
  return false;
}

/** Fast path: usually one range is added that continues the last one, because users type forwards. */
function unionOfRanges(a: readonly ClockRange[], b: readonly ClockRange[]): readonly ClockRange[] {
  const last = a.at(-1);
  const [added] = b;
  if (last === undefined || added === undefined || b.length > 1 || added[0] < last[0])
    return coalesced([...a, ...b]);
  if (added[0] > last[1]) return [...a, added];
  return [...a.slice(0, -1), [last[0], Math.max(last[1], added[1])]];
}

/** The same clocks in ascending ranges that neither overlap nor touch. */
export function coalesced(clocks: readonly ClockRange[]): readonly ClockRange[] {
  const ranges: ClockRange[] = [];
  for (const [from, to] of clocks.toSorted(([a], [b]) => a - b)) {
    if (from >= to) continue;
    const last = ranges.at(-1);
    if (last === undefined || last[1] < from) ranges.push([from, to]);
    else ranges[ranges.length - 1] = [last[0], Math.max(last[1], to)];
  }
  return ranges;
}

/** Encodes a list of `[client, from, to]` in ascending order. */
export function encodeIds(ids: IdRanges): Json {
  return [...ids.keys()]
    .sort((a, b) => a - b)
    .flatMap((client) => (ids.get(client) ?? []).map(([from, to]) => [client, from, to]));
}

export function decodeIds(json: Json): IdRanges {
  return idsFrom(
    storedArray(json).map((entry) => {
      const [client, from, to] = storedArray(entry);
      return { client: storedNumber(client), clocks: [storedNumber(from), storedNumber(to)] };
    }),
  );
}

export function decodeRange(json: Json | undefined): ClockRange {
  const [from, to] = storedArray(json);
  return [storedNumber(from), storedNumber(to)];
}

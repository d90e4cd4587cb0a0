import { assert } from '../encoding/assert.js';

/** `region~incarnation`: one incarnation of one region's database. A restored database gets a new actor. */
export type Actor = string;

/**
 * Identifies one event within a shard, permanently (INV-8). `seq` counts from 1 without gaps per actor and
 * shard.
 */
export interface Dot {
  readonly actor: Actor;
  readonly seq: number;
}

/** The region an actor belongs to: `eu` of `eu~3k2`. */
export function regionOf(actor: Actor): string {
  const cut = actor.indexOf('~');
  return cut < 0 ? actor : actor.slice(0, cut);
}

/** Whether two actors are databases of the same region, which had one after the other. */
export function sameRegion(a: Actor, b: Actor): boolean {
  return a === b || regionOf(a) === regionOf(b);
}

export function sameDot(a: Dot, b: Dot): boolean {
  return a.seq === b.seq && a.actor === b.actor;
}

/** Total order by actor (UTF-16 code units), then seq. It does not imply causality. */
export function compareDots(a: Dot, b: Dot): number {
  if (a.actor !== b.actor) return a.actor < b.actor ? -1 : 1;
  return a.seq - b.seq;
}

/** Map key `actor:seq`, unique within a shard. */
export function dotKey(dot: Dot): string {
  return `${dot.actor}:${dot.seq}`;
}

/** Public form `actor:shard:seq`, unique in the whole deployment, for example `eu~1:7:42`. */
export function formatDot(dot: Dot, shard: number): string {
  return `${dot.actor}:${shard}:${dot.seq}`;
}

/** Parses the public form; `undefined` if the text is malformed. */
export function parseDot(text: string): { readonly dot: Dot; readonly shard: number } | undefined {
  const match = /^([^:]+):(0|[1-9]\d{0,4}):([1-9]\d{0,15})$/.exec(text);
  if (!match) return undefined;
  const [, actor, shard, seq] = match;
  assert(actor !== undefined && shard !== undefined && seq !== undefined, 'a matched dot has three parts');
  const parsed = Number(seq);
  if (!Number.isSafeInteger(parsed)) return undefined;
  return { dot: { actor, seq: parsed }, shard: Number(shard) };
}

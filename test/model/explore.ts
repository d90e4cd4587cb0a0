import type { Step, StrongModel } from './strong-model.js';
import { all, databaseOf, mostOf, newActor, type Restore, type State } from './strong-state.js';

export interface Exploration {
  /** Number of different states. */
  readonly states: number;
  /** A violated guarantee, and the names of the steps that lead there. */
  readonly counterexample?: { readonly violation: string; readonly trace: readonly string[] };
}

/**
 * Visits every reachable state, breadth first, so that a counterexample is as short as possible.
 *
 * Visited states are kept as 53-bit hashes to save memory. With ten million states the probability of any collision is
 * below 1%.
 *
 * @throws RangeError if there are more than `statesMax` states
 */
export function explore(model: StrongModel, start: State, statesMax: number): Exploration {
  const isSymmetric = keyAs(start, identity) === keyAs(start, swapped);
  const seen = new NumberSet();
  const parents: number[] = [-1];
  const names: string[] = [''];
  seen.add(hashOf(keyOf(start, isSymmetric)));
  let layer: { readonly state: State; readonly at: number }[] = [{ state: start, at: 0 }];
  while (layer.length > 0) {
    const next: typeof layer = [];
    for (const { state, at } of layer) {
      for (const step of model.steps(state)) {
        const { violation } = step;
        if (violation !== undefined)
          return { states: parents.length, counterexample: { violation, trace: traceTo(at, step) } };
        if (!seen.add(hashOf(keyOf(step.to, isSymmetric)))) continue;
        parents.push(at);
        names.push(step.name);
        if (parents.length > statesMax) throw new RangeError(`more than ${statesMax} states`);
        next.push({ state: step.to, at: parents.length - 1 });
      }
    }
    layer = next;
  }
  return { states: parents.length };

  function traceTo(at: number, last: Step): readonly string[] {
    const trace = [last.name];
    for (let index = at; index > 0; index = parents[index] ?? 0) trace.unshift(names[index] ?? '');
    return trace;
  }
}

/** With `swap`, a state and its mirror image have the same key, so that only one of them is explored. */
function keyOf(state: State, swap: boolean): string {
  const key = keyAs(state, identity);
  if (!swap) return key;
  const other = keyAs(state, swapped);
  return other < key ? other : key;
}

const identity = [0, 1, 2] as const;
/** us is special as the first leader. eu and ap can be swapped. */
const swapped = [0, 2, 1] as const;

function keyAs(state: State, order: readonly number[]): string {
  const by = <T>(list: readonly T[]): readonly T[] =>
    [...order, newActor].flatMap((at) => list.slice(at, at + 1));
  const streams = by(state.streams).map((stream) =>
    stream
      .map((entry) => {
        if (entry.kind === 'eventual') return 'e';
        if (entry.kind === 'write') return `w${entry.epoch}${entry.id}`;
        const { epoch, previousEpoch: previous, previousSeq: close } = entry.termStart;
        return `o${epoch.counter}${previous.counter}${close}`;
      })
      .join(''),
  );
  const candidates = by(state.candidates).map((one) =>
    one
      ? `${one.epoch}${by(one.promises)
          .map((given) => (given ? `${given.epoch.counter}:${given.seq}` : '-'))
          .join('')}`
      : '',
  );
  const { read } = state;
  const reading = typeof read === 'object' ? `${order[read.at]}${read.epoch}${read.mustShow}` : read;
  return [
    streams.join('/'),
    by(state.stored)
      .map((row) => by(row).join(''))
      .join(''),
    by(state.promised).join(''),
    candidates.join('/'),
    by(state.acks)
      .map((row) => row.join(''))
      .join(''),
    state.decided.join(''),
    state.log.join(''),
    state.acknowledged,
    reading,
    state.restore ? restoreKey(state, state.restore, by) : '',
  ].join('|');
}

function restoreKey(
  state: State,
  { at, accepted, required, hasJoined }: Restore,
  by: <T>(list: readonly T[]) => readonly T[],
): string {
  const roles = by(all.map((region) => (region === at ? 'x' : accepted[region] ? '+' : '-'))).join('');
  if (hasJoined) return roles;
  // What the region has already makes no difference.
  const { promised, stored } = mostOf(required, databaseOf(state, at));
  return `${roles}${promised}${by(stored).join('')}`;
}

/**
 * 53 bits: two runs of a 32-bit multiplicative hash with different constants.
 *
 * Source: cyrb53 by bryc, public domain.
 */
function hashOf(key: string): number {
  let high = 0xdeadbeef;
  let low = 0x41c6ce57;
  for (let index = 0; index < key.length; index += 1) {
    const unit = key.charCodeAt(index);
    high = Math.imul(high ^ unit, 2654435761);
    low = Math.imul(low ^ unit, 1597334677);
  }
  high = Math.imul(high ^ (high >>> 16), 2246822507) ^ Math.imul(low ^ (low >>> 13), 3266489909);
  low = Math.imul(low ^ (low >>> 16), 2246822507) ^ Math.imul(high ^ (high >>> 13), 3266489909);
  return 4294967296 * (2097151 & low) + (high >>> 0);
}

/** A set of positive whole numbers in one flat array: a fraction of what a `Set` takes. */
class NumberSet {
  private slots = new Float64Array(2 ** 16);
  private count = 0;

  /** Whether it was not there before. */
  add(value: number): boolean {
    if (this.count * 2 > this.slots.length) this.grow();
    const slot = this.slotOf(value + 1);
    if (this.slots[slot] !== 0) return false;
    this.slots[slot] = value + 1;
    this.count += 1;
    return true;
  }

  private slotOf(stored: number): number {
    const mask = this.slots.length - 1;
    let slot = stored % this.slots.length;
    while (this.slots[slot] !== 0 && this.slots[slot] !== stored) slot = (slot + 1) & mask;
    return slot;
  }

  private grow(): void {
    const old = this.slots;
    this.slots = new Float64Array(old.length * 2);
    for (const stored of old) if (stored !== 0) this.slots[this.slotOf(stored)] = stored;
  }
}

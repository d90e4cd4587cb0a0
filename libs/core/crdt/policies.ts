/**
 * The registry of merge policies: the function of each, and how a region makes it from a field key.
 * CONTRIBUTING.md says how to add one.
 *
 * | data type  | policies                                                                                   |
 * | ---------- | ------------------------------------------------------------------------------------------ |
 * | register   | `lastWriterWins`, `multiValue`, `maxRegister`, `minRegister`, `orderedStatus`              |
 * | counter    | `counter`, `growOnlyCounter`, `boundedCounter` (stays within its bounds in every region)   |
 * | collection | `addWinsSet`, `removeWinsSet`, `flag` (a set of one element), `addWinsMap` (of any policy) |
 * | text       | `text` (yjs)                                                                               |
 */
import { propertyOf } from '../encoding/json.js';
import { addWinsMap } from './collections/add-wins-map.js';
import { counter } from './collections/counter.js';
import { growOnlyCounter } from './collections/grow-only-counter.js';
import { flag } from './collections/flag.js';
import { addWinsSet, removeWinsSet } from './collections/observed-remove-set.js';
import { boundedCounter } from './escrow/bounded-counter.js';
import type { AnyPolicy } from './policy.js';
import { lastWriterWins } from './registers/last-writer-wins.js';
import { maxRegister, minRegister } from './registers/min-max-register.js';
import { multiValue } from './registers/multi-value.js';
import { orderedStatus } from './registers/ordered-status.js';
import { text } from './text/text.js';

export {
  addWinsMap,
  addWinsSet,
  boundedCounter,
  counter,
  flag,
  growOnlyCounter,
  lastWriterWins,
  maxRegister,
  minRegister,
  multiValue,
  orderedStatus,
  removeWinsSet,
  text,
};

/**
 * The functions that create policies, by the start of `MergePolicy.code`. Each gets what the code has in
 * parentheses.
 */
const makers: Readonly<Record<string, (options: string) => AnyPolicy | undefined>> = {
  awset: () => addWinsSet(),
  bounded: makeBoundedCounter,
  counter: () => counter(),
  flag: (winner) => flag({ concurrent: winner === 'enable' ? 'enable-wins' : 'disable-wins' }),
  gcounter: growOnlyCounter,
  lww: () => lastWriterWins(),
  map(code) {
    const inner = policyFromCode(code);
    return inner && !inner.alwaysLosesToDeletes ? addWinsMap(inner) : undefined;
  },
  max: maxRegister,
  min: minRegister,
  mv: () => multiValue(),
  rwset: () => removeWinsSet(),
  status: () => orderedStatus(),
  text,
};

/** The policy without a value schema; `undefined` if this release does not know it, or one of its options. */
export function policyFromCode(code: string): AnyPolicy | undefined {
  const [, name = '', options = ''] = /^([a-z]+)(?:\((.*)\))?$/.exec(code) ?? [];
  const policy = propertyOf(makers, name)?.(options);
  return policy?.code === code ? policy : undefined;
}

function makeBoundedCounter(options: string): AnyPolicy | undefined {
  const numbers = options.split(',').map((one) => (one === '' ? undefined : Number(one)));
  const [min, max] = numbers;
  if (min === undefined || !numbers.every((one) => one === undefined || Number.isSafeInteger(one)))
    return undefined;
  if (max !== undefined && (max <= min || !Number.isSafeInteger(max - min))) return undefined;
  return boundedCounter(max === undefined ? { min } : { min, max });
}

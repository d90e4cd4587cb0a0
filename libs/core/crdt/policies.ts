/**
 * The registry of merge policies: the function of each, and how a region makes it from a description. CONTRIBUTING.md says
 * how to add one.
 *
 * | data type  | policies                                                                                    |
 * | ---------- | ------------------------------------------------------------------------------------------- |
 * | register   | `lastWriterWins`, `multiValue`, `maxRegister`, `minRegister`, `orderedStatus`               |
 * | counter    | `counter`, `growOnlyCounter`, `boundedCounter` (stays within its bounds in every region)    |
 * | collection | `addWinsSet`, `removeWinsSet`, `flag` (a set of one element), `addWinsMap` (of any policy)  |
 * | text       | `text` (yjs)                                                                                |
 * | other      | `custom` (pure functions of a user)                                                         |
 */
import type { JsonObject } from '../encoding/json.js';
import type { PolicyName } from '../policies/definition-of.js';
import { addWinsMap } from './collections/add-wins-map.js';
import { counter, growOnlyCounter } from './collections/counter.js';
import { flag } from './collections/flag.js';
import { addWinsSet, removeWinsSet } from './collections/observed-remove-set.js';
import { custom } from './custom/custom.js';
import { boundedCounter } from './escrow/bounded-counter.js';
import type { AnyPolicy } from './policy.js';
import { lastWriterWins } from './registers/last-writer-wins.js';
import { maxRegister, minRegister } from './registers/min-max-register.js';
import { multiValue } from './registers/multi-value.js';
import { orderedStatus, statusesOf } from './registers/ordered-status.js';
import { text } from './text/text.js';

export {
  addWinsMap,
  addWinsSet,
  boundedCounter,
  counter,
  custom,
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

/** Returns `undefined` for invalid options. @param inner the policy of the entries of a map */
type Make = (description: JsonObject, inner: AnyPolicy | undefined) => AnyPolicy | undefined;

/** Has exactly the policies that have a definition in `../policies`. */
export const makeByName: Readonly<Record<PolicyName, Make>> = {
  'add-wins-map': (_description, inner) => (inner && !inner.resetsOnDelete ? addWinsMap(inner) : undefined),
  'add-wins-set': () => addWinsSet(),
  'bounded-counter': makeBoundedCounter,
  counter,
  flag: ({ concurrent }) =>
    concurrent === 'enable-wins' || concurrent === 'disable-wins' ? flag({ concurrent }) : undefined,
  'grow-only-counter': growOnlyCounter,
  'last-writer-wins': () => lastWriterWins(),
  'max-register': maxRegister,
  'min-register': minRegister,
  'multi-value': () => multiValue(),
  'ordered-status': (description) => {
    const statuses = statusesOf(description);
    return statuses && orderedStatus(statuses);
  },
  'remove-wins-set': () => removeWinsSet(),
  text,
};

function makeBoundedCounter({ min, max, leaseMillis }: JsonObject): AnyPolicy | undefined {
  if (!Number.isSafeInteger(min) || (max !== null && !Number.isSafeInteger(max))) return undefined;
  if (leaseMillis !== undefined && !Number.isSafeInteger(leaseMillis)) return undefined;
  const bounds = { min: min as number, ...(max !== null && { max: max as number }) };
  if (bounds.max !== undefined && bounds.max <= bounds.min) return undefined;
  return boundedCounter(bounds, leaseMillis === undefined ? {} : { leaseMillis: leaseMillis as number });
}

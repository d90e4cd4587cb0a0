import { outputOf } from '../crdt/check-value.js';
import type { AnyPolicy } from '../crdt/policy.js';
import { formatsOf } from './scalar-type.js';

/** `only`: the value schema declares that each value is an instant. `some`: other values may be valid too, such as `'never'`. */
export type Times = 'only' | 'some';

/** In the past and in the future, with each usual precision. */
const localTimes = ['2001', '2999'].flatMap((year) =>
  ['', ':00', ':00.000', ':00.000000', ':00.000000000'].map((seconds) => `${year}-01-01T00:00${seconds}`),
);

/** Each query with a filter needs one. */
const known = new WeakMap<AnyPolicy, Times | undefined>();

/** Whether the values or elements of a field are times; `undefined` if they are not. */
export function timesOf(policy: AnyPolicy): Times | undefined {
  if (!known.has(policy)) known.set(policy, findTimes(policy));
  return known.get(policy);
}

function findTimes({ valueSchema }: AnyPolicy): Times | undefined {
  const accepts = (text: string): boolean => outputOf(valueSchema, text) === text;
  const formats = formatsOf(valueSchema?.description);
  // Some libraries also give this format to times without a zone.
  if (formats.includes('date-time'))
    return formats.length === 1 && !localTimes.some(accepts) ? 'only' : 'some';
  // A pipe hides the format, and zod 3 has no JSON Schema. Such a value schema accepts a time, but not its 13th month.
  const checksTimes = localTimes.some(
    (time) => accepts(`${time}Z`) && !accepts(`${time.replace('-01', '-13')}Z`),
  );
  return checksTimes ? 'some' : undefined;
}

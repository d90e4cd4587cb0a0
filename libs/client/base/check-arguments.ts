import { invalidRequest } from './errors.js';
import { isPlainObject, propertiesOf } from './operations-of.js';

/** `*` is a condition too, but it holds for each version. */
function isRead(read: unknown): boolean {
  const { version } = Object(read) as { readonly version?: unknown };
  return typeof version === 'string' && !['', '*'].includes(version.trim());
}

const conditionArguments = [
  ['ifUnchanged', 'a read with its version', isRead],
  ['basedOn', 'a read with its version', isRead],
  ['ifExists', 'true or false', (given: unknown) => typeof given === 'boolean'],
] as const;

/**
 * A condition that is named needs its argument, so `undefined` is an error too. It often comes from the body
 * of a request.
 *
 * @throws AtollError `invalid_request`
 */
export function checkConditions(options: object): void {
  for (const [name, expected, isValid] of conditionArguments)
    if (name in options && !isValid(Reflect.get(options, name)))
      throw invalidRequest(`${name}: expected ${expected}; to write without this condition, leave it out`);
}

/**
 * A copy of the options of a call, with their getters. A misspelled safeguard must not count as not asked
 * for.
 *
 * @param known default: the caller checks the names later
 * @throws AtollError `invalid_request` for another name, or for anything but an object, such as a promise
 */
export function checkedOptions<T extends object>(given: T, known?: readonly string[]): T {
  if (!isPlainObject(given))
    throw invalidRequest(
      `expected an object with options, got ${Object.prototype.toString.call(given).slice(8, -1)}`,
    );
  const options = propertiesOf<T>(given);
  const unknown = known && Object.keys(options).find((name) => !known.includes(name));
  if (unknown === undefined) return options;
  const advice = unknown === 'ifMatch' ? 'use ifUnchanged: { version }' : 'correct it, or leave it out';
  throw invalidRequest(`there is no option "${unknown}" here; ${advice}`);
}

/**
 * Checks an id or a position. The region cannot do that, because any value becomes a valid string in a URL.
 *
 * @throws AtollError `invalid_request`
 */
export function checkText(name: string, given: unknown): void {
  if ((typeof given === 'string' && given !== '') || Number.isInteger(given)) return;
  throw invalidRequest(`${name}: expected a non-empty string, got ${JSON.stringify(given)}`);
}

/** Browsers load this file too. */
import { invalidRequest } from './errors.js';

/**
 * JSON leaves out a property that is `undefined`. So `filter: { owner: user?.id }` would reach the region as
 * no filter. The region checks all other values.
 *
 * @throws AtollError `invalid_request`
 */
export function rejectUndefined(query: Partial<Record<'where' | 'in' | 'range' | 'filter', unknown>>): void {
  const check = (path: string, conditions: unknown): void => {
    for (const [name, argument] of Object.entries(conditions ?? {})) {
      if (argument === undefined)
        throw invalidRequest(`${path}.${name} is undefined; give it a value, or leave it out`);
      if (path === 'filter' && typeof argument === 'object') check(`${path}.${name}`, argument);
    }
  };
  for (const option of ['where', 'in', 'range', 'filter'] as const) check(option, query[option]);
}

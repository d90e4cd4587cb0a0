import type { Json, JsonObject } from '@atoll/core/encoding/json.js';
import { stableText } from './stable-json.js';

/** The effect of a change at a place. It is defined again here, independently of the code under test. */
export interface Effect {
  /** The field, then keys of maps, then an element as JSON or the part of a counter. */
  readonly place: readonly string[];
  /**
   * - `set` replaces the values that its region had seen. Reads show the latest of concurrent values.
   * - `set-sibling` replaces the values that its client had observed. Reads show all others.
   * - `add` adds an element, or enables a flag.
   * - `contribute` merges with all other changes, like an increment.
   * - `remove` removes what it had seen at the place and below it.
   * - `remove-wins` also removes concurrent adds.
   */
  readonly kind: 'set' | 'set-sibling' | 'add' | 'contribute' | 'remove' | 'remove-wins';
  /** The value of a register, as JSON. */
  readonly value?: string;
}

/**
 * @param policy the description of the merge policy at `place`
 * @returns two effects for the reset of a counter, and `undefined` if the change only deletes characters of a
 *   text
 */
export function effectOf(
  policy: Json,
  place: readonly string[],
  change: Json,
): Effect | readonly Effect[] | undefined {
  const { name, of = null, concurrent } = policy as JsonObject;
  const { value = null, add, remove = null, at, then, to, update } = (change ?? {}) as JsonObject;
  switch (name) {
    case 'last-writer-wins':
      return { place, kind: 'set', value: stableText(value) };
    case 'multi-value':
      return { place, kind: 'set-sibling', value: stableText(value) };
    case 'add-wins-set':
    case 'remove-wins-set':
      if (add !== undefined) return { place: [...place, stableText(add)], kind: 'add' };
      return {
        place: [...place, stableText(remove)],
        kind: name === 'add-wins-set' ? 'remove' : 'remove-wins',
      };
    case 'flag':
      if (change === 'enable') return { place, kind: 'add' };
      return { place, kind: concurrent === 'enable-wins' ? 'remove' : 'remove-wins' };
    case 'counter':
      if (to === undefined) return { place: [...place, 'increments'], kind: 'contribute' };
      return [
        { place: [...place, 'increments'], kind: 'remove' },
        { place: [...place, 'base'], kind: 'set', value: stableText(to) },
      ];
    // A stated value merges with the others by their maximum, and no write replaces it.
    case 'grow-only-counter':
    case 'bounded-counter':
      return { place, kind: 'contribute' };
    case 'add-wins-map':
      if (then !== undefined) return effectOf(of, [...place, String(at)], then);
      return { place: [...place, String(remove)], kind: 'remove' };
    case 'text':
      return onlyDeletesText(String(update)) ? undefined : { place, kind: 'contribute' };
    default:
      return { place, kind: 'contribute' };
  }
}

/**
 * A yjs update begins with the number of clients whose items it has. Its deletions follow, beginning with
 * their number.
 */
function onlyDeletesText(update: string): boolean {
  const [clients, deletions = 0] = Buffer.from(update, 'base64');
  return clients === 0 && deletions > 0;
}

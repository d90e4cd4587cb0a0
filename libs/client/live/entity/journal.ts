/**
 * IndexedDB is asynchronous, so `update(); location.reload()` would lose the change. The journal has a
 * synchronous copy of each change until its record has it, and the next tab takes over what is left.
 *
 * A tab can end after the commit, and before it removes the copy. So each tab numbers its changes, and a
 * record stores the last number of each tab, in the same transaction as the change: see `add`.
 */
import type { EntityRef } from '@atoll/api/types.js';
import { randomHex, type Environment } from '../environment.js';
import type { Addition } from './record.js';

export interface Copy {
  readonly entity: EntityRef;
  readonly addition: Addition;
}

export interface Journal {
  /**
   * Numbers the addition. `isCopied` is false if the browser has no room.
   *
   * @param mayCopy false after a failed copy: the record must not get a later number first
   */
  write(
    entity: EntityRef,
    addition: Omit<Addition, 'source'>,
    mayCopy: boolean,
  ): Addition & { readonly isCopied: boolean };
  /** True if this key of the notes has a copy. */
  isCopy(key: string): boolean;
  has(addition: Addition): boolean;
  remove(addition: Addition): void;
  /** The copies of other tabs, the oldest first. */
  readOthers(): readonly Copy[];
}

const prefix = 'change ';

export function createJournal(environment: Environment): Journal {
  const { notes } = environment;
  const keyOf = ({ source }: Addition): string =>
    `${prefix}${source?.tab} ${String(source?.seq).padStart(12, '0')}`;
  let tab: string | undefined;
  let seq = 0;
  return {
    write(entity, unnumbered, mayCopy) {
      tab ??= `${environment.wallMillis()}-${randomHex(environment, 8)}`;
      const addition = { ...unnumbered, source: { tab, seq: (seq += 1) } };
      const origin = addition.origin && { resets: addition.origin.resets };
      const copy: Copy = { entity, addition: { ...addition, origin } };
      return {
        ...addition,
        isCopied: mayCopy && environment.store.isDurable() && notes.set(keyOf(addition), copy),
      };
    },
    isCopy: (key) => key.startsWith(prefix),
    has: (addition) => notes.get(keyOf(addition)) !== undefined,
    remove: (addition) => void notes.set(keyOf(addition), undefined),
    readOthers: () =>
      notes
        .keys()
        .filter((key) => key.startsWith(prefix) && !key.startsWith(`${prefix}${tab} `))
        .sort()
        .flatMap((key) => (notes.get(key) as Copy | undefined) ?? []),
  };
}

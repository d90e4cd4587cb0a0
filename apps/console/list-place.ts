import { useLayoutEffect, useMemo } from 'preact/hooks';
import { pageSizeMax } from '@atoll/api/limits.js';
import { parseJson } from '@atoll/core/encoding/parse-json.js';
import { historyEntry } from './navigation.js';

/** How far the user has loaded and scrolled a list. */
interface ListPlace {
  readonly rows: number;
  /** The offsets of each of `scrollers`. */
  readonly offsets: readonly (readonly [left: number, top: number])[];
}

const scrollers = (): readonly Element[] => [
  document.documentElement,
  ...document.querySelectorAll('.scrolls'),
];

/**
 * Returns to the same place in a list after Back, Forward or a reload. The browser cannot do this, because
 * the rows arrive later, and only the first page of them.
 *
 * @param rows the number of loaded rows; `undefined` until the first page has arrived
 * @param readMore loads the next page, with this many rows; `undefined` if there is none
 */
export function useListPlace(
  rows: number | undefined,
  readMore: ((count: number) => void) | undefined,
): void {
  const entry = historyEntry.value;
  const restoring = useMemo(() => ({ place: readPlace(entry) }), [entry]);
  useLayoutEffect(() => {
    if (rows === undefined) return undefined;
    const { place } = restoring;
    if (place !== undefined && rows < place.rows && readMore !== undefined)
      return void readMore(Math.min(place.rows - rows, pageSizeMax));
    restoring.place = undefined;
    for (const [index, [left, top]] of place?.offsets.entries() ?? [])
      scrollers()[index]?.scrollTo(left, top);
    const save = (): void => {
      // The next screen scrolls before this list is removed.
      if (historyEntry.peek() !== entry) return;
      savePlace(entry, {
        rows,
        offsets: scrollers().map(({ scrollLeft, scrollTop }) => [scrollLeft, scrollTop]),
      });
    };
    save();
    const left = new AbortController();
    // A click on a link can come before the event of the last scrolling.
    for (const type of ['scroll', 'click'])
      addEventListener(type, save, { capture: true, signal: left.signal });
    return () => left.abort();
  }, [restoring, rows, readMore === undefined]);
}

function readPlace(entry: string): ListPlace | undefined {
  try {
    const text = sessionStorage.getItem(entry);
    return text === null ? undefined : (parseJson(text) as ListPlace);
  } catch {
    return undefined; // The browser blocks its storage.
  }
}

/** Browsers limit how often `history.state` may change, so the place is in the storage of the tab. */
function savePlace(entry: string, place: ListPlace): void {
  try {
    sessionStorage.setItem(entry, JSON.stringify(place));
  } catch {
    // The browser blocks its storage. The list then opens at its top.
  }
}

/**
 * A test gives a verdict or searches. A verdict depends only on the commit. A search also tries what can
 * change without a commit: seeds, releases of other packages, and timing.
 *
 * `npm run test:search` sets `ATOLL_SEARCH` to its start, in seconds since 1970. That number chooses both the
 * seeds and the releases (`packages/fixed-releases.ts`), so it repeats the search. The command runs the test
 * files that import this module or fast-check.
 */
const search = process.env.ATOLL_SEARCH;
if (search !== undefined && !/^\d+$/.test(search))
  throw new Error(`ATOLL_SEARCH must be the number that a search has printed, got "${search}"`);

/** `undefined` in a verdict. */
export const searchSeconds = search === undefined ? undefined : Number(search);

export const isSearch = searchSeconds !== undefined;

/** The seed of everything that a test draws. */
export const seed = searchSeconds ?? 1;

/** Runs assertions that a busy machine can fail without a fault, such as a limit on retries. */
export function inSearch(assertions: () => void): void {
  if (isSearch) assertions();
}

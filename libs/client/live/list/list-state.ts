/**
 * The states of a live list.
 *
 *                rows             the stream stops, or the query changes
 *     loading ────────► current ──────────────────────────────────────► outdated
 *                        ▲   ▲                                             │
 *                   rows │   └─────────────────────────────────────────────┘
 *                        │                       rows
 *                      denied ◄── the service rejects the query, in any state
 *
 * An `outdated` list still shows its rows. A list is also `outdated` with a stored result, and while the
 * service fails to check or read rows. `clear()` and `close()` lead back to `loading`.
 */
import type { ListQuery, ListRow, ListUpdate } from '../wire.js';

/** The last result of a list, as the store has it. */
export interface StoredList {
  readonly query: ListQuery;
  readonly result: ListUpdate;
  /** The result has the changes that were saved before this time of the service. */
  readonly completeMillis: number;
  /** The time of the last write. The oldest lists are deleted. */
  readonly usedMillis: number;
  /** The length of `result` as JSON. */
  readonly size: number;
}

/** `result` is the last update, but with all rows and ids. */
export type ListState =
  | { readonly name: 'loading'; readonly result?: undefined }
  | { readonly name: 'current' | 'outdated'; readonly result: ListUpdate }
  | { readonly name: 'denied'; readonly reason: string; readonly result?: undefined };

export type ListFact =
  | { readonly kind: 'rows-received'; readonly update: ListUpdate }
  | { readonly kind: 'restored'; readonly result: ListUpdate }
  | { readonly kind: 'rows-revoked'; readonly isRevoked: (row: ListRow) => boolean }
  | { readonly kind: 'denied'; readonly reason: string }
  | { readonly kind: 'unwatched' | 'query-changed' | 'memory-dropped' };

export const initialListState: ListState = { name: 'loading' };

export function nextListState(state: ListState, fact: ListFact): ListState {
  switch (fact.kind) {
    case 'rows-received':
      return {
        name: fact.update.isIncomplete ? 'outdated' : 'current',
        result: withAllRows(fact.update, state),
      };
    case 'restored':
      return { name: 'outdated', result: fact.result };
    case 'rows-revoked':
      return state.result ? { ...state, result: withoutRows(state.result, fact.isRevoked) } : state;
    case 'denied':
      return { name: 'denied', reason: fact.reason };
    case 'unwatched':
    case 'query-changed':
      return state.name === 'current' ? { ...state, name: 'outdated' } : state;
    case 'memory-dropped':
      return initialListState;
  }
}

/** The ids stay, because the service assumes that the browser has their rows. */
export function withoutRows(result: ListUpdate, isRevoked: (row: ListRow) => boolean): ListUpdate {
  const rows = result.rows.filter((row) => !isRevoked(row));
  return rows.length === result.rows.length ? result : { ...result, rows, known: '' };
}

function withAllRows(update: ListUpdate, { result }: ListState): ListUpdate {
  const byId = new Map([...(result?.rows ?? []), ...update.rows].map((row) => [row.id, row]));
  const ids = update.ids ?? result?.ids ?? [...byId.keys()];
  const rows = ids.flatMap((id) => byId.get(id) ?? []);
  // Without `known`, the next stream sends the missing rows.
  return { ...update, ids, rows, known: rows.length === ids.length ? update.known : '' };
}

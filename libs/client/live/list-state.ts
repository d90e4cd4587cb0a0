/**
 * The states of a live list.
 *
 *                rows             the stream stops, or the limit rises
 *     loading ────────► current ──────────────────────────────────────► outdated
 *                        ▲   ▲                                             │
 *                   rows │   └─────────────────────────────────────────────┘
 *                        │                       rows
 *                      denied ◄── the service rejects the query, in any state
 *
 * An `outdated` list still shows its rows. `clear()` and `close()` lead back to `loading`.
 */
import type { ListResult } from './wire.js';

export type ListState =
  | { readonly name: 'loading'; readonly result?: undefined }
  | { readonly name: 'current' | 'outdated'; readonly result: ListResult }
  | { readonly name: 'denied'; readonly reason: string; readonly result?: undefined };

export type ListFact =
  | { readonly kind: 'rows-received'; readonly result: ListResult }
  | { readonly kind: 'denied'; readonly reason: string }
  | { readonly kind: 'unwatched' | 'limit-raised' | 'memory-dropped' };

export const initialListState: ListState = { name: 'loading' };

export function nextListState(state: ListState, fact: ListFact): ListState {
  switch (fact.kind) {
    case 'rows-received':
      return { name: 'current', result: fact.result };
    case 'denied':
      return { name: 'denied', reason: fact.reason };
    case 'unwatched':
    case 'limit-raised':
      return state.name === 'current' ? { ...state, name: 'outdated' } : state;
    case 'memory-dropped':
      return initialListState;
  }
}

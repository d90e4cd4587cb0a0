/**
 * The states of a tab.
 *
 *                the stored               a subscription,
 *                records are read         a change or saved()
 *     starting ─────────────────► running ◄───────────────── cleared
 *         │                          │                          ▲
 *         └──────────────────────────┴──────────────────────────┘
 *                        clear() in any tab of the user
 *
 *     any state ── close() ──► closed
 *
 * A tab that is `cleared` or `closed` has no stream, and sends no requests.
 */

export interface TabState {
  readonly name: 'starting' | 'running' | 'cleared' | 'closed';
  /** How often the tab has dropped everything in its memory. */
  readonly generation: number;
}

export type TabFact =
  | 'records-read'
  | 'used'
  /** Follows `clear()` at once. Follows `close()` when the last changes are in the store. */
  | 'memory-dropped'
  | 'closed';

export const initialTabState: TabState = { name: 'starting', generation: 0 };

export function nextTabState(state: TabState, fact: TabFact): TabState {
  switch (fact) {
    case 'records-read':
      return state.name === 'starting' ? { ...state, name: 'running' } : state;
    case 'used':
      return state.name === 'cleared' ? { ...state, name: 'running' } : state;
    case 'memory-dropped':
      return { name: state.name === 'closed' ? 'closed' : 'cleared', generation: state.generation + 1 };
    case 'closed':
      return { ...state, name: 'closed' };
  }
}

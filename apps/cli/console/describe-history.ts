/** A history in words, for `atoll history` and for the console. It must run in a browser. */
import type { HistoryEntry, Json } from '@atoll/api/types.js';
import { regionOf } from '@atoll/core/clocks/dot.js';
import { readCounterChange, type CounterAction } from '@atoll/core/crdt/escrow/counter-change.js';
import { isObject } from '@atoll/core/encoding/json.js';

/** How a terminal or a browser shows the data of users. */
export interface Notation {
  readonly key: (key: string) => string;
  readonly value: (value: Json) => string;
  /** If set, a change is shown as it is stored, and not in words. */
  readonly change?: ((change: Json) => string) | undefined;
}

/** What an event did, such as `lines › tea +3, coupon MAY`. */
export function describeEntry({ kind, state, changes }: HistoryEntry, notation: Notation): string {
  if (state === 'erased') return 'a change that was erased';
  if (kind !== 'update') return kind === 'erase' ? 'erased' : 'deleted';
  return (
    changes.map(({ field, change }) => describeChange(field, change, notation)).join(', ') || 'no change'
  );
}

/** Whether a region has finished with an event in this state. */
export const isSettled: Readonly<Record<HistoryEntry['state'], boolean>> = {
  applied: true,
  duplicate: true,
  erased: true,
  discarded: true,
  pending: false,
  quarantined: false,
};

/** Why an event, or a part of it, has no effect; empty if it takes effect. */
export function describeOutcome({ state, reason, lost }: HistoryEntry): string {
  if (state === 'duplicate') return 'duplicate: another attempt of this write takes effect';
  if (state === 'discarded') return 'discarded by a new leader';
  if (!isSettled[state]) return reason === null ? state : `${state} (${reason})`;
  return lost ? 'lost to a delete or removal' : '';
}

/**
 * A change of a field. It goes by the form of the change, because a history also has fields that are no
 * longer declared.
 *
 * @param place the name of the field; empty if the place is shown elsewhere
 */
export function describeChange(place: string, change: Json, notation: Notation): string {
  const inside = (text: string): string => (place === '' ? text : `${place} › ${text}`);
  if (!notation.change && isObject(change)) {
    const { at, then, remove, add } = change;
    if (typeof at === 'string' && then !== undefined)
      return describeChange(inside(notation.key(at)), then, notation);
    if (remove !== undefined) return inside(`${notation.value(remove)} removed`);
    if (add !== undefined) return inside(`${notation.value(add)} added`);
  }
  const effect = notation.change?.(change) ?? describeEffect(change, notation);
  return place === '' ? effect : `${place} ${effect}`;
}

function describeEffect(change: Json, notation: Notation): string {
  if (change === 'enable' || change === 'disable') return `${change}d`;
  if (!isObject(change)) return notation.value(change);
  const { kind, by, to, value, update } = change;
  if (kind !== undefined) {
    const action = readCounterChange(change)?.action;
    return action ? describeAction(action) : notation.value(change);
  }
  // A whole value of a grow-only counter merges by the maximum, so its `by` does not add up.
  if (typeof to === 'number') return `${by === undefined ? 'set' : 'raised'} to ${to}`;
  if (typeof by === 'number') return by < 0 ? `−${-by}` : `+${by}`;
  if (update !== undefined) return 'edited';
  return notation.value(value === undefined ? (to ?? change) : value);
}

function describeAction(action: CounterAction): string {
  switch (action.kind) {
    case 'increment':
      return `+${action.by}${action.isRefund ? ' returned' : ''}`;
    case 'spend':
      return `−${action.by}`;
    case 'create':
      return `created with ${action.by}`;
    case 'reserve':
      return `${action.by} reserved`;
    case 'confirm':
      return 'reservation confirmed';
    case 'cancel':
      return `reservation ${action.isExpired ? 'expired' : 'cancelled'}`;
    case 'claim':
      return 'first escrow claimed';
    case 'transfer':
      return `escrow of ${action.by}${action.side === 'spend' ? '' : ' for increments'} given to ${regionOf(action.to)}`;
    case 'revoke':
      return `escrow of ${regionOf(action.holder)} revoked`;
  }
}

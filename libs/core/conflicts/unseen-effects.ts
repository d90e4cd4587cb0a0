/**
 * A browser queues "remove tea" while it is offline, and another user adds tea again. The two are concurrent,
 * so the add should win. But the event of the removal is created a week later. It has seen all that its
 * region has by then, and would remove that add too.
 *
 * The event cannot get an older context: regions rely on no event arriving that is concurrent with those that
 * all have applied. So the client sends the version that it had, and the region rejects the change if it
 * would undo such a winner (PROTOCOL §11).
 */
import type { Dot } from '../clocks/dot.js';
import type { VersionVector } from '../clocks/version-vector.js';
import { includesAttemptOf } from '../crdt/attempts.js';
import { findPolicy, nameInKey, policyOf } from '../crdt/field-key.js';
import { onlyRemoves } from '../crdt/policy.js';
import { declaredName, fieldOfOperation } from '../entity/declared-fields.js';
import type { EntityState } from '../entity/entity-state.js';
import { addsSomething, type EntityType } from '../entity/entity-type.js';
import { findLastingDelete } from '../entity/lasting-delete.js';
import type { Event } from '../events/event.js';

/**
 * The effect of an event at one place. `path` has the field, the keys of maps, and the element of a set as
 * JSON. `[]` is the entity.
 */
export type Effect = { readonly kind: 'write' | 'removal'; readonly path: readonly string[] };

type Changes = Pick<Event, 'kind' | 'changes'>;

const entityWrite: Effect = { kind: 'write', path: [] };
const entityRemoval: Effect = { kind: 'removal', path: [] };

/**
 * Lists the places that an event writes or removes. Deleted characters and bookkeeping have no effect in this
 * sense: they win over nothing.
 */
export function effectsOf(type: EntityType, { kind, changes }: Changes): readonly Effect[] {
  if (kind === 'delete') return [entityRemoval];
  if (changes.length === 0) return [entityWrite];
  return changes.flatMap(({ fieldKey, change: json }): Effect | [] => {
    const policy = findPolicy(fieldKey);
    const change: unknown = policy?.readChange(json);
    if (policy === undefined || change === undefined || policy.isBookkeeping?.(change)) return [];
    const { path, removes } = policy.scopeOf(change);
    const name = declaredName(type, fieldKey);
    if (!onlyRemoves(policy, change))
      return name === undefined ? entityWrite : { kind: 'write', path: [name, ...path] };
    return removes === 'nothing' || name === undefined ? [] : { kind: 'removal', path: [name, ...path] };
  });
}

/**
 * The effects outside of `seen` that a new event would undo, although the rules for deletes and removals let
 * them win.
 */
export function findUnseenEffects(
  type: EntityType,
  state: EntityState,
  event: Changes,
  seen: VersionVector,
): readonly Effect[] {
  const isUnseen = (dot: Dot): boolean => !includesAttemptOf(seen, dot, state.attempts);
  if (event.kind === 'delete') {
    const hasUnseenUpdate = state.exists && state.heads.some(({ dot }) => isUnseen(dot));
    return type.onDelete === 'update-wins' && hasUnseenUpdate ? [entityWrite] : [];
  }
  const doesDeleteWin =
    type.onDelete === 'delete-wins' || findLastingDelete(type, state) === 'erased' || returnsUnits(event);
  const hasUnseenDelete = doesDeleteWin && state.deletes.some(isUnseen);
  const overridesDelete = hasUnseenDelete && (state.exists || addsSomething(event));
  const unseen = { write: new Map<string, Effect>(), removal: new Map<string, Effect>() };
  for (const { fieldKey, change: json } of event.changes) {
    // Only the declared policy knows which lines of a map reads omit.
    const policy = fieldOfOperation(type, fieldKey)?.policy ?? policyOf(fieldKey);
    if (!policy.winnersOver || !state.fields.has(fieldKey)) continue;
    const change: unknown = policy.readChange(json);
    const winners = policy.winnersOver(state.fields.get(fieldKey), change);
    if (winners === undefined) continue;
    const { path: inField, removes } = policy.scopeOf(change);
    const path = [nameInKey(fieldKey), ...inField];
    const kind = removes === 'nothing' ? 'removal' : 'write';
    if (winners.some(isUnseen)) unseen[kind].set(JSON.stringify(path), { kind, path });
    // "Remove tea, add tea" undoes no add of tea.
    unseen[kind === 'write' ? 'removal' : 'write'].delete(JSON.stringify(path));
  }
  return [...(overridesDelete ? [entityRemoval] : []), ...unseen.removal.values(), ...unseen.write.values()];
}

/**
 * Whether an event refunds, settles or moves units of a bounded counter. A delete resets a bounded counter
 * under both rules. Units that were taken before it do not belong to the entity after it.
 */
function returnsUnits({ changes }: Changes): boolean {
  return changes.some(({ fieldKey, change: json }) => {
    const policy = policyOf(fieldKey);
    return policy.alwaysLosesToDeletes === true && onlyRemoves(policy, policy.readChange(json));
  });
}

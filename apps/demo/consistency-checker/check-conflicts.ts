/**
 * Checks the promise of PROTOCOL §4. Each write of a value, an element or an increment is in one of these
 * cases:
 *
 * - Reads show it.
 * - A region replaced, removed or deleted it while that region showed it.
 * - A conflict, open or past, names it.
 * - It lost against a delete or removal. A conflict names that removal, and a later write that had seen this
 *   write.
 *
 * What a region showed follows from the contexts of the events. The checker uses neither states nor policies
 * of the service. It is slow for places with thousands of overwrites.
 */

import type { Conflict } from '@atoll/api/types.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import { effectOf, type Effect } from './field-rules.js';
import {
  areConcurrent,
  compareEventTimes,
  groupByCommand,
  hasSeen,
  includesEvent,
  type HistoryCommand,
  type HistoryEvent,
  type Seen,
} from './history-event.js';

/** An open or past conflict, as a region lists it. */
export interface ListedConflict extends Pick<Conflict, 'field' | 'path'> {
  readonly sides: readonly { readonly dot: string }[];
}

/** A command, with its effects at one place in their order. */
interface Step extends HistoryCommand {
  readonly effects: readonly Effect[];
}

/**
 * @param events the whole history of one entity
 * @param conflicts the open and past conflicts of that entity
 * @returns a sentence for each write that was lost silently, and for each conflict that the history does not
 *   justify
 */
export function checkConflicts(
  type: EntityType,
  events: readonly HistoryEvent[],
  conflicts: readonly ListedConflict[],
): readonly string[] {
  const commands = groupByCommand(events).map((command) => ({
    ...command,
    effects: effectsOf(type, command),
  }));
  const byDot = new Map(commands.flatMap((one) => one.attempts.map(({ dot }) => [dot, one] as const)));
  const sidesOf = ({ sides }: ListedConflict): readonly Step[] =>
    sides.flatMap(({ dot }) => byDot.get(dot) ?? []);
  const problems: string[] = [];

  for (const conflict of conflicts) {
    const sides = stepsAt(sidesOf(conflict), placeOf(conflict));
    const name = `the conflict at ${[conflict.field, ...conflict.path].join('/')}`;
    if (sides.length < conflict.sides.length)
      problems.push(`${name} refers to an event that did not change it`);
    else if (!canConflict(sides)) problems.push(`${name} has no concurrent sides`);
  }

  const places = commands.flatMap(({ effects }) => effects.filter(isWrite).map(({ place }) => place));
  for (const place of new Map(places.map((one) => [JSON.stringify(one), one])).values()) {
    const named = conflicts
      .filter((one) => (one.field === '*' ? type.onDelete === 'delete-wins' : overlap(placeOf(one), place)))
      .map(sidesOf);
    for (const write of hiddenWrites(type, stepsAt(commands, place)))
      if (!named.some((sides) => accountsFor(sides, write, place)))
        problems.push(
          `the write of ${place.join('/')} by ${write.canonical.dot} was lost without a conflict`,
        );
  }
  return problems;
}

function effectsOf({ fields }: EntityType, { canonical }: HistoryCommand): readonly Effect[] {
  if (canonical.kind === 'delete') return [{ place: [], kind: 'remove' }];
  return canonical.changes.flatMap(
    ({ field, change }) => effectOf(fields.get(field)?.policy.description ?? {}, [field], change) ?? [],
  );
}

const placeOf = ({ field, path }: ListedConflict): readonly string[] =>
  field === '*' ? [] : [field, ...path];

/** Whether one place is the other place, or contains it. */
const overlap = (a: readonly string[], b: readonly string[]): boolean =>
  a.slice(0, b.length).every((key, depth) => key === b[depth]);

const isWrite = ({ kind }: Effect): boolean => kind !== 'remove' && kind !== 'remove-wins';

const does = ({ effects }: Step, ...kinds: readonly Effect['kind'][]): boolean =>
  effects.some(({ kind }) => kinds.includes(kind));

const endsWithWrite = ({ effects }: Step): boolean => effects.slice(-1).some(isWrite);

const canReplace = (step: Step): boolean => does(step, 'set', 'set-sibling', 'remove', 'remove-wins');

const saw = (later: HistoryCommand, earlier: HistoryCommand): boolean =>
  later.attempts.some(({ context }) => hasSeen(context, earlier));

function stepsAt(commands: readonly Step[], place: readonly string[]): readonly Step[] {
  if (place.length === 0) return commands;
  return commands.flatMap((command) => {
    const effects = command.effects.filter((effect) => overlap(effect.place, place));
    return effects.length === 0 ? [] : [{ ...command, effects }];
  });
}

/** Two writes can also conflict after each other, if a client had not read the earlier value. */
function canConflict(sides: readonly Step[]): boolean {
  const needsNoConcurrency = (side: Step, other: Step): boolean =>
    side.attempts.some(
      ({ observed }) =>
        observed !== undefined &&
        (does(side, 'set-sibling') || (does(side, 'set') && saw(side, other) && !hasSeen(observed, other))),
    );
  // A retried command can remove an element and add it again. It is then the last removal too, and is listed
  // once.
  if (sides.length === 1) return sides.some((side) => side.attempts.length > 1 && does(side, 'remove-wins'));
  return sides.some((a) => sides.some((b) => a !== b && (areConcurrent(a, b) || needsNoConcurrency(a, b))));
}

/** The last two cases of the promise. */
function accountsFor(sides: readonly Step[], write: Step, place: readonly string[]): boolean {
  if (sides.some(({ canonical }) => canonical === write.canonical)) return true;
  return (
    stepsAt(sides, place).some((side) => !side.effects.every(isWrite) && areConcurrent(side, write)) &&
    sides.some((side) => side.effects.some(isWrite) && saw(side, write))
  );
}

/** The writes of a place that are in neither of the first two cases of the promise. */
function hiddenWrites(type: EntityType, steps: readonly Step[]): readonly Step[] {
  // An add replaces earlier adds of its element. That shows only if another attempt of it is removed.
  const replacing = steps.filter(
    (step) => canReplace(step) || (step.attempts.length > 1 && does(step, 'add')),
  );
  const contexts = replacing.flatMap(({ attempts }) => attempts.map(({ context }) => context));
  const views = [steps, ...contexts.map((context) => within(steps, context))];
  const shown = new Set(views.flatMap((view) => shownWrites(type, view)).map(({ canonical }) => canonical));
  return steps.filter((step) => endsWithWrite(step) && !shown.has(step.canonical));
}

/** The steps and attempts that a region with this version vector had. */
function within(steps: readonly Step[], seen: Seen): readonly Step[] {
  return steps
    .map((step) => ({
      ...step,
      attempts: step.attempts.filter((attempt) => includesEvent(seen, attempt)),
    }))
    .filter(({ attempts }) => attempts.length > 0);
}

/** One attempt of a step. */
interface Attempt {
  readonly step: Step;
  readonly event: HistoryEvent;
}

/** The writes whose value a read shows after these steps. Each attempt is judged alone (PROTOCOL §5). */
function shownWrites({ onDelete }: EntityType, steps: readonly Step[]): readonly Step[] {
  const sawAll = ({ step, event }: Attempt, others: readonly Attempt[]): boolean =>
    others.every(
      (other) =>
        other.step === step ||
        others.some((attempt) => attempt.step === other.step && includesEvent(event.context, attempt.event)),
    );
  const all = steps.flatMap((step) => step.attempts.map((event) => ({ step, event })));
  const winningDeletes = all.filter(({ event }) => event.kind === 'delete' && onDelete === 'delete-wins');
  const counted = all.filter((one) => !winningDeletes.includes(one) && sawAll(one, winningDeletes));
  const winningRemovals = counted.filter(({ step }) => does(step, 'remove-wins'));
  const left = withoutReplaced(counted).filter((write) => sawAll(write, winningRemovals));
  if (left.some(({ step }) => does(step, 'contribute'))) return left.map(({ step }) => step);
  const visible = left.some(({ step }) => does(step, 'set'))
    ? left.toSorted((a, b) => compareEventTimes(a.event, b.event)).slice(-1)
    : left;
  const values = new Set(visible.map(({ step }) => step.effects.at(-1)?.value));
  return steps.filter((step) => endsWithWrite(step) && values.has(step.effects.at(-1)?.value));
}

/**
 * Whatever replaces one attempt replaces the write, unless the remaining writes have only replaced each
 * other's attempts.
 */
function withoutReplaced(attempts: readonly Attempt[]): readonly Attempt[] {
  const writes = attempts.filter(({ step }) => endsWithWrite(step));
  const replacing = attempts.filter(({ step }) => canReplace(step));
  const gone = writes.filter((write) => replacing.some((later) => replaces(later, write)));
  const goneAttemptsOf = ({ step }: Attempt): readonly Attempt[] =>
    gone.filter((attempt) => attempt.step === step);
  const left = writes.filter((write) => !gone.includes(write));
  const stale = left.filter((write) => goneAttemptsOf(write).length > 0 && !does(write.step, 'contribute'));
  const concurrent = retriedInOppositeOrders(stale, goneAttemptsOf);
  return left.filter((write) => goneAttemptsOf(write).length === 0 || concurrent.includes(write));
}

/**
 * Finds the writes that have only replaced each other's attempts: us executed A and then B, and eu executed B
 * and then A.
 */
function retriedInOppositeOrders(
  candidates: readonly Attempt[],
  goneAttemptsOf: (write: Attempt) => readonly Attempt[],
): readonly Attempt[] {
  const left = candidates.filter(
    (write) =>
      goneAttemptsOf(write).every((gone) => candidates.some((other) => sawOnly(other, gone, write))) &&
      candidates.some((other) => goneAttemptsOf(other).some((gone) => sawOnly(write, gone, other))),
  );
  return left.length === candidates.length ? left : retriedInOppositeOrders(left, goneAttemptsOf);
}

function sawOnly({ event: { context } }: Attempt, seen: Attempt, unseen: Attempt): boolean {
  return includesEvent(context, seen.event) && !includesEvent(context, unseen.event);
}

function replaces({ step, event: { context, observed = context } }: Attempt, write: Attempt): boolean {
  const usesObserved = step.effects.every(isWrite) && does(step, 'set-sibling');
  return includesEvent(usesObserved ? observed : context, write.event);
}

/**
 * What users can rely on with any retries (PROTOCOL §5). These properties know only which event had seen
 * which. They use neither the rules for attempts nor their definitions, so they would also notice a wrong
 * rule.
 */

import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { assertWithCoverage } from '@atoll/test/properties/assert-with-coverage.js';
import {
  historySteps,
  playHistory,
  type HistoryStep,
  type NewCommand,
} from '@atoll/test/properties/entity-histories.js';
import { entityTypeOf, eventOf } from '@atoll/test/properties/make-event.js';
import { policyCases } from '@atoll/test/properties/policy-definitions.js';
import { replayLog } from '@atoll/test/properties/replay-log.js';
import { propertyRuns } from '@atoll/test/scenario-size.js';
import { sameDot } from '../clocks/dot.js';
import { compareTimes } from '../clocks/hybrid-timestamp.js';
import { covers, includes } from '../clocks/version-vector.js';
import { openConflicts, sidesOf } from '../conflicts/conflicts.js';
import type { AnyPolicy, Operation } from '../crdt/policy.js';
import { canonicalText } from '../encoding/canonical-json.js';
import { isObject, type Json } from '../encoding/json.js';
import type { DeleteRule, Event } from '../events/event.js';
import { entityValue } from './declared-fields.js';
import type { EntityType } from './entity-type.js';
import { carriedByEvent, evolve } from './evolve.js';

const runs = propertyRuns(2_000);

/** A flag is a set of one element, and a minimum or a status is a maximum. */
const names = [
  ...['register', 'siblings', 'counter', 'highest', 'addWins', 'removeWins'],
  ...['mapOfCounter', 'mapOfRegister', 'mapOfSiblings', 'mapOfAddWins', 'mapOfRemoveWins'],
  ...['mapOfMapOfCounter', 'mapOfMapOfRemoveWins'],
];

/** Steps on the field `it`. */
function casesOf<Steps>(
  onDelete: DeleteRule,
  stepsOf: (operation: fc.Arbitrary<Operation & { field: string }>) => fc.Arbitrary<Steps>,
) {
  return fc.oneof(
    ...Object.entries(policyCases)
      .filter(([name]) => names.includes(name))
      .map(([, { policy, operation }]) =>
        stepsOf(operation.map((one) => ({ ...one, field: 'it' }))).map((steps) => ({
          type: entityTypeOf({ it: policy }, onDelete),
          steps,
        })),
      ),
  );
}

/** Bases are multiples of this, and sums of increments are less. So the value of a counter shows both. */
const baseUnit = 2 ** 44;

/** Gives each new command its own values and amounts, so that a result shows which commands it has. */
function withOwnValues(steps: readonly HistoryStep[]): readonly HistoryStep[] {
  let count = 0;
  const own = <One extends Operation>(operation: One): One => {
    if (operation.op === 'at') return { ...operation, then: own(operation.then as Operation) };
    if (operation.op === 'set') return { ...operation, value: `value ${(count += 1)}` };
    if (operation.op === 'reset') return { ...operation, to: (count += 1) * baseUnit };
    return operation.op === 'increment' ? { ...operation, by: 2 ** ((count += 1) % 40) } : operation;
  };
  const ownIn = <Step extends HistoryStep | NewCommand>(step: Step): Step => {
    if (step.kind === 'reorder') return { ...step, commands: step.commands.map(ownIn) };
    return 'operations' in step ? { ...step, operations: step.operations?.map(own) } : step;
  };
  return steps.map(ownIn);
}

interface Change {
  readonly event: Event;
  readonly index: number;
  /** The keys of maps, and then the element of a set. */
  readonly path: readonly string[];
  /** The reset of a counter is a `set` of its base. */
  readonly op: 'set' | 'raise' | 'increment' | 'add' | 'remove';
  readonly value?: Json | undefined;
}

function readChange(json: Json, code: string): Pick<Change, 'path' | 'op' | 'value'> {
  const { at, then, add, remove, by, to, value = to } = json as Record<string, Json | undefined>;
  if (then !== undefined) {
    const inner = readChange(then, code);
    return { ...inner, path: [at as string, ...inner.path] };
  }
  if (add !== undefined) return { op: 'add', path: [add as string] };
  if (remove !== undefined) return { op: 'remove', path: [remove as string] };
  if (by !== undefined) return { op: 'increment', path: [], value: by };
  return { op: code === 'max' ? 'raise' : 'set', path: [], value };
}

const isBelow = ({ path }: Change, outer: Change): boolean => outer.path.every((key, at) => key === path[at]);
/** The base of a counter and its increments are two places. */
const isSamePlace = (a: Change, b: Change): boolean =>
  isBelow(a, b) && isBelow(b, a) && (a.op === 'increment') === (b.op === 'increment');
const isSameCommand = (a: Event, b: Event): boolean => a.mutation.id === b.mutation.id;
const isAfter = (b: Change, a: Change, seen = b.event.context): boolean =>
  a.event === b.event ? b.index > a.index : includes(seen, a.event.dot);

/** Whether an event has recorded a conflict in which one of the attempts lost. */
const recordsAsLost = ({ met = [] }: Event, attempts: readonly Change[]): boolean =>
  met.some(({ lost }) => lost.some((dot) => attempts.some(({ event }) => sameDot(event.dot, dot))));

/** The facts of a history, and what the entity shows after it. */
function outcomeOf(type: EntityType, events: readonly Event[]) {
  const { code } = type.fields.get('it')!.policy as AnyPolicy;
  const state = replayLog(type, events);
  const value = entityValue(type, state)?.it;
  const conflicts = openConflicts(type, state);
  const attemptsOf = (event: Event): readonly Event[] =>
    events.filter((other) => isSameCommand(other, event));
  const deletes = events.filter(({ kind }) => kind === 'delete');
  const counts = ({ context }: Event): boolean =>
    type.onDelete === 'update-wins' ||
    deletes.every((one) => attemptsOf(one).some(({ dot }) => includes(context, dot)));
  const changes = events.flatMap((event) =>
    event.changes.map(({ change }, index): Change => ({ event, index, ...readChange(change, code) })),
  );
  const writes = changes.filter(({ op }) => op !== 'remove');
  const removals = changes.filter(({ op, event }) => op === 'remove' && counts(event));
  const resets = writes.filter(({ op, event }) => op === 'set' && counts(event));
  const removalsOf = (write: Change) =>
    [...removals, ...(write.op === 'increment' ? resets : [])].filter(
      (one) => isBelow(write, one) && isAfter(one, write),
    );
  const isRemoved = (write: Change): boolean =>
    removalsOf(write).length > 0 || deletes.some(({ context }) => includes(context, write.event.dot));
  const isKeptUnread = (write: Change, { event }: Change): boolean =>
    code.includes('lww') &&
    event !== write.event &&
    !attemptsOf(write.event).some(({ dot }) => includes(event.observed ?? event.context, dot));
  const isReplaced = (write: Change): boolean =>
    write.op !== 'increment' &&
    writes.some(
      (other) =>
        isSamePlace(other, write) &&
        counts(other.event) &&
        isAfter(other, write, code.includes('mv') ? other.event.observed : undefined) &&
        !isKeptUnread(write, other) &&
        (write.op !== 'raise' || (other.value as number) >= (write.value as number)),
    );
  return {
    state,
    conflicts,
    deletes,
    removals,
    writes,
    attemptsOf,
    counts,
    isRemoved,
    isGone: (write: Change): boolean => isRemoved(write) || isReplaced(write),
    isUndoneByItsEvent: (write: Change): boolean =>
      removalsOf(write).some(({ event }) => event === write.event),
    attemptsAtPlaceOf: (write: Change): readonly Change[] =>
      writes.filter((other) => isSameCommand(other.event, write.event) && isSamePlace(other, write)),
    hasMissedRemoval(add: Change): boolean {
      const here = removals.filter((one) => code.includes('rwset') && isSamePlace(one, add));
      return !here.every(({ event }) =>
        here.some((one) => isSameCommand(one.event, event) && isAfter(add, one)),
      );
    },
    /** The values at the place of a write: several for siblings, and `true` for an element. */
    shownAt({ path, op }: Change): readonly Json[] {
      const found = path.reduce<Json | undefined>((part, key) => {
        if (Array.isArray(part)) return part.includes(key) || undefined;
        return isObject(part) ? part[key] : undefined;
      }, value);
      if (typeof found === 'number' && code.includes('counter'))
        return [op === 'increment' ? found % baseUnit : found - (found % baseUnit)];
      if (isObject(found)) return found.siblings as readonly Json[];
      return found === undefined || found === null ? [] : [found];
    },
    /** A conflict names only the last of several lost writes of a region. */
    isInConflict: (write: Change): boolean =>
      conflicts
        .filter(({ path }) => path.every((key, at) => key.replaceAll('"', '') === write.path[at]))
        .flatMap(sidesOf)
        .flatMap((side) => attemptsOf(events.find(({ dot }) => sameDot(dot, side)) as Event))
        .some(
          (side) =>
            side.kind === 'update' &&
            attemptsOf(write.event).some((own) => own === side || includes(side.context, own.dot)),
        ),
  };
}

describe.each(['update-wins', 'delete-wins'] as const)('%s', (onDelete) => {
  const histories = (differingRetry: number, retry = 6) =>
    casesOf(onDelete, (operation) =>
      historySteps(operation, { change: 8, delete: 1, retry, differingRetry, receive: 5 }, 16),
    ).map(({ type, steps }) => ({ type, events: playHistory(type, withOwnValues(steps)) }));

  test('an increment counts once, as its latest attempt, unless an attempt was removed', async () => {
    await fc.assert(
      fc.property(histories(2), ({ type, events }) => {
        const { writes, counts, isRemoved, isUndoneByItsEvent, attemptsAtPlaceOf, shownAt } = outcomeOf(
          type,
          events,
        );
        const made = writes.filter(
          (one) => one.op === 'increment' && counts(one.event) && !isUndoneByItsEvent(one),
        );
        const counted = made.filter((one) =>
          attemptsAtPlaceOf(one).every(
            (attempt) =>
              !made.includes(attempt) ||
              (!isRemoved(attempt) && compareTimes(attempt.event.time, one.event.time) <= 0),
          ),
        );
        for (const place of made) {
          const amounts = counted
            .filter((one) => isSamePlace(one, place))
            .map(({ value }) => value as number);
          expect(shownAt(place)[0] ?? 0).toBe(amounts.reduce((sum, by) => sum + by, 0));
        }
      }),
      { numRuns: runs / 2 },
    );
  });

  test('a write of which no attempt was removed or replaced is shown, or in a conflict', async () => {
    await fc.assert(
      fc.property(histories(2), ({ type, events }) => {
        const { writes, counts, isGone, attemptsAtPlaceOf, hasMissedRemoval, shownAt, isInConflict } =
          outcomeOf(type, events);
        for (const write of writes) {
          const attempts = attemptsAtPlaceOf(write);
          if (attempts.some(isGone)) continue;
          const [shown, values] = [shownAt(write), attempts.map(({ value }) => value)];
          if (!counts(write.event)) {
            // In a conflict with a delete, a counter is one place, even if only one attempt has reset it.
            const atPath = writes.filter(
              (one) => isSameCommand(one.event, write.event) && isBelow(one, write),
            );
            if (atPath.some(isGone)) continue;
            // A later write ends the conflict if it has seen this attempt, or has recorded another attempt as
            // lost.
            const isMet = writes.some(
              ({ event }) =>
                counts(event) && (includes(event.context, write.event.dot) || recordsAsLost(event, atPath)),
            );
            expect(isMet || atPath.some(({ event }) => counts(event)) || isInConflict(write)).toBe(true);
          } else if (write.op === 'add')
            expect(shown.length > 0 || (hasMissedRemoval(write) && isInConflict(write))).toBe(true);
          else if (write.op === 'raise')
            expect(shown[0]).toBeGreaterThanOrEqual(Math.min(...(values as number[])));
          else if (write.op === 'set')
            expect(shown.some((one) => values.includes(one)) || isInConflict(write)).toBe(true);
        }
      }),
      { numRuns: runs },
    );
  });

  test('without a removal, no written place is empty and no maximum falls', async () => {
    const withoutRemovals = casesOf(onDelete, (operation) =>
      historySteps(
        operation.filter((one) => !JSON.stringify(one).includes('remove')),
        { change: 6, delete: 0, retry: 8, receive: 4 },
        16,
      ),
    );
    await fc.assert(
      fc.property(withoutRemovals, ({ type, steps }) => {
        const { writes, shownAt } = outcomeOf(type, playHistory(type, steps));
        for (const write of writes) {
          expect(shownAt(write)).not.toEqual([]);
          if (write.op === 'raise') expect(shownAt(write)[0]).toBeGreaterThanOrEqual(write.value as number);
        }
      }),
      { numRuns: runs / 4 },
    );
  });

  test('what the only retried command wrote does not return after one attempt was removed or replaced', async () => {
    const met = { goneAttempts: 0 };
    const oneRetried = casesOf(onDelete, (operation) =>
      historySteps(operation, { change: 8, delete: 1, retry: 6, receive: 3 }, 16).map((steps) =>
        steps
          .filter(({ kind }) => kind !== 'reorder')
          .map((step) => (step.kind === 'retry' ? { ...step, command: 0 } : step)),
      ),
    );
    await assertWithCoverage(
      fc.property(oneRetried, ({ type, steps }) => {
        const outcome = outcomeOf(type, playHistory(type, withOwnValues(steps)));
        const { writes, attemptsOf, counts, isGone, isUndoneByItsEvent, attemptsAtPlaceOf, shownAt } =
          outcome;
        for (const write of writes) {
          const isLast = attemptsAtPlaceOf(write).findLast(({ event }) => event === write.event) === write;
          if (attemptsOf(write.event).length < 2 || !isLast || isUndoneByItsEvent(write)) continue;
          if (!counts(write.event) || !isGone(write)) continue;
          met.goneAttempts += 1;
          if (write.op === 'set') expect(shownAt(write)).not.toContain(write.value);
          const others = writes.filter(
            (one) => isSamePlace(one, write) && !isSameCommand(one.event, write.event),
          );
          if (write.op === 'add' && others.every(isGone)) expect(shownAt(write)).toEqual([]);
        }
      }),
      { numRuns: runs / 2, met, above: runs / 20 },
    );
  });

  test('attempts in other regions, in the order of the first region, change no value', async () => {
    const repeated = casesOf(onDelete, (operation) => {
      const change = fc
        .array(operation, { minLength: 1, maxLength: 2 })
        .map((operations): NewCommand => ({ kind: 'change', origin: 0, operations, observedLag: undefined }));
      const command = fc.oneof(
        { arbitrary: change, weight: 6 },
        { arbitrary: fc.constant<NewCommand>({ kind: 'delete', origin: 0 }), weight: 1 },
      );
      const regions = fc.subarray([1, 2]).map((others) => [0, ...others]);
      return fc.array(
        fc.record({ command, regions, millis: fc.array(fc.nat(3), { minLength: 3, maxLength: 3 }) }),
        {
          minLength: 2,
          maxLength: 8,
        },
      );
    });
    await fc.assert(
      fc.property(repeated, ({ type, steps }) => {
        const executions = steps.flatMap(({ regions, millis }, command) =>
          regions.map((region) => ({ region, command, millis: millis[region] ?? 0 })),
        );
        const commands = steps.map(({ command }) => command);
        const events = playHistory(type, withOwnValues([{ kind: 'reorder', commands, executions }]));
        const first = events.filter(({ dot }) => dot.actor === 'us~1');
        expect(entityValue(type, replayLog(type, events))).toEqual(entityValue(type, replayLog(type, first)));
      }),
      { numRuns: runs / 2 },
    );
  });

  test('a delete has no conflict with a write if it had seen an attempt with the same context', async () => {
    await fc.assert(
      fc.property(histories(0, 10), ({ type, events }) => {
        const { conflicts, deletes, attemptsOf } = outcomeOf(type, events);
        const sides = conflicts.filter(({ fieldKey }) => fieldKey === '*').flatMap(sidesOf);
        for (const side of events.filter(
          ({ kind, dot }) => kind === 'update' && sides.some((one) => sameDot(one, dot)),
        )) {
          const attempts = attemptsOf(side);
          const areAlike = attempts.every((a) => attempts.every((b) => covers(a.context, b.context)));
          const isDeleted = attempts.some(({ dot }) => deletes.some(({ context }) => includes(context, dot)));
          expect(areAlike && isDeleted).toBe(false);
        }
      }),
      { numRuns: runs / 2 },
    );
  });

  test('a delete that has seen everything leaves no write, no total and no conflict', async () => {
    await fc.assert(
      fc.property(histories(2), ({ type, events }) => {
        const before = replayLog(type, events);
        const { policy } = type.fields.get('it') as { policy: AnyPolicy };
        const deleted = evolve(type, before, {
          ...eventOf('sa:1', { kind: 'delete' }),
          context: before.seen,
          ...carriedByEvent(type, before, 'delete', 'sa~1'),
        });
        expect([deleted.exists, deleted.heads, openConflicts(type, deleted)]).toEqual([false, [], []]);
        // A remove-wins set keeps its removals.
        for (const field of policy.code.includes('rwset') ? [] : deleted.fields.values())
          expect(canonicalText(policy.encode(field))).toBe(canonicalText(policy.encode(policy.initial())));
      }),
      { numRuns: runs / 4 },
    );
  });
});

/**
 * What users can rely on after partitioned regions executed commands in different orders (PROTOCOL §5).
 * These properties compare values before and after healing. They do not use the definitions of the rule.
 */

import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { commandsByDefinition, isLost, takesAway } from '@atoll/test/properties/entity-definition.js';
import {
  playHistory,
  reorderings,
  type NewCommand,
  type Reordering,
} from '@atoll/test/properties/entity-histories.js';
import { entityTypeOf } from '@atoll/test/properties/make-event.js';
import { policyCases } from '@atoll/test/properties/policy-definitions.js';
import { inFullSize } from '@atoll/test/scenario-size.js';
import { replayLog } from '@atoll/test/properties/replay-log.js';
import { policyOf } from '../crdt/field-key.js';
import { counter } from '../crdt/policies.js';
import type { Operation } from '../crdt/policy.js';
import { canonicalText } from '../encoding/canonical-json.js';
import type { Json } from '../encoding/json.js';
import type { Event } from '../events/event.js';
import { entityValue } from './declared-fields.js';
import type { EntityType } from './entity-type.js';

const runs = 600;

const like: NewCommand = {
  kind: 'change',
  origin: 0,
  operations: [{ field: 'likes', op: 'increment', by: 1 }],
  observedLag: undefined,
};

/** Commands on the field `it` with one of the named policies, likes, and deletes. */
function cases(onDelete: EntityType['onDelete'], names: readonly string[], executed: number) {
  const chosen = Object.entries(policyCases).filter(([name]) => names.includes(name));
  return fc.oneof(
    ...chosen.map(([, { policy, operation }]) => {
      const change = fc.record({
        kind: fc.constant('change' as const),
        origin: fc.nat(3),
        operations: operation.map((one) => [{ ...one, field: 'it' }]),
        observedLag: fc.constant(undefined),
      });
      const command = fc.oneof(
        { arbitrary: change, weight: 6 },
        { arbitrary: fc.constant(like), weight: 2 },
        { arbitrary: fc.constant({ kind: 'delete', origin: 0 } as const), weight: 1 },
      );
      const type = entityTypeOf({ it: policy, likes: counter() }, onDelete);
      return reorderings(command, executed).map((step) => ({ type, step: withOwnAmounts(step) }));
    }),
  );
}

/** Gives each increment and reset its own amount, so that equal values contain the same commands. */
function withOwnAmounts(step: Reordering): Reordering {
  const own = <One extends Operation>(operation: One, at: number): One => {
    if (operation.op === 'at') return { ...operation, then: own(operation.then as Operation, at) };
    if (operation.op === 'reset') return { ...operation, to: 100 * (at + 1) };
    return operation.op === 'increment' ? { ...operation, by: 2 ** at } : operation;
  };
  const commands = step.commands.map((command, at) =>
    command.kind === 'delete'
      ? command
      : { ...command, operations: command.operations.map((one) => own(one, at)) },
  );
  return { ...step, commands };
}

/** The value of the field; `undefined` if the entity does not exist. */
function shown(type: EntityType, events: readonly Event[]): Json | undefined {
  return entityValue(type, replayLog(type, events))?.it;
}

function shownInEachRegion(type: EntityType, events: readonly Event[]): readonly (Json | undefined)[] {
  return [...Map.groupBy(events, ({ dot }) => dot.actor).values()].map((own) => shown(type, own));
}

function isAnyDeleteMissed(events: readonly Event[]): boolean {
  const regions = new Set(events.map(({ dot }) => dot.actor));
  const deletes = events.filter(({ kind }) => kind === 'delete');
  return deletes.length < new Set(deletes.map(({ mutation }) => mutation.id)).size * regions.size;
}

/**
 * Under delete-wins, an add that had seen only a lost attempt of a removal loses against the attempt that
 * counts.
 */
function hasPartlyLostRemoval({ onDelete }: EntityType, events: readonly Event[]): boolean {
  const commands = commandsByDefinition(events);
  return commands.some(({ canonical: { changes }, attempts }) => {
    const isWinningRemoval = changes.some(
      ({ fieldKey, change }) =>
        /rwset|flag\(disable\)/.test(fieldKey) && takesAway(policyOf(fieldKey).readChange(change)),
    );
    return (
      isWinningRemoval && new Set(attempts.map((attempt) => isLost(onDelete, attempt, commands))).size > 1
    );
  });
}

describe.each(['update-wins', 'delete-wins'] as const)('%s', (onDelete) => {
  const all = Object.keys(policyCases);

  test('regions that executed the same commands and show the same value keep it after healing', async () => {
    let agreed = 0;
    await fc.assert(
      fc.property(cases(onDelete, all, 1), ({ type, step }) => {
        const events = playHistory(type, [step]);
        const isAnyRejected = events.length < step.executions.length;
        if (isAnyRejected || hasPartlyLostRemoval(type, events)) return;
        const before = shownInEachRegion(type, events);
        if (new Set(before.map((value) => canonicalText(value === undefined ? [] : [value]))).size > 1)
          return;
        agreed += 1;
        expect(shown(type, events)).toEqual(before[0]);
      }),
      { numRuns: runs },
    );
    inFullSize(() => expect(agreed, 'regions often agree').toBeGreaterThan(runs / 4));
  });

  test('healing shows no element, key, enabled flag, value of a register or entity that no region showed', async () => {
    const names = [
      'register',
      'siblings',
      'addWins',
      'removeWins',
      'enableWins',
      'disableWins',
      'mapOfCounter',
    ];
    const partsOf = (value: Json | undefined): readonly Json[] => {
      if (value === undefined) return [];
      if (value === null || value === false) return ['entity'];
      if (typeof value !== 'object') return ['entity', value];
      const { siblings = Object.keys(value) } = value as { readonly siblings?: readonly Json[] };
      return ['entity', ...(Array.isArray(value) ? (value as readonly Json[]) : siblings)];
    };
    await fc.assert(
      fc.property(cases(onDelete, names, 0.5), ({ type, step }) => {
        const events = playHistory(type, [step]);
        // Delete-wins discards the removals of a region that missed a delete.
        if (onDelete === 'delete-wins' && isAnyDeleteMissed(events)) return;
        const before = shownInEachRegion(type, events).flatMap(partsOf);
        expect(partsOf(shown(type, events)).filter((part) => !before.includes(part))).toEqual([]);
      }),
      { numRuns: runs },
    );
  });

  test('commands on another field do not change the value of a field', async () => {
    let compared = 0;
    await fc.assert(
      fc.property(cases(onDelete, all, 0.5), ({ type, step }) => {
        const events = playHistory(type, [step]);
        const isLike = ({ changes }: Event): boolean => changes[0]?.fieldKey === 'likes:counter';
        const others = events.map((event): Event =>
          isLike(event) ? { ...event, changes: [], noop: true } : event,
        );
        const without = shown(type, others);
        if (without === undefined || !events.some(isLike)) return;
        compared += 1;
        expect(shown(type, events)).toEqual(without);
      }),
      { numRuns: runs },
    );
    inFullSize(() => expect(compared, 'likes are common').toBeGreaterThan(runs / 5));
  });
});

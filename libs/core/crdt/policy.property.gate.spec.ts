import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { assertWithCoverage } from '@atoll/test/properties/assert-with-coverage.js';
import { hasCrosswiseCommands, valueByDefinition } from '@atoll/test/properties/entity-definition.js';
import {
  hasDuplicates,
  historySteps,
  inRandomOrder,
  playHistory,
  randomBelow,
} from '@atoll/test/properties/entity-histories.js';
import { entityTypeOf } from '@atoll/test/properties/make-event.js';
import { policyCases, simpleCases } from '@atoll/test/properties/policy-definitions.js';
import {
  emptyReplica,
  replay,
  receive,
  restart,
  storedBytes,
  type Replica,
} from '@atoll/test/properties/replica.js';
import { deleteRules } from '@atoll/test/properties/value-cases.js';
import { inFullSize, propertyRuns } from '@atoll/test/scenario-size.js';
import { replayLog } from '@atoll/test/properties/replay-log.js';
import { includes } from '../clocks/version-vector.js';
import { canonicalText } from '../encoding/canonical-json.js';
import type { FieldOperation } from '../entity/decide-change.js';
import { entityValue, unwrittenValue } from '../entity/declared-fields.js';
import { encodeEntity, storedValue } from '../entity/entity-state.js';
import type { EntityType } from '../entity/entity-type.js';
import type { Event } from '../events/event.js';
import { fieldKeyOf, policyOf } from './field-key.js';
import type { AnyPolicy } from './policy.js';

const runs = propertyRuns(1_000);

/** Relative frequency of the steps in a history. */
const weights = { change: 9, delete: 1, retry: 5, differingRetry: 1, receive: 7 };

describe.each(Object.entries(policyCases))('%s', (name, { policy, definition, operation }) => {
  const type: EntityType = {
    name: 'law',
    schemaVersion: 1,
    onDelete: 'update-wins',
    consistency: 'eventual',
    fields: new Map([[name, { policy }]]),
  };
  const steps = historySteps(
    operation.map((one) => ({ ...one, field: name })),
    weights,
    18,
  );
  const histories = steps.map((generated) => playHistory(type, generated));

  test('INV-4: any causal order leads to the value of the definition and to the same stored bytes', async () => {
    const met = { attempts: 0, deletes: 0, crosswise: 0 };
    await assertWithCoverage(
      fc.property(deleteRules, steps, fc.nat(), (onDelete, generated, seed) => {
        const ruled = { ...type, onDelete };
        const events = playHistory(ruled, generated);
        deepFreeze(events);
        const replica = receiveAll(ruled, inRandomOrder(events, seed), seed);
        const shown = entityValue(ruled, replica.state);
        expect(shown).toEqual(valueByDefinition(ruled, events, new Map([[name, definition]])));
        expect(storedBytes(replay(replica))).toBe(storedBytes(replica));
        expect(entityValue(ruled, restart(replica).state)).toEqual(shown);
        for (const change of events.flatMap((event) => changesOf(policy, event))) {
          const written = canonicalText(policy.writeChange(change));
          expect(canonicalText(policy.writeChange(policy.readChange(JSON.parse(written))))).toBe(written);
        }
        if (hasDuplicates(events)) met.attempts += 1;
        if (replica.state.deletes.length > 0) met.deletes += 1;
        if (hasCrosswiseCommands(events)) met.crosswise += 1;
      }),
      { numRuns: runs, met, above: { attempts: runs / 10, deletes: runs / 10, crosswise: runs / 20 } },
    );
  });

  test('the declared policy has the state and the value of the policy of its key', async () => {
    await fc.assert(
      fc.property(histories, (events) => {
        const ofKey = policyOf(fieldKeyOf(name, policy));
        const [declared, merged] = [policy, ofKey].map((one) => {
          let state: unknown = one.initial();
          for (const event of events.filter(({ dot }) => dot.actor === events[0]?.dot.actor))
            for (const { change, carried } of event.changes)
              state = one.evolve(state, { change: one.readChange(change) as unknown, carried, event });
          return one.encode(state);
        });
        expect(declared).toEqual(merged);
        const state = replayLog(type, events);
        const withoutFields = replayLog({ ...type, fields: new Map() } as EntityType, events);
        expect(encodeEntity(withoutFields)).toEqual(encodeEntity(state));
        // A stored value has no default, and no field without changes.
        const stored = storedValue(withoutFields);
        expect(stored && (stored[fieldKeyOf(name, policy)] ?? unwrittenValue({ policy }))).toEqual(
          entityValue(type, state)?.[name],
        );
      }),
      { numRuns: propertyRuns(200) },
    );
  });

  test('a change is marked as without effect if it leaves the value as it was', async () => {
    const withoutRetries = historySteps(
      operation.map((one) => ({ ...one, field: name })),
      { ...weights, retry: 0, differingRetry: 0 },
    );
    const valueOf = (events: readonly Event[]) =>
      valueByDefinition(type, events, new Map([[name, definition]]));
    let noops = 0;
    await fc.assert(
      fc.property(withoutRetries, (generated) => {
        const events = playHistory(type, generated);
        for (const event of events) {
          const seen = events.filter(({ dot }) => includes(event.context, dot));
          const isSame =
            canonicalText(valueOf(seen) ?? null) === canonicalText(valueOf([...seen, event]) ?? null);
          // Several changes can undo each other.
          if (event.changes.length < 2) expect(event.noop === true).toBe(isSame);
          else if (event.noop === true) expect(isSame).toBe(true);
          if (event.noop === true) noops += 1;
        }
      }),
      { numRuns: 300 },
    );
    inFullSize(() => expect(noops).toBeGreaterThan(0));
  });
});

test('a maximum with many falling values has the value of the definition', async () => {
  const { policy, definition } = simpleCases.highest;
  const type = entityTypeOf({ it: policy });
  const raise = fc.record({ field: fc.constant('it'), op: fc.constant('raise'), value: fc.nat(2) });
  const met = { spareWrites: 0 };
  await assertWithCoverage(
    fc.property(
      historySteps(raise, { change: 9, delete: 1, retry: 2, receive: 12 }, 40),
      fc.nat(),
      (steps, seed) => {
        let fall = 0;
        const lowered = (one: FieldOperation) => ({ ...one, value: (one.value as number) - (fall += 1) });
        const events = playHistory(
          type,
          steps.map((step) =>
            step.kind === 'change' ? { ...step, operations: step.operations.map(lowered) } : step,
          ),
        );
        const replica = inRandomOrder(events, seed).reduce(receive, emptyReplica(type));
        expect(entityValue(type, replica.state)).toEqual(
          valueByDefinition(type, events, new Map([['it', definition]])),
        );
        expect(storedBytes(replay(replica))).toBe(storedBytes(replica));
        if (events.some(({ changes }) => changes.some(({ carried }) => carried === 'spare')))
          met.spareWrites += 1;
      },
    ),
    { numRuns: runs, met, above: runs / 10 },
  );
});

/** Applies all events, with restarts in between. */
function receiveAll(type: EntityType, events: readonly Event[], seed: number): Replica {
  const random = randomBelow(seed);
  let replica = emptyReplica(type);
  for (const event of events) {
    const before = storedBytes(replica);
    const after = receive(replica, event);
    expect(storedBytes(replica), 'the earlier state is unchanged').toBe(before);
    replica = random(5) === 0 ? restart(after) : after;
  }
  return replica;
}

function changesOf(policy: AnyPolicy, { changes }: Event): readonly unknown[] {
  return changes.map(({ change }): unknown => policy.readChange(change));
}

function deepFreeze(value: unknown): void {
  if (typeof value !== 'object' || value === null || Object.isFrozen(value)) return;
  Object.freeze(value);
  for (const part of Object.values(value)) deepFreeze(part);
}

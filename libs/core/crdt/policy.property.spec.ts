import fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { assertWithCoverage } from '@atoll/test/properties/assert-with-coverage.js';
import { valueByDefinition } from '@atoll/test/properties/entity-definition.js';
import {
  hasDuplicates,
  historySteps,
  inRandomOrder,
  playHistory,
  randomBelow,
} from '@atoll/test/properties/entity-histories.js';
import { policyCases } from '@atoll/test/properties/policy-definitions.js';
import {
  emptyReplica,
  rebuild,
  receive,
  restart,
  storedBytes,
  type Replica,
} from '@atoll/test/properties/replica.js';
import { inFullSize, propertyRuns } from '@atoll/test/scenario-size.js';
import { includes } from '../clocks/version-vector.js';
import { canonicalText } from '../encoding/canonical-json.js';
import { entityValue, unwrittenValue } from '../entity/declared-fields.js';
import { encodeEntity, storedValue } from '../entity/entity-state.js';
import type { EntityType } from '../entity/entity-type.js';
import { rebuildFromLog } from '../entity/rebuild-from-log.js';
import type { Event } from '../events/event.js';
import { stampChange, stampOfEvent } from './duplicates.js';
import { fieldKeyOf, policyOf } from './field-key.js';
import { needsRebuild, type AnyPolicy } from './policy.js';

const runs = propertyRuns(1_000);

/** Relative frequency of the steps in a history. */
const weights = { change: 9, delete: 1, retry: 3, receive: 8 };

describe.each(Object.entries(policyCases))('%s', (name, { policy, definition, operation }) => {
  const type: EntityType = {
    name: 'law',
    schemaVersion: 1,
    onDelete: 'update-wins',
    consistency: 'eventual',
    fields: new Map([[name, { policy }]]),
  };
  const histories = historySteps(
    operation.map((one) => ({ ...one, field: name })),
    weights,
    18,
  ).map((steps) => playHistory(type, steps));

  test('INV-4: any causal order leads to the value of the definition and to the same stored bytes', () => {
    const met = { attempts: 0, deletes: 0, rebuilds: 0 };
    assertWithCoverage(
      fc.property(histories, fc.nat(), (events, seed) => {
        deepFreeze(events);
        const replica = receiveAll(type, inRandomOrder(events, seed), seed);
        const shown = entityValue(type, replica.state);
        expect(shown).toEqual(valueByDefinition(type, events, new Map([[name, definition]])));
        expect(storedBytes(rebuild(replica))).toBe(storedBytes(replica));
        expect(entityValue(type, restart(replica).state)).toEqual(shown);
        for (const change of events.flatMap((event) => changesOf(policy, event))) {
          const written = canonicalText(policy.writeChange(change));
          expect(canonicalText(policy.writeChange(policy.readChange(JSON.parse(written))))).toBe(written);
        }
        if (hasDuplicates(events)) met.attempts += 1;
        if (replica.state.deletes.length > 0) met.deletes += 1;
        if (replica.rebuilds > 0) met.rebuilds += 1;
      }),
      { numRuns: runs, met, above: { attempts: runs / 10, deletes: runs / 10, rebuilds: runs / 20 } },
    );
  });

  test('the declared policy has the state and the value of the policy of its key', () => {
    fc.assert(
      fc.property(histories, (events) => {
        const ofKey = policyOf(fieldKeyOf(name, policy));
        const [declared, merged] = [policy, ofKey].map((one) => {
          let state: unknown = one.initial();
          for (const event of events.filter(({ dot }) => dot.actor === events[0]?.dot.actor))
            for (const change of changesOf(one, event)) {
              const stamp = stampChange(stampOfEvent(event, new Map()), change, 'canonical');
              const next: unknown = one.apply(state, stamp);
              if (next !== needsRebuild) state = next;
            }
          return one.encode(state);
        });
        expect(declared).toEqual(merged);
        const state = rebuildFromLog(type, events);
        const withoutFields = rebuildFromLog({ ...type, fields: new Map() } as EntityType, events);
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

  test('a change is marked as without effect if it leaves the value as it was', () => {
    const steps = historySteps(
      operation.map((one) => ({ ...one, field: name })),
      { ...weights, retry: 0 },
    );
    const valueOf = (events: readonly Event[]) =>
      valueByDefinition(type, events, new Map([[name, definition]]));
    let noops = 0;
    fc.assert(
      fc.property(steps, (generated) => {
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

/**
 * A user writes in eu, and then removes something in us, which is missing that write. The removal needs the
 * session if the merged value can differ from the one that she would get in one region.
 */
import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { scenario } from '@atoll/test/properties/scenario.js';
import { valueCases, type ValueCase } from '@atoll/test/properties/value-cases.js';
import { propertyRuns } from '@atoll/test/scenario-size.js';
import { sameValue } from '../encoding/canonical-json.js';
import { definitionOf } from './definition-of.js';
import { operationIn, type Operation } from './policy-definition.js';
import { innermost } from './resolve-operation.js';

interface History {
  /** Both regions have these. */
  readonly common: readonly Operation[];
  readonly inEu: Operation;
  readonly removal: Operation;
}

/** Whether the removal gives another value if its region is missing the write of eu. */
function canLose({ policy }: ValueCase, { common, inEu, removal }: History): boolean {
  const valueAfterRemovalIn = (region: 'eu' | 'us') => {
    const played = scenario(policy);
    for (const operation of common) played.write('eu', operation, { observed: 'all' });
    played.heal().write('eu', inEu, { observed: 'all' }).write(region, removal, { observed: 'all' });
    return played.heal().valueAt('ap') ?? null;
  };
  return !sameValue(valueAfterRemovalIn('eu'), valueAfterRemovalIn('us'));
}

describe.each(valueCases)('the removals of %s', (_name, field) => {
  const definition = definitionOf(field.policy.description);
  // Adds and enables can lose too, and are the stated exception.
  const isRemoval = (outer: Operation): boolean =>
    innermost(definition, outer).operation.op === 'reset' ||
    operationIn(definition, outer)?.onlyRemoves?.(outer) === true;
  const needsSession = (outer: Operation): boolean => {
    const inner = innermost(definition, outer);
    return inner.definition.needsSession?.(inner.operation.op) === true;
  };

  test('need the session if they can lose, and no other operation does', async () => {
    const { operation } = field;
    const histories = fc.record({
      common: fc.array(operation, { maxLength: 2 }),
      inEu: operation,
      removal: operation,
    });
    await fc.assert(
      fc.property(histories, (history) => {
        if (!isRemoval(history.removal)) expect(needsSession(history.removal)).toBe(false);
        else if (!needsSession(history.removal)) expect(canLose(field, history)).toBe(false);
      }),
      { numRuns: propertyRuns(800) },
    );
  });
});

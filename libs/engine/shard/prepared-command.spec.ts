import { expect, it } from 'vitest';
import { testHashing } from '@atoll/test/simulation/harness/memory-auth.js';
import { prepareCommand } from './prepared-command.js';

function digestOf(value: number, read: number): string {
  const operations = [{ field: 'lines', op: 'at', key: 'tea', then: { op: 'set', value, basedOn: read } }];
  return prepareCommand(
    { entity: { type: 'cart', id: '1' }, kind: 'update', operations, observed: new Map([['us~1', read]]) },
    { mutationId: 'm', sessionVector: undefined, dependencies: undefined, needsAcks: false },
    testHashing,
  ).digest;
}

it('gives a command the same digest, whatever its client had read', () => {
  expect(digestOf(5, 1)).toBe(digestOf(5, 2));
  expect(digestOf(5, 1)).not.toBe(digestOf(6, 1));
});

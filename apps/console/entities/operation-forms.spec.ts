import { z } from 'zod';
import { expect, it } from 'vitest';
import type { Json } from '@atoll/core/encoding/json.js';
import type { AnyPolicy } from '@atoll/core/crdt/policy.js';
import type { EntityTypeDescription } from '@atoll/api/types.js';
import * as policies from '@atoll/schema';
import { ownEntity, ownTypes } from '../play/own-entity.js';
import { buildOperation, formsOf, type OperationForm } from './operation-forms.js';

const { defineAtoll, entity, lastWriterWins, multiValue, addWinsMap, addWinsSet, counter } = policies;

/** A declared type with a field of each policy. */
const { entityTypes } = defineAtoll({
  entities: {
    all: entity({
      fields: {
        title: lastWriterWins(z.string()),
        size: lastWriterWins(z.enum(['small', 'large'])),
        paid: lastWriterWins(z.boolean()),
        anything: multiValue(),
        lines: addWinsMap(counter()),
        names: addWinsMap(lastWriterWins(z.string())),
        tags: addWinsSet(),
        numbers: policies.removeWinsSet(z.number()),
        views: counter(),
        likes: policies.growOnlyCounter(),
        stock: policies.boundedCounter({ min: 0 }),
        highest: policies.maxRegister(),
        lowest: policies.minRegister(),
        gift: policies.flag({ concurrent: 'enable-wins' }),
        state: policies.orderedStatus(['open', 'sent']),
      },
    }),
  },
});
const type = entityTypes.get('all')!;

const valueFor = ({ input }: OperationForm): string => {
  if (typeof input !== 'string') return input.at(-1) ?? '';
  return input === 'number' ? '1' : input === 'json' ? '{"a":1}' : 'text';
};

function decide(
  policy: AnyPolicy,
  { field: _field, ...operation }: ReturnType<typeof buildOperation>,
): string {
  const dot = { actor: 'us~1', seq: 1 };
  const stamp = { dot, time: { wallMillis: 1, counter: 0, actor: 'us~1' }, hasObserved: true };
  const decision = policy.decide(policy.initial(), operation as never, stamp);
  return decision.kind === 'rejected' ? decision.code : decision.kind;
}

it.each([...type.fields])('offers operations for %s that its policy accepts', (field, { policy }) => {
  const forms = formsOf(policy.description as Json);
  expect(forms.length).toBeGreaterThan(0);
  for (const form of forms) {
    const outcome = decide(policy, buildOperation(field, form, { key: 'a', text: valueFor(form) }));
    // An empty stock has nothing to take.
    expect(outcome).toBe(form.op === 'spend' ? 'insufficient_escrow' : 'accepted');
  }
});

it('lets each region change any declared type in Play', () => {
  const fields = Object.fromEntries(
    Array.from(type.fields, ([field, { policy }]) => [
      field,
      { policy: policy.description as Json, fallback: null },
    ]),
  );
  for (const [field, description] of Object.entries(fields)) {
    const declared: EntityTypeDescription = {
      name: 'all',
      schemaVersion: 1,
      onDelete: 'update-wins',
      consistency: 'eventual',
      fields: { [field]: description },
      indexes: {},
    };
    expect(ownTypes([declared])).toEqual([declared]);
    const { first, steps, rows } = ownEntity(declared);
    const actions = [
      ...[first, ...steps.map((step) => step.actions)].flat(),
      ...rows(new Map([['all', null]]), 0).flatMap((row) => row.actions),
    ];
    for (const operation of actions.flatMap(({ operations }) => operations))
      expect(decide(type.fields.get(field)!.policy, operation), JSON.stringify(operation)).toMatch(
        /^(accepted|insufficient_escrow)$/,
      );
  }
});

it.each(['1e999', '[1e-999]', '0.12345678901234567890123'])(
  'rejects %s, which would become another value',
  (text) => {
    const [form] = formsOf(lastWriterWins().policy.description);
    expect(() => buildOperation('anything', form!, { key: '', text })).toThrow(
      'cannot be represented exactly',
    );
  },
);

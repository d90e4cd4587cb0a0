import { expect, it } from 'vitest';
import { judgeConflicts } from '@atoll/test/properties/conflict-promise.js';
import { entityTypeOf, eventOf } from '@atoll/test/properties/make-event.js';

it('does not call a write lost that a delete has replaced while another release showed it', () => {
  const attempt = { mutation: 'retried' };
  const events = [
    eventOf('us:1', { ...attempt, set: { 'note:mv': { value: 'a' } } }),
    eventOf('us:2', { kind: 'delete', context: 'us:1' }),
    eventOf('eu:1', { ...attempt, set: { 'note:lww': { value: 'a' } }, wallMillis: 9 }),
  ];
  const { writes } = judgeConflicts(entityTypeOf({}, 'delete-wins'), events, { open: [], past: [] });
  expect(writes).toMatchObject([{ fieldKey: 'note:lww', fate: 'replaced while shown' }]);
});

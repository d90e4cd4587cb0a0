import { custom, defineAtoll, entity } from '@atoll/schema';
import { fields } from './first.js';

const rounds = custom({
  name: 'rounds',
  version: 1,
  initial: 0,
  operations: ['add'],
  samples: [{ op: 'add' }],
  decide: () => ({ change: 1 }),
  apply: (count: number, change: number) => count + change,
});

export default defineAtoll({ entities: { order: entity({ fields: { ...fields, rounds } }) } });

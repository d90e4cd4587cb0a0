import { addWinsSet, defineAtoll, entity } from '@atoll/schema';
import { fields } from './first.js';

export default defineAtoll({
  entities: { order: entity({ fields: { ...fields, notes: addWinsSet() } }) },
});

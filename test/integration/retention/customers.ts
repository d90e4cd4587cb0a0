import {
  addWinsMap,
  addWinsSet,
  custom,
  defineAtoll,
  entity,
  lastWriterWins,
  multiValue,
  removeWinsSet,
  text,
} from '@atoll/schema';
import { withHistory } from './with-history.js';

const greatest = custom<string, string, { op: 'offer'; word: string }>({
  name: 'greatest',
  version: 1,
  operations: ['offer'],
  initial: '',
  decide: (_value, { word }) => ({ change: String(word) }),
  apply: (value, word) => (word > value ? word : value),
  samples: [
    { op: 'offer', word: 'a' },
    { op: 'offer', word: 'b' },
  ],
});

const customer = entity({
  fields: {
    register: lastWriterWins(),
    values: multiValue(),
    added: addWinsSet(),
    removed: removeWinsSet(),
    map: addWinsMap(lastWriterWins()),
    text: text(),
    own: greatest,
  },
  // The entries of an order have the text itself, and the others a hash of it.
  indexes: { byRegister: { orderBy: 'register' }, byElement: { by: ['added'] } },
});

/** Each policy that can store a string. The type keeps its events: only an erasure deletes some. */
export default withHistory(defineAtoll({ entities: { customer } }), []);

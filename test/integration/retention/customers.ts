import {
  addWinsMap,
  addWinsSet,
  defineAtoll,
  entity,
  lastWriterWins,
  multiValue,
  removeWinsSet,
  text,
} from '@atoll/schema';
import { withHistory } from './with-history.js';

const customer = entity({
  fields: {
    register: lastWriterWins(),
    values: multiValue(),
    added: addWinsSet(),
    removed: removeWinsSet(),
    map: addWinsMap(lastWriterWins()),
    text: text(),
  },
  // The entries of an order have the text itself, and the others a hash of it.
  indexes: { byRegister: { orderBy: 'register' }, byElement: { by: ['added'] } },
});

/** Each policy that can store a string. The type keeps its events: only an erasure deletes some. */
export default withHistory(defineAtoll({ entities: { customer } }), []);

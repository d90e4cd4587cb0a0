import schema from '../../histories/schema.js';
import { withHistory } from './with-history.js';

/** The notes keep their events and conflicts, which the tests compare. */
export default withHistory(schema, ['tally']);

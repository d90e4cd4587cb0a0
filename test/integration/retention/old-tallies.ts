import declaration from '../../histories/declaration.js';
import { withHistory } from './with-history.js';

/** The notes keep their events and conflicts, which the tests compare. */
export default withHistory(declaration, ['tally']);

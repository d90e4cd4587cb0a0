import tour from '@atoll/demo/tour/atoll.config.js';
import { withHistory } from './with-history.js';

export default withHistory(tour);

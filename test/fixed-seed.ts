/** Runs before each test file. Each run of a property test has the same cases, except in a search. */
import * as fc from 'fast-check';
import { seed } from './search.js';

fc.configureGlobal({ seed });

import { seen } from '../session/seen.js';

export const wrong = seen;

import { kills } from './processes/kills.js';
export const wrong = kills;

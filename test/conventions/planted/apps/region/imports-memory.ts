import { forgets } from '#adapters/memory/forgets.js';
export const wrong = forgets;

import tour from '@atoll/demo/tour/atoll.config.js';
import { defineAtoll } from '@atoll/schema';

const { payment: _strong, ...eventual } = tour.entities;

/** The eventual types of the tour. */
export default defineAtoll({ entities: eventual });

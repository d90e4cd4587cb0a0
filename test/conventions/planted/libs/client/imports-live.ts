import { shows } from './live/shows.js';

export const planted = shows;

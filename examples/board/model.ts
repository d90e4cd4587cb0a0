/** The definitions that service and browser share. */
import type { EntityValue } from '@atoll/schema';
import type schema from './atoll.config.js';

export type Boards = typeof schema;
export type Card = EntityValue<Boards['entities']['card']>;
export type User = (typeof users)[number];

/** A value that a user has replaced without having seen it. */
export interface Overwritten {
  readonly dot: string;
  readonly field: 'title' | 'column' | 'assignee';
  readonly value: string | null;
}

export const users = [
  { id: 'ada', name: 'Ada', team: 'acme', isAdmin: true },
  { id: 'bob', name: 'Bob', team: 'acme', isAdmin: false },
  { id: 'cleo', name: 'Cleo', team: 'acme', isAdmin: false },
];

export const findUser = (id: unknown) => users.find((user) => user.id === id);

export const isOfTeam = (id: unknown, { team }: User) => String(id).startsWith(`${team}:`);

/** Delete and restore each raise `toggles` by one. So regions that do the same step agree on its number. */
export const isDeleted = ({ toggles }: Card) => (toggles ?? 0) % 2 === 1;

/** A query takes up to 100 values of a field, which limits how often a card can be restored. */
export const restoresMax = 99;
const rounds = Array.from({ length: restoresMax + 1 }, (_, round) => round);

/** The values of `toggles` for two lists. In one list, deleted cards would take the rows of the others. */
export const togglesOf = {
  present: rounds.map((round) => 2 * round || null),
  deleted: rounds.map((round) => 2 * round + 1),
};

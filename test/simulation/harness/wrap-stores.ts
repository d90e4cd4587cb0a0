import type { EventLog, Stores } from '@atoll/engine/ports/event-log.js';

/** The same log with each store wrapped, for example to delay or count its calls. */
export function wrapStores(
  { identity, bootstrapSource, ...stores }: EventLog,
  wrap: <Store extends object>(store: Store, subject: keyof Stores) => Store,
): EventLog {
  const subjects = Object.keys(stores) as (keyof Stores)[];
  const wrapped = Object.fromEntries(subjects.map((subject) => [subject, wrap(stores[subject], subject)]));
  return { identity, bootstrapSource, ...(wrapped as unknown as Stores) };
}

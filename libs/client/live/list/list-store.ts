import type { Environment } from '../environment.js';
import type { ListQuery, ListRow } from '../wire.js';
import { withoutRows, type StoredList } from './list-state.js';
import type { List } from './list.js';

const listsMax = 100;
/** Characters of JSON in all stored lists together. A tab reads all of them when it starts. */
const sizeMax = 10_000_000;

interface ListStoreOptions {
  readonly environment: Environment;
  /** True if the tab knows that the row is erased, or that the user may not read it. */
  readonly isRevoked: (type: string, row: ListRow) => boolean;
  readonly onRead: (lists: readonly StoredList[]) => void;
}

/** The last results of the lists, shared by all tabs. They are only a cache, so errors are only reported. */
export interface ListStore {
  /** Reads all lists, and removes revoked rows from them. */
  read(): Promise<void>;
  /** Stores the result of the list, or deletes it if the list has none. */
  write(list: List): void;
  /** Cancels the reads and writes that have not begun. */
  dropMemory(): void;
}

export function keyOfQuery(query: ListQuery): string {
  return JSON.stringify(query);
}

export function createListStore({ environment, isRevoked, onRead }: ListStoreOptions): ListStore {
  const store = environment.listStore;
  const stored = new Map<string, Pick<StoredList, 'usedMillis' | 'size'>>();
  /** The tasks that have not begun, by subject. Each runs once for all calls since it was queued. */
  const queued = new Map<string, Promise<void>>();
  let last: Promise<void> = Promise.resolve();
  let generation = 0;

  function enqueue(subject: string, task: (isCancelled: () => boolean) => Promise<void>): Promise<void> {
    const began = generation;
    const isCancelled = (): boolean => began !== generation;
    const run = async (): Promise<void> => {
      if (isCancelled()) return;
      queued.delete(subject);
      await task(isCancelled);
    };
    if (!queued.has(subject))
      queued.set(subject, (last = last.then(run).catch((error: unknown) => environment.report(error))));
    return queued.get(subject) as Promise<void>;
  }

  function withoutRevoked(list: StoredList): StoredList {
    const result = withoutRows(list.result, (row) => isRevoked(list.query.type, row));
    return result === list.result ? list : { ...list, result };
  }

  async function readAll(isCancelled: () => boolean): Promise<void> {
    const found = await store.readAll();
    if (isCancelled()) return;
    const lists = found.map(withoutRevoked);
    stored.clear();
    for (const { query, usedMillis, size } of lists) stored.set(keyOfQuery(query), { usedMillis, size });
    onRead(lists);
    for (const { query } of lists.filter((list, at) => list !== found[at]))
      await store.update(keyOfQuery(query), (list) => list && withoutRevoked(list));
  }

  async function writeOne(
    { query, result, completeMillis }: List,
    isCancelled: () => boolean,
  ): Promise<void> {
    const key = keyOfQuery(query);
    const entry = { usedMillis: environment.wallMillis(), size: JSON.stringify(result ?? null).length };
    const list = result && entry.size <= sizeMax ? { query, result, completeMillis, ...entry } : undefined;
    stored.delete(key);
    await store.update(key, (found) => (isCancelled() ? found : list && withoutRevoked(list)));
    if (list === undefined) return;
    const newestFirst = [...stored].sort(([, a], [, b]) => b.usedMillis - a.usedMillis);
    stored.set(key, entry);
    let { size } = entry;
    for (const [at, [other, one]] of newestFirst.entries()) {
      size += one.size;
      if (at + 1 < listsMax && size <= sizeMax) continue;
      stored.delete(other);
      await store.update(other, () => undefined);
    }
  }

  return {
    read: () => enqueue('', readAll),
    write: (list) => void enqueue(keyOfQuery(list.query), (isCancelled) => writeOne(list, isCancelled)),
    dropMemory() {
      generation += 1;
      queued.clear();
      stored.clear();
    },
  };
}

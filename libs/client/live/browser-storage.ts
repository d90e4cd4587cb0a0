/// <reference lib="dom" />
import { parseTrustedJson } from '@atoll/core/encoding/parse-json.js';
import { createMemoryStore, type Notes, type RecordStore } from './environment.js';

/** IndexedDB can hang: some versions of Safari never open it, and a frozen tab can hold a transaction. */
const storeMillisMax = 5_000;

/**
 * @param abort throws if the transaction commits already. Only its end can then say whether it has written
 */
function withStoreTimeout<T>(work: Promise<T>, abort?: () => void): Promise<T> {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(() => {
      try {
        abort?.();
        reject(new Error('IndexedDB does not respond'));
      } catch {
        resolve(work);
      }
    }, storeMillisMax);
    void work.then(resolve, reject).finally(() => clearTimeout(timer));
  });
}

/**
 * Continues in memory if the database cannot be opened at first, as in some private windows.
 *
 * @param onClosed called when the browser closes or deletes the database
 */
export function createIndexedStore<Stored>(name: string, onClosed?: () => void): RecordStore<Stored> {
  const storeName = 'records';
  let memory: RecordStore<Stored> | undefined;
  let wasOpen = false;
  let connection: Promise<IDBDatabase | undefined> | undefined;

  const open = (): Promise<IDBDatabase> =>
    new Promise((resolve, reject) => {
      const request = indexedDB.open(name, 1);
      request.onupgradeneeded = () => request.result.createObjectStore(storeName);
      request.onerror = () => reject(request.error);
      request.onsuccess = () => {
        const database = request.result;
        database.onclose = database.onversionchange = () => {
          database.close();
          connection = undefined;
          onClosed?.();
        };
        wasOpen = true;
        // It may have timed out.
        connection = Promise.resolve(database);
        resolve(database);
      };
    });

  async function transact<T>(
    inDatabase: (records: IDBObjectStore) => IDBRequest<T>,
    inMemory: (store: RecordStore<Stored>) => Promise<T | void>,
    mustFlush = false,
    isRetry?: true,
  ): Promise<T> {
    const database = await (connection ??= withStoreTimeout(
      open().catch((error: unknown) => {
        if (!wasOpen) return undefined;
        connection = undefined;
        throw error;
      }),
    ));
    if (database === undefined) return inMemory((memory ??= createMemoryStore<Stored>())) as Promise<T>;
    const durability = mustFlush ? 'strict' : 'relaxed';
    let transaction: IDBTransaction;
    try {
      transaction = database.transaction(storeName, 'readwrite', { durability });
    } catch (error) {
      // Safari can close the connection of a tab in the background without the event `close`.
      connection = undefined;
      if (isRetry) throw error;
      return transact(inDatabase, inMemory, mustFlush, true);
    }
    const ended = new Promise<T>((resolve, reject) => {
      const request = inDatabase(transaction.objectStore(storeName));
      transaction.oncomplete = () => resolve(request.result);
      transaction.onabort = () => reject(transaction.error);
    });
    return withStoreTimeout(ended, () => transaction.abort());
  }

  return {
    isDurable: () => memory === undefined,
    readAll: () =>
      transact<readonly Stored[]>(
        (records) => records.getAll() as IDBRequest,
        (store) => store.readAll(),
      ),
    async update(key, change, mustFlush) {
      const inDatabase = (records: IDBObjectStore): IDBRequest => {
        const request = records.get(key);
        request.onsuccess = () => {
          const stored = request.result as Stored | undefined;
          const record = change(stored);
          if (record === stored) return;
          if (record === undefined) records.delete(key);
          else records.put(record, key);
        };
        return request;
      };
      await transact(inDatabase, (store) => store.update(key, change), mustFlush);
    },
    async clear(keep) {
      const inDatabase = (records: IDBObjectStore): IDBRequest => {
        if (!keep) return records.clear();
        const request = records.openCursor();
        request.onsuccess = () => {
          const cursor = request.result;
          const kept = cursor && keep(cursor.value as Stored);
          if (kept) cursor?.update(kept);
          else cursor?.delete();
          cursor?.continue();
        };
        return request;
      };
      await transact(inDatabase, (store) => store.clear(keep));
    },
  };
}

/** In `localStorage`, which a browser can deny or limit. */
export function createNotes(name: string, isEnabled: boolean): Notes {
  const prefix = `${JSON.stringify(name)} `;
  const attempt = <T>(access: () => T): T | undefined => {
    try {
      return isEnabled ? access() : undefined;
    } catch {
      return undefined;
    }
  };
  return {
    keys: () =>
      (attempt(() => Object.keys(localStorage)) ?? [])
        .filter((key) => key.startsWith(prefix))
        .map((key) => key.slice(prefix.length)),
    get: (key) => attempt(() => parseTrustedJson(localStorage.getItem(prefix + key) ?? 'null') ?? undefined),
    set: (key, value) =>
      attempt(() => {
        if (value === undefined) localStorage.removeItem(prefix + key);
        else localStorage.setItem(prefix + key, JSON.stringify(value));
        return true;
      }) ?? false,
  };
}

/** Asks the browser not to evict the data of the site. Firefox would ask the user. */
export function requestPersistence(): void {
  if (!navigator.userAgent.includes('Firefox')) navigator.storage?.persist?.().catch(() => undefined);
}

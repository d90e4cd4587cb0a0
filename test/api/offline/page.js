/** Gives the tests a connected client. With `?file`, it has the file of `atoll schema browser`. */
import { connectLive } from '@atoll/client/live';
import { liveText } from '@atoll/client/live-text';

/** @import { Subscribable } from '@atoll/client/live' */

const schema = location.search.includes('file') ? Reflect.get(window, 'schemaFile') : undefined;
const live = connectLive({ url: '/live', user: 'ada', schema });
/** @type {Map<Subscribable<unknown>, unknown[]>} */
const screens = new Map();

/**
 * Subscribes once, and returns all snapshots so far.
 *
 * @param {Subscribable<unknown>} source
 */
function screensOf(source) {
  if (!screens.has(source)) {
    screens.set(source, [source.current()]);
    source.subscribe(() => screens.get(source)?.push(source.current()));
  }
  return JSON.parse(JSON.stringify(screens.get(source)));
}

/**
 * Runs a request on the first store of a database.
 *
 * @param {string} name
 * @param {(store: IDBObjectStore) => IDBRequest} request
 */
function inDatabase(name, request) {
  return new Promise((resolve) => {
    const opening = indexedDB.open(`atoll-${name} /live ada`);
    opening.onsuccess = () => {
      const transaction = opening.result.transaction('records', 'readwrite');
      const running = request(transaction.objectStore('records'));
      transaction.oncomplete = () => resolve(running.result);
      opening.result.close();
    };
  });
}

Object.assign(window, {
  live,
  liveText,
  screensOf,
  inDatabase,
  /** @param {Subscribable<unknown>} source */
  show: (source) => screensOf(source) && JSON.parse(JSON.stringify(source.current())),
  /** Everything that the browser stores. */
  stored: async () =>
    JSON.stringify([
      await inDatabase('live', (store) => store.getAll()),
      await inDatabase('lists', (store) => store.getAll()),
      { ...localStorage },
    ]),
});

import { afterEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { createBrowserEnvironment } from './browser.js';

const options = { url: '/live', user: 'ada' };

function forbidden(): never {
  throw new DOMException('The operation is insecure.', 'SecurityError');
}

function stubBrowser(globals: object): void {
  const all = {
    indexedDB: { open: forbidden },
    navigator: { locks: { request: async () => forbidden() } },
    BroadcastChannel: class {
      close() {}
    },
    ...globals,
  };
  for (const [name, value] of Object.entries(all)) vi.stubGlobal(name, value);
}

afterEach(() => void vi.unstubAllGlobals());

describe('a browser that forbids a site to store data', () => {
  it('lets a tab send without a lock, and keeps the records in memory', async () => {
    stubBrowser({});
    const { lock, store } = createBrowserEnvironment(options);
    const release = await lock('cart/42', 10_000);
    release();
    expect([await store.readAll(), store.isDurable()]).toEqual([[], false]);
  });

  it('lets a tab start without a channel to other tabs', () => {
    stubBrowser({ BroadcastChannel: forbidden });
    expect(createBrowserEnvironment(options).store.isDurable()).toBe(false);
  });
});

describe('a connection to IndexedDB', () => {
  /** A request or transaction that calls its handler of this event. */
  function succeeding(event: string, properties: object): object {
    const request: Record<string, unknown> = { ...properties };
    queueMicrotask(() => (request[event] as () => void)());
    return request;
  }

  it.each([
    ['it does not open', () => ({})],
    [
      'a transaction does not end',
      () => {
        const transaction = () => ({ objectStore: () => ({ getAll() {} }), abort() {} });
        return succeeding('onsuccess', { result: { transaction } });
      },
    ],
  ])('fails if %s', async (_name, open) => {
    vi.useFakeTimers();
    onTestFinished(() => void vi.useRealTimers());
    stubBrowser({ indexedDB: { open } });
    const onError = vi.fn();
    createBrowserEnvironment(options).store.readAll().catch(onError);
    await vi.runAllTimersAsync();
    expect(onError).toHaveBeenCalledOnce();
  });

  it('uses the names under which earlier versions have stored their queues', async () => {
    const transaction = vi.fn(() =>
      succeeding('oncomplete', { objectStore: () => ({ getAll: () => ({}) }) }),
    );
    const open = vi.fn(() => succeeding('onsuccess', { result: { transaction } }));
    stubBrowser({ indexedDB: { open } });
    await createBrowserEnvironment(options).store.readAll();
    expect(open).toHaveBeenCalledWith('atoll-live /live ada', 1);
    expect(transaction).toHaveBeenCalledWith('records', 'readwrite', expect.anything());
  });

  it('is opened again if it was lost without an event', async () => {
    const lost = new DOMException('The database connection is closing.', 'InvalidStateError');
    const records = { getAll: () => ({ result: [] }) };
    const transaction = vi.fn(() => succeeding('oncomplete', { objectStore: () => records }));
    const open = vi.fn(() => succeeding('onsuccess', { result: { transaction } }));
    stubBrowser({ indexedDB: { open } });
    const { store } = createBrowserEnvironment(options);
    await store.readAll();
    const fail = (): never => {
      throw lost;
    };
    transaction.mockImplementationOnce(fail);
    expect(await store.readAll()).toEqual([]);
    expect(open).toHaveBeenCalledTimes(2);
    transaction.mockImplementation(fail);
    await expect(store.readAll()).rejects.toBe(lost);
  });
});

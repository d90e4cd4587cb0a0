/// <reference lib="webworker" />
/**
 * Lets the board open without a network. It stores the files of one release, and no response of the service:
 * the browser client stores the user's data, and deletes it at sign-out.
 */
declare const self: ServiceWorkerGlobalScope;
/** vite.config.ts adds it. So each release changes this file, and the browser installs it again. */
declare const release: { readonly name: string; readonly paths: readonly string[] };

/** With a weak signal, a request can hang for minutes. */
const networkMillisMax = 3_000;

/** Not every browser has static routes, and TypeScript does not know them. */
interface InstallEvent extends ExtendableEvent {
  addRoutes?(rules: readonly object[]): Promise<void>;
}

self.addEventListener('install', (event) => event.waitUntil(Promise.all([addRoutes(event), storeRelease()])));
self.addEventListener('activate', (event) => event.waitUntil(deleteOtherReleases()));
self.addEventListener('fetch', (event) => {
  const { origin, pathname } = new URL(event.request.url);
  if (event.request.method === 'GET' && origin === location.origin && release.paths.includes(pathname))
    event.respondWith(load(event.request, pathname));
});

/**
 * Sends the calls of the service past this worker. Chromium replaces a worker only when it is idle, so they
 * would keep an old release active for minutes.
 */
async function addRoutes(event: InstallEvent): Promise<void> {
  await event.addRoutes?.([
    ...release.paths.map((pathname) => ({ condition: { urlPattern: { pathname } }, source: 'fetch-event' })),
    { condition: { urlPattern: { pathname: '/*' } }, source: 'network' },
  ]);
}

async function storeRelease() {
  const cache = await caches.open(release.name);
  await cache.addAll(release.paths.map((path) => new Request(path, { cache: 'no-cache' })));
  await self.skipWaiting();
}

async function deleteOtherReleases() {
  for (const name of await caches.keys()) if (name !== release.name) await caches.delete(name);
}

/** The HTML comes from the network if possible, to get a new release. The other files never change. */
async function load(request: Request, path: string): Promise<Response> {
  const stored = await caches.match(path, { cacheName: release.name, ignoreVary: true });
  if (stored === undefined) return fetch(request);
  if (path !== '/') return stored;
  const timeout = new Promise<Response>((resolve) => setTimeout(resolve, networkMillisMax, stored));
  const fresh = fetch(request).then((response) => (response.status < 500 ? response : stored));
  return Promise.race([fresh.catch(() => stored), timeout]);
}

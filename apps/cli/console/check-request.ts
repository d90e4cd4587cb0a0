import { hash, timingSafeEqual } from 'node:crypto';
import type { IncomingMessage } from 'node:http';

const loopbackNames = new Set(['127.0.0.1', 'localhost', '[::1]']);

/**
 * Why a request does not come from the console of this server, as a sentence; `undefined` if it does.
 *
 * Another site can send requests to this machine, also under a name of its own that it lets point here. The
 * port is not compared: a tunnel can lead here from another port.
 *
 * @param isScreen other sites may link to a screen, which has no data yet
 */
export function findForeignOrigin(
  { headers }: IncomingMessage,
  { isScreen }: { readonly isScreen: boolean },
): string | undefined {
  const host = headers.host ?? '';
  const name = URL.parse(`http://${host}`)?.hostname ?? '';
  if (!loopbackNames.has(name)) return 'The console answers only requests to 127.0.0.1 or localhost.';
  const { origin, 'sec-fetch-site': site } = headers;
  // A site on another port of this machine is `same-site`.
  const isForeign =
    (origin !== undefined && origin !== `http://${host}`) ||
    (!isScreen && (site === 'cross-site' || site === 'same-site'));
  return isForeign ? 'The console rejects requests from other sites.' : undefined;
}

/**
 * Whether a request has the key of the console. Every user of the machine reaches the loopback address, and
 * the console adds the token of one of them to each request.
 *
 * The key is no cookie, because a browser sends a cookie to all ports of a host.
 *
 * @param query has the key if the request comes from a `WebSocket`, which cannot set a header
 */
export function hasKey(key: string, { headers }: IncomingMessage, query: URLSearchParams): boolean {
  const given = String(headers['console-key'] ?? query.get('key') ?? '');
  return timingSafeEqual(hash('sha256', given, 'buffer'), hash('sha256', key, 'buffer'));
}

import { hash, timingSafeEqual } from 'node:crypto';
import type { IncomingMessage, ServerResponse } from 'node:http';

/**
 * Whether a request comes from a browser that has opened `/?key=…`. If not, it is answered here.
 *
 * Every user of the machine reaches the loopback address, and the console adds the token of one of them to each request.
 */
export function checkKey(key: string, request: IncomingMessage, response: ServerResponse): boolean {
  // Browsers send a cookie to all ports of a host, and several consoles can run on one.
  const cookie = `atoll-console-${request.socket.localPort}=${key}`;
  if (isSame(request.url ?? '', `/?key=${key}`)) {
    response
      .writeHead(303, { location: '/', 'set-cookie': `${cookie}; Path=/; HttpOnly; SameSite=Lax` })
      .end();
    return false;
  }
  if (request.headers.cookie?.split('; ').some((one) => isSame(one, cookie)) === true) return true;
  response
    .writeHead(401, { 'content-type': 'text/plain; charset=utf-8' })
    .end('Open the address that `atoll console` has printed, with its key.');
  return false;
}

function isSame(one: string, other: string): boolean {
  return timingSafeEqual(hash('sha256', one, 'buffer'), hash('sha256', other, 'buffer'));
}

import type { IncomingMessage } from 'node:http';
import { OperatingError } from '@atoll/core/errors.js';
import type { ApiRequest } from './request.js';

/** Memory of a part besides its content. A client can send each byte as a part of its own. */
const partBytes = 200;

/**
 * Reads the body of a request. Admission control counts each part when it arrives: a body that is only
 * announced takes no memory, so it must not keep others out.
 *
 * @throws OperatingError too_large, overloaded, invalid_request
 */
export function receiveBody(
  { ticket, headers, routeOptions: { bodyLimit } }: ApiRequest,
  payload: IncomingMessage,
): Promise<Buffer> {
  const tooLarge = (): OperatingError =>
    new OperatingError('too_large', `The body must not exceed ${bodyLimit} bytes.`);
  if (Number(headers['content-length']) > bodyLimit) return Promise.reject(tooLarge());
  const parts: Buffer[] = [];
  let bytes = 0;
  // With events, because an async iterator costs several promises per body.
  return new Promise((resolve, reject) => {
    const fail = (cause?: Error): void => {
      const detail = 'The connection ended before the body was complete.';
      reject(new OperatingError('invalid_request', detail, { cause }));
    };
    const receive = (part: Buffer): void => {
      try {
        bytes += part.length;
        if (bytes > bodyLimit) throw tooLarge();
        ticket?.addBytes(part.length + (parts.length > 0 ? partBytes : 0));
        parts.push(part);
      } catch (error) {
        // Discards the rest. Clients that are still sending would not read the response if the connection was
        // closed.
        payload.off('data', receive).resume();
        reject(error as OperatingError);
      }
    };
    const close = (): void => {
      if (!payload.readableEnded) fail();
    };
    const end = (): void => {
      // The listeners would keep the parts and the body in memory until the response.
      payload.off('data', receive).off('error', fail).off('close', close);
      resolve(parts.length === 1 ? parts[0]! : Buffer.concat(parts, bytes));
    };
    payload.on('data', receive).once('error', fail).once('end', end).once('close', close);
  });
}

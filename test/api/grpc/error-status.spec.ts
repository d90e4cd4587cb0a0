import type { ServiceError } from '@grpc/grpc-js';
import { describe, expect, it } from 'vitest';
import { OperatingError } from '@atoll/core/errors.js';
import { grpcStatusOf } from '@atoll/region/grpc/error-status.js';
import { problemOfStatus } from '../grpc-client.js';

const statusOf = (error: OperatingError) => grpcStatusOf(error, 'us', crypto.randomUUID());

/** As HTTP/2 counts them: the name, the value and 32 bytes for each header. */
function trailerBytesOf(error: OperatingError): number {
  const { code, details, metadata } = statusOf(error);
  const trailers = {
    ':status': 200,
    'content-type': 'application/grpc+proto',
    date: new Date().toUTCString(),
    'grpc-status': code,
    'grpc-message': encodeURI(details),
    ...metadata.toHttp2Headers(),
  };
  return Object.entries(trailers).reduce((sum, header) => sum + header.join('').length + 32, 0);
}

const session = 's'.repeat(8_000);
const fields = Array.from({ length: 500 }, (_, at) => ({
  path: `/${at}`,
  code: 'invalid_value' as const,
  detail: 'Wrong.',
}));

describe('the status of a failed gRPC call', () => {
  it.each([
    ['a long session token', new OperatingError('not_found', 'No.', { properties: { session } })],
    ['a long detail outside of ASCII', new OperatingError('invalid_request', '😀'.repeat(900))],
    [
      'a long detail, a property and many field errors',
      new OperatingError('unavailable', 'x'.repeat(9_000), {
        fields,
        properties: { session: session.slice(0, 2_500) },
      }),
    ],
  ])('fits the 8 KiB of trailers that clients accept, with %s', (_name, error) => {
    expect(trailerBytesOf(error)).toBeLessThanOrEqual(8 * 1024);
  });

  it('keeps the short properties, and names those that it omits', () => {
    const error = new OperatingError('acks_incomplete', 'Late.', {
      properties: { session, mutationId: 'm' },
    });
    const { metadata } = problemOfStatus(statusOf(error) as ServiceError);
    expect(metadata).toMatchObject({ mutationId: 'm', retryable: 'true', omitted: '["session"]' });
    expect(metadata).not.toHaveProperty('session');
  });
});

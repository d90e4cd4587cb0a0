import { expect, it } from 'vitest';
import { OperatingError } from '@atoll/core/errors.js';
import { testHashing } from '@atoll/test/simulation/harness/memory-auth.js';
import {
  decodeLocalMessage,
  decodeNotification,
  decodeRequest,
  decodeResponse,
  encodeRejection,
} from './messages.js';

it.each([
  '',
  'null',
  '"x"',
  '{',
  '{"kind":"leader-heartbeat","shards":[[0]]}',
  '{"kind":"leader-heartbeat","shards":[[0,["1.us","x"]]]}',
  '{"kind":"voter-ack","shards":[[0,"1.us",["1.us",-1]]]}',
])('rejects the notification %j of a faulty region', (text) => {
  expect(() => decodeNotification(Buffer.from(text), testHashing)).toThrow(
    expect.objectContaining({ code: 'invalid_request' }),
  );
});

it('ignores a notification of a later release', () => {
  expect(decodeNotification(Buffer.from('{"kind":"later"}'), testHashing)).toBeUndefined();
});

it.for([
  ['{"kind":"later"}', decodeRequest],
  ['{"kind":"later"}', decodeLocalMessage],
  ['{"kind":"request","request":{"kind":"later"}}', decodeLocalMessage],
] as const)('lets a later release retry its request %s', ([text, decode]) => {
  expect(() => decode(Buffer.from(text), testHashing)).toThrow(
    expect.objectContaining({
      code: 'unavailable',
      message: expect.stringMatching(/protocol version \d+ does not know the message 'later'/),
    }),
  );
});

it('passes on the code of an error that quotes a long or broken text of a client', () => {
  const quoted = `there is no operation '${'x'.repeat(20_000)}'`;
  const fields = [{ path: '/\ud800\0', code: 'unknown_operation', detail: quoted }] as const;
  const rejected = encodeRejection(new OperatingError('unknown_operation', quoted, { fields }), testHashing);
  expect(() => decodeResponse(rejected, testHashing)).toThrow(
    expect.objectContaining({ code: 'unknown_operation', message: quoted.slice(0, 10_000) }),
  );
});

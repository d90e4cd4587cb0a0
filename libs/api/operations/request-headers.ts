import { maxWaitMillisDefault, maxWaitMillisMax } from '../limits.js';

/** Request headers and their descriptions in OpenAPI. gRPC metadata has the same names. */
export const requestHeaders = {
  'Idempotency-Key': {
    description:
      'Mutation id of the command, preferably `<region>.<uuid version 7>`. A retry with the same id returns the result of the first attempt. While regions are disconnected, a retry in another region is stored as a second event, and only one of the two takes effect. An id of another form also works in every region, but after the retention period a retry with it is executed as a new command',
    example: 'us.019a4f2e-7c00-7d3a-9b1e-0242ac120002',
  },
  'Idempotency-Numbers': {
    description:
      'The position of the write among the writes of one request to your service: 22 characters of base64url that identify that request, a colon, and a number. A batch has one number for each change, separated by commas, and empty for a change without one. If another write has the number, this one fails with `mutation_reused`, and `holder` names the other write',
    example: '3q2-7wAAQACAAAAAAAAAAA:1',
  },
  'Atoll-Session': {
    description:
      'Session token of the last response: the request sees everything that the token covers. Several tokens can be joined with commas',
  },
  'Atoll-Consistency': {
    description:
      '`eventual`, `session`, `causal`, `bounded;max=<n>ms` (with `;else=fetch`, `redirect` or `reject`; the default is `fetch`), `quorum`, or `strong` for strong types. The default is `session` with a session token, and `eventual` without. A `causal` read adds the dependencies of the entity to the token. Writes accept `session` and `causal`: no region shows a `causal` write before everything that its token covers',
    example: 'session',
  },
  'Atoll-Acks': {
    description:
      'Regions that must confirm the write before the response: `local` (no other region), `1` (one other region), `majority` (including this region) or `all`. The default is `local`, and `majority` for strong types',
    example: 'majority',
  },
  'Atoll-Max-Wait': {
    description: `Maximum wait in milliseconds, from 0 to ${maxWaitMillisMax}. The default is ${maxWaitMillisDefault}. Only with this header does a request wait for a region that is known to be out of reach, unless it also has \`Prefer: fail-fast\``,
    example: '500',
  },
  'If-Match': {
    description:
      'The write fails unless the entity has one of these ETags. With `*`, it fails unless the entity exists. This region checks eventual types, and the leader checks strong types',
  },
  'If-None-Match': {
    description:
      'In a write, only `*`: it fails if the entity exists. In a read: the response is 304 without a body if its ETag would equal this one from an earlier read',
    example: '*',
  },
  'Atoll-Conditions': {
    description:
      'A JSON object with conditions of the write, such as that some fields are unchanged. They are checked where `If-Match` is. docs/reference/api.md lists them',
  },
  'Atoll-User': {
    description:
      'Opaque id of the user for whom the caller acts, percent-encoded. The history and the audit show it. It grants nothing. If the entry of a JWT names a claim as `user`, that claim replaces it',
    example: 'u-1042',
  },
  Prefer: {
    description:
      'With `omit-repeated-values`, the feed can send a `repeat` event instead of `change`. It has no `value`: take that of the last `change` of the entity on this connection. The `change` events after that one have fewer than 4,194,304 UTF-16 code units of data in total',
    example: 'omit-repeated-values',
  },
  'Last-Event-ID': { description: 'Like `after`, which it replaces; browsers send it when they reconnect' },
} as const;

export type RequestHeaderName = keyof typeof requestHeaders;

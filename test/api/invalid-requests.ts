import {
  batchBodyBytesMax,
  batchChangesMax,
  bodyBytesMax,
  getManyIdsMax,
  operationsMax,
} from '@atoll/api/limits.js';
import type { ErrorCode } from '@atoll/core/errors.js';
import { groupSizeMax } from '@atoll/core/events/event.js';

/** A request that must fail with `code` and change nothing. */
export interface InvalidRequest {
  readonly name: string;
  readonly method?: 'GET' | 'POST' | 'PATCH' | 'DELETE';
  readonly url: string;
  readonly headers?: Readonly<Record<string, string>>;
  /** The raw body, because JSON.stringify cannot produce all invalid bodies. */
  readonly body?: string | Buffer;
  readonly code: ErrorCode;
  /** Path of the first field error. */
  readonly path?: string;
}

const cart = '/v1/entities/cart/bad';
const changes = `${cart}/changes`;
const json = (value: unknown): string => JSON.stringify(value);
const operation = (...operations: unknown[]): string => json({ operations });
const set = (field: string, value: unknown) => ({ field, op: 'set', value });
const increment = (field: string, by: unknown) => ({ field, op: 'increment', by });
const raw = (value: string): string => `{"operations":[{"field":"coupon","op":"set","value":${value}}]}`;

const unknownNames: readonly InvalidRequest[] = [
  {
    name: 'an unknown type',
    url: '/v1/entities/basket/1/changes',
    body: operation(set('a', 1)),
    code: 'unknown_type',
  },
  { name: 'an unknown type read', method: 'GET', url: '/v1/entities/basket/1', code: 'unknown_type' },
  { name: 'an unknown type listed', method: 'GET', url: '/v1/entities/basket', code: 'unknown_type' },
  {
    name: 'an unknown index',
    url: '/v1/entities/cart/query',
    body: json({ index: 'constructor' }),
    code: 'unknown_index',
  },
  { name: 'the type __proto__', method: 'GET', url: '/v1/entities/__proto__/1', code: 'unknown_type' },
  {
    name: 'the type constructor',
    url: '/v1/entities/constructor/1/changes',
    body: operation(set('a', 1)),
    code: 'unknown_type',
  },
  {
    name: 'an unknown field',
    url: changes,
    body: operation(set('size', 1)),
    code: 'unknown_field',
    path: '/operations/0/field',
  },
  {
    name: 'the field __proto__',
    url: changes,
    body: operation(set('__proto__', 1)),
    code: 'unknown_field',
    path: '/operations/0/field',
  },
  {
    name: 'an unknown field beside good ones',
    url: changes,
    body: operation(set('coupon', 'A'), set('size', 1)),
    code: 'unknown_field',
    path: '/operations/1/field',
  },
  {
    name: 'an unknown field in a patch',
    method: 'PATCH',
    url: cart,
    body: json({ coupon: 'A', size: 1 }),
    code: 'unknown_field',
    path: '/size',
  },
  {
    name: 'an operation that the policy does not have',
    url: changes,
    body: operation(increment('coupon', 1)),
    code: 'unknown_operation',
    path: '/operations/0/op',
  },
  {
    name: 'set on a counter',
    url: changes,
    body: operation(set('views', 1)),
    code: 'unknown_operation',
    path: '/operations/0/op',
  },
  {
    name: 'a patch of a counter',
    method: 'PATCH',
    url: cart,
    body: json({ views: 1 }),
    code: 'unknown_operation',
    path: '/views',
  },
  {
    name: 'an inner operation that the policy of the map does not have',
    url: changes,
    body: operation({ field: 'lines', op: 'at', key: 'k', then: { op: 'set', value: 1 } }),
    code: 'unknown_operation',
    path: '/operations/0/then/op',
  },
];

const invalidValues: readonly InvalidRequest[] = [
  {
    name: 'a value that violates its value schema',
    url: changes,
    body: operation(set('coupon', 'far too long')),
    code: 'invalid_value',
    path: '/operations/0/value',
  },
  {
    name: 'a value of the wrong type',
    url: changes,
    body: operation(set('coupon', { $gt: '' })),
    code: 'invalid_value',
    path: '/operations/0/value',
  },
  {
    name: 'a nested value that violates its value schema',
    url: changes,
    body: operation(set('address', { city: 'x', lines: ['ok', 7] })),
    code: 'invalid_value',
    path: '/operations/0/value/lines/1',
  },
  {
    name: 'a nested value in a patch that violates its value schema',
    method: 'PATCH',
    url: cart,
    body: json({ address: { city: 'x', lines: ['ok', 7] } }),
    code: 'invalid_value',
    path: '/address/lines/1',
  },
  {
    name: 'a missing value',
    url: changes,
    body: operation({ field: 'coupon', op: 'set' }),
    code: 'invalid_value',
  },
  {
    name: 'an unknown argument',
    url: changes,
    body: operation({ ...set('coupon', 'A'), timestamp: 1 }),
    code: 'invalid_value',
    path: '/operations/0/timestamp',
  },
  {
    name: 'a fractional increment',
    url: changes,
    body: operation(increment('views', 0.5)),
    code: 'invalid_value',
    path: '/operations/0/by',
  },
  {
    name: 'an increment as a string',
    url: changes,
    body: operation(increment('views', '1')),
    code: 'invalid_value',
    path: '/operations/0/by',
  },
  {
    name: 'an increment beyond 2^53',
    url: changes,
    body: '{"operations":[{"field":"views","op":"increment","by":9007199254740993}]}',
    code: 'out_of_range',
    path: '/operations/0/by',
  },
  {
    name: 'an integer beyond 2^53 within a value',
    url: '/v1/entities/record/bad/changes',
    body: '{"operations":[{"field":"value","op":"set","value":{"at":[9007199254740993]}}]}',
    code: 'out_of_range',
    path: '/operations/0/value/at/0',
  },
  {
    name: 'an increment that overflows',
    url: changes,
    body: '{"operations":[{"field":"views","op":"increment","by":1e999}]}',
    code: 'out_of_range',
    path: '/operations/0/by',
  },
  {
    name: 'an undeclared status',
    url: changes,
    body: operation({ field: 'state', op: 'advance', to: 'lost' }),
    code: 'invalid_value',
    path: '/operations/0/to',
  },
  {
    name: 'U+0000 in a value',
    url: changes,
    body: raw('"a\\u0000b"'),
    code: 'invalid_value',
    path: '/operations/0/value',
  },
  {
    name: 'a lone surrogate in a value',
    url: changes,
    body: raw('"\\ud800"'),
    code: 'invalid_value',
    path: '/operations/0/value',
  },
  { name: 'U+0000 in a key', url: changes, body: raw('{"a\\u0000":1}'), code: 'invalid_value' },
  {
    name: 'U+0000 in an id',
    url: '/v1/entities/cart/a%00b/changes',
    body: operation(set('coupon', 'A')),
    code: 'invalid_request',
    path: '/path/id',
  },
  {
    name: 'the key __proto__ in a value',
    url: changes,
    body: raw('{"__proto__":{"admin":true}}'),
    code: 'invalid_request',
    path: '/operations/0/value/__proto__',
  },
];

const malformedRequests: readonly InvalidRequest[] = [
  {
    name: 'a timestamp beside the operations',
    url: changes,
    body: json({ operations: [set('coupon', 'A')], timestamp: 1 }),
    code: 'invalid_request',
    path: '/timestamp',
  },
  {
    name: 'a time beside the operations',
    url: changes,
    body: json({ operations: [set('coupon', 'A')], time: [1, 2] }),
    code: 'invalid_request',
    path: '/time',
  },
  {
    name: 'the key __proto__',
    url: changes,
    body: '{"__proto__":{},"operations":[]}',
    code: 'invalid_request',
    path: '/__proto__',
  },
  {
    name: 'a duplicate key',
    url: changes,
    body: '{"operations":[],"operations":[]}',
    code: 'invalid_request',
  },
  { name: 'no operations', url: changes, body: operation(), code: 'invalid_request', path: '/operations' },
  {
    name: 'operations of the wrong type',
    url: changes,
    body: json({ operations: 'all' }),
    code: 'invalid_request',
    path: '/operations',
  },
  {
    name: 'an operation without a field',
    url: changes,
    body: operation({ op: 'set', value: 1 }),
    code: 'invalid_request',
    path: '/operations/0/field',
  },
  { name: 'an array as body', url: changes, body: '[]', code: 'invalid_request' },
  { name: 'a missing body', url: changes, code: 'invalid_request' },
  { name: 'a truncated body', url: changes, body: '{"operations":[', code: 'invalid_request' },
  {
    name: 'a body that is not UTF-8',
    url: changes,
    body: Buffer.from([0x7b, 0x22, 0xff, 0x22, 0x3a, 0x31, 0x7d]),
    code: 'invalid_request',
  },
  {
    name: 'a body with a text content type',
    url: changes,
    headers: { 'content-type': 'text/plain' },
    body: operation(set('coupon', 'A')),
    code: 'invalid_request',
  },
  { name: 'an empty patch', method: 'PATCH', url: cart, body: '{}', code: 'invalid_request' },
  { name: 'a delete with a body', method: 'DELETE', url: cart, body: '{}', code: 'invalid_request' },
  {
    name: 'a batch with a timestamp',
    url: '/v1/batch',
    body: json({ changes: [{ type: 'cart', id: 'bad', operations: [set('coupon', 'A')], timestamp: 1 }] }),
    code: 'invalid_request',
    path: '/changes/0/timestamp',
  },
  {
    name: 'an atomic change with a mutation id per entity',
    url: '/v1/transactions',
    body: json({ changes: [{ type: 'cart', id: 'bad', operations: [set('coupon', 'A')], mutationId: 'm' }] }),
    code: 'invalid_request',
    path: '/changes/0/mutationId',
  },
  {
    name: 'an atomic change without changes',
    url: '/v1/transactions',
    body: json({ changes: [] }),
    code: 'invalid_request',
    path: '/changes',
  },
  {
    name: 'an atomic change of entities without a common partition',
    url: '/v1/transactions',
    body: json({
      changes: ['a', 'bad'].map((id) => ({ type: 'cart', id, operations: [set('coupon', 'A')] })),
    }),
    code: 'cross_partition',
    path: '/changes/0',
  },
  {
    name: 'an unknown query parameter',
    method: 'GET',
    url: '/v1/entities/cart?size=3',
    code: 'invalid_request',
    path: '/query/size',
  },
  {
    name: 'a limit of zero',
    method: 'GET',
    url: '/v1/entities/cart?limit=0',
    code: 'invalid_request',
    path: '/query/limit',
  },
  {
    name: 'a path that does not decode',
    method: 'GET',
    url: '/v1/entities/cart/%E0%A4%A',
    code: 'invalid_request',
  },
  {
    name: 'a query parameter of an operation without any',
    url: `${changes}?dryRun=true`,
    body: operation(set('coupon', 'A')),
    code: 'invalid_request',
    path: '/query/dryRun',
  },
  {
    name: 'a query that does not decode',
    method: 'GET',
    url: '/v1/entities/cart?after=%ff',
    code: 'invalid_request',
  },
  {
    name: 'a limit given twice',
    method: 'GET',
    url: '/v1/entities/cart?limit=1&limit=2',
    code: 'invalid_request',
    path: '/query/limit',
  },
  {
    name: 'a compressed body',
    url: changes,
    headers: { 'content-encoding': 'gzip' },
    body: operation(set('coupon', 'A')),
    code: 'invalid_request',
  },
  ...['%20', '1e1', '0x1'].map((shard): InvalidRequest => ({
    name: `the shard ${shard}`,
    url: `/v1/admin/shards/${shard}/handover`,
    body: json({ to: 'eu' }),
    code: 'invalid_request',
    path: '/path/shard',
  })),
  ...['writes/%00', 'conflicts?after=9.%00'].map((place): InvalidRequest => ({
    name: `U+0000 in ${place}`,
    method: 'GET',
    url: `/v1/${place}`,
    code: 'invalid_request',
  })),
  { name: 'an unknown route', method: 'GET', url: '/v2/entities', code: 'route_not_found' },
];

const oversizedRequests: readonly InvalidRequest[] = [
  {
    name: 'more than 1 MiB',
    url: changes,
    body: operation(set('coupon', 'x'.repeat(bodyBytesMax))),
    code: 'too_large',
  },
  {
    name: 'a batch of more than 8 MiB',
    url: '/v1/batch',
    body: json({
      changes: [{ type: 'cart', id: 'bad', operations: [set('coupon', 'x'.repeat(batchBodyBytesMax))] }],
    }),
    code: 'too_large',
  },
  {
    name: 'too many operations',
    url: changes,
    body: operation(...Array.from({ length: operationsMax + 1 }, () => increment('views', 1))),
    code: 'too_large',
    path: '/operations',
  },
  {
    name: 'too many changes',
    url: '/v1/batch',
    body: json({
      changes: Array.from({ length: batchChangesMax + 1 }, () => ({
        type: 'cart',
        id: 'bad',
        operations: [increment('views', 1)],
      })),
    }),
    code: 'too_large',
    path: '/changes',
  },
  {
    name: 'an atomic change of too many entities',
    url: '/v1/transactions',
    body: json({
      changes: Array.from({ length: groupSizeMax + 1 }, (_, at) => ({
        type: 'cart',
        id: `${at}`,
        operations: [increment('views', 1)],
      })),
    }),
    code: 'too_large',
    path: '/changes',
  },
  {
    name: 'too many ids',
    url: '/v1/entities/cart/get',
    body: json({ ids: Array.from({ length: getManyIdsMax + 1 }, (_, at) => `${at}`) }),
    code: 'too_large',
    path: '/ids',
  },
  {
    name: 'an id of 513 characters',
    url: `/v1/entities/cart/${'x'.repeat(513)}/changes`,
    body: operation(set('coupon', 'A')),
    code: 'too_large',
    path: '/path/id',
  },
  {
    name: 'an id of 257 characters with two code units each',
    url: `/v1/entities/cart/${encodeURIComponent('😀'.repeat(257))}/changes`,
    body: operation(set('coupon', 'A')),
    code: 'too_large',
    path: '/path/id',
  },
  { name: 'JSON 65 levels deep', url: changes, body: raw('['.repeat(63) + ']'.repeat(63)), code: 'too_deep' },
  {
    name: 'JSON 100,000 levels deep',
    url: changes,
    body: raw('['.repeat(100_000) + ']'.repeat(100_000)),
    code: 'too_deep',
  },
  {
    name: '100,000 unclosed brackets',
    url: changes,
    body: '[{"a":'.repeat(50_000),
    code: 'too_deep',
  },
];

const good = operation(set('coupon', 'A'));
const invalidHeaders: readonly InvalidRequest[] = [
  {
    name: 'a malformed session token',
    url: changes,
    headers: { 'atoll-session': 'nonsense' },
    body: good,
    code: 'invalid_session',
  },
  {
    name: 'a malformed session token on a read',
    method: 'GET',
    url: cart,
    headers: { 'atoll-session': 'a.b' },
    code: 'invalid_session',
  },
  {
    name: 'a malformed session token on an eventual read',
    method: 'GET',
    url: cart,
    headers: { 'atoll-session': 'a.b', 'atoll-consistency': 'eventual' },
    code: 'invalid_session',
  },
  {
    name: 'a mutation id with a space',
    url: changes,
    headers: { 'idempotency-key': 'a b' },
    body: good,
    code: 'invalid_mutation_id',
  },
  {
    name: 'a mutation id of 201 characters',
    url: changes,
    headers: { 'idempotency-key': 'x'.repeat(201) },
    body: good,
    code: 'invalid_mutation_id',
  },
  {
    name: 'a mutation id from the future',
    url: changes,
    headers: { 'idempotency-key': 'us.ffff0000-0000-7000-8000-000000000000' },
    body: good,
    code: 'invalid_mutation_id',
  },
  {
    name: 'a mutation id older than the retention',
    url: changes,
    headers: { 'idempotency-key': 'us.01900000-0000-7000-8000-000000000000' },
    body: good,
    code: 'mutation_expired',
  },
  {
    name: 'a level that is not available',
    method: 'GET',
    url: cart,
    headers: { 'atoll-consistency': 'strong' },
    code: 'level_not_available',
  },
  {
    name: 'an unknown level',
    method: 'GET',
    url: cart,
    headers: { 'atoll-consistency': 'best' },
    code: 'invalid_request',
  },
  {
    name: 'a bounded level without its bound',
    method: 'GET',
    url: cart,
    headers: { 'atoll-consistency': 'bounded' },
    code: 'invalid_request',
  },
  {
    name: 'a write at a level for reads',
    url: changes,
    headers: { 'atoll-consistency': 'quorum' },
    body: good,
    code: 'level_not_available',
  },
  {
    name: 'a list at an unsupported level',
    method: 'GET',
    url: '/v1/entities/cart',
    headers: { 'atoll-consistency': 'bounded;max=100ms' },
    code: 'level_not_available',
  },
  {
    name: 'a feed at an unsupported level',
    method: 'GET',
    url: '/v1/changes',
    headers: { 'atoll-consistency': 'quorum' },
    code: 'level_not_available',
  },
  {
    name: 'a read with acks',
    method: 'GET',
    url: cart,
    headers: { 'atoll-acks': 'majority' },
    code: 'acks_not_available',
  },
  {
    name: 'a misspelt header',
    method: 'GET',
    url: cart,
    headers: { 'atoll-consistancy': 'strong' },
    code: 'invalid_request',
  },
  {
    name: 'an unknown number of acks',
    url: changes,
    headers: { 'atoll-acks': 'two' },
    body: good,
    code: 'invalid_request',
  },
  {
    name: 'an invalid maximum wait',
    url: changes,
    headers: { 'atoll-max-wait': 'long' },
    body: good,
    code: 'invalid_request',
  },
  {
    name: 'If-Match with an invalid ETag',
    url: changes,
    headers: { 'if-match': '"?"' },
    body: good,
    code: 'invalid_request',
  },
  {
    name: 'If-Match with another version',
    url: changes,
    headers: { 'if-match': `"${Buffer.from('us~9 1').toString('base64url')}"` },
    body: good,
    code: 'precondition_failed',
  },
  {
    name: 'an invalid observed version',
    url: changes,
    body: json({ operations: [set('coupon', 'A')], observed: '?' }),
    code: 'invalid_request',
    path: '/observed',
  },
  {
    name: 'an observed version that never existed',
    url: changes,
    headers: { 'atoll-max-wait': '200' },
    body: json({ operations: [set('coupon', 'A')], observed: Buffer.from('us~9 1').toString('base64url') }),
    code: 'not_caught_up',
  },
];

/** Used over HTTP and, if `asGrpcRequest` can convert them, over gRPC. */
export const invalidRequests: readonly InvalidRequest[] = [
  ...unknownNames,
  ...invalidValues,
  ...malformedRequests,
  ...oversizedRequests,
  ...invalidHeaders,
];

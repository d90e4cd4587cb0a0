import { loadSync, type PackageDefinition, type ServiceDefinition } from '@grpc/proto-loader';
import { describe, expect, it } from 'vitest';
import { OperatingError } from '@atoll/core/errors.js';
import { limitRequestFields } from './field-limit.js';
import { protoRoot } from './proto-path.js';

const fieldsMax = 1_000;
const service = 'atoll.v1.Atoll';
const original = loadSync('atoll/v1/atoll.proto', { defaults: true, includeDirs: [protoRoot()] });
const { Batch } = original[service] as ServiceDefinition;
const limited = limitRequestFields(
  { ...original, [service]: { Batch: Batch! } } as PackageDefinition,
  fieldsMax,
)[service] as ServiceDefinition;

const operations = (count: number) =>
  Array.from({ length: count }, () => ({ field: 'f', argumentsJson: '{}' }));
const batch = (changes: object[]) => Batch!.requestSerialize({ changes });
const manyChanges = batch(Array.from({ length: fieldsMax + 1 }, () => ({})));

/** The tag of an unknown field: number 100, of a type with a length. */
const unknownField = [0xa2, 0x06];

describe('a limit of the fields of requests', () => {
  it('decodes requests up to the limit', () => {
    // A change, its type and its operations, each with two fields.
    const bytes = batch([{ type: 'cart', operations: operations((fieldsMax - 2) / 3) }]);
    expect(limited['Batch']!.requestDeserialize(bytes)).toEqual(Batch!.requestDeserialize(bytes));
  });

  it.each([
    ['many changes', manyChanges],
    ['many operations in one change', batch([{ operations: operations(fieldsMax) }])],
    ['many operations in many changes', batch([1, 2, 3, 4].map(() => ({ operations: operations(200) })))],
    // protobufjs reads only 32 bits of a length, and ten bytes even if the number does not end there.
    [
      'many changes after a length of 2^32',
      Buffer.from([...unknownField, 0x80, 0x80, 0x80, 0x80, 0x10, ...manyChanges]),
    ],
    [
      'many changes after an endless length',
      Buffer.from([...unknownField, ...Buffer.alloc(10, 0x80), ...manyChanges]),
    ],
  ])('rejects %s', (_what, bytes) => {
    const result = limited['Batch']!.requestDeserialize(bytes);
    expect(result).toBeInstanceOf(OperatingError);
    expect(result).toMatchObject({ code: 'too_large' });
  });

  it('leaves malformed messages to the decoder', () => {
    for (const bytes of [[0x0a], [0x0a, 0xff, 0xff, 0xff, 0xff, 0x7f], [0x07], [0x80, 0x80]])
      expect(() => limited['Batch']!.requestDeserialize(Buffer.from(bytes))).toThrow();
  });
});

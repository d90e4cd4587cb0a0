import { describe, expect, it } from 'vitest';
import type { Json } from '../encoding/json.js';
import { scalarTypeOf } from './scalar-type.js';

describe('the scalar type of a JSON Schema', () => {
  it.each([
    [{ type: 'string', format: 'date-time' }, 'string', false],
    [{ type: 'integer', minimum: 0 }, 'integer', false],
    [{ type: ['number', 'null'] }, 'number', true],
    [{ anyOf: [{ type: 'integer' }, { type: 'number' }] }, 'number', false],
    [{ anyOf: [{ type: 'boolean' }, { type: 'null' }] }, 'boolean', true],
    [{ enum: ['a', 'b'] }, 'string', false],
    [{ oneOf: [{ const: 'a' }, { const: null }] }, 'string', true],
  ] as [Json, string, boolean][])('of %j is %s', (schema, type, acceptsNull) => {
    expect(scalarTypeOf(schema)).toEqual({ type, acceptsNull });
  });

  it.each([
    null,
    {},
    { vendor: 'zod' },
    { type: 'object' },
    { type: 'null' },
    { const: [1] },
    { anyOf: [{ type: 'string' }, { type: 'number' }] },
    { anyOf: [{ type: 'string' }, {}] },
  ] as Json[])('of %j is unknown', (schema) => {
    expect(scalarTypeOf(schema)).toBeUndefined();
  });
});

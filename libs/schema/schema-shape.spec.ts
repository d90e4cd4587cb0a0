import { expect, it } from 'vitest';
import { z } from 'zod';
import type { Json } from '@atoll/core/encoding/json.js';
import { inShape } from '@atoll/core/entity/value-shape.js';
import { shapeOfSchema } from './schema-shape.js';

const small = z.object({ a: z.int() });
const named = small.meta({ id: 'Small' });
const tree: z.ZodType = z.object({ a: z.int(), child: z.lazy(() => tree).optional() });
const large = { a: 1, gone: 2 };

it.each<[string, z.ZodType, Json, Json]>([
  ['an object', small.nullable(), large, { a: 1 }],
  ['an array', z.array(small), [large, 3], [{ a: 1 }, 3]],
  ['a record', z.record(z.string(), small), { x: large }, { x: { a: 1 } }],
  ['a named schema', z.object({ x: named, y: named }), { x: large, y: large }, { x: { a: 1 }, y: { a: 1 } }],
  ['a union', z.union([small, z.object({ b: z.int() })]), { b: 1, gone: 2 }, { b: 1 }],
  ['a loose object', z.looseObject({ x: small }), { x: large, y: large }, { x: { a: 1 }, y: large }],
  ['a recursion', tree, { ...large, child: large }, { a: 1, child: large }],
  ['a transform', small.transform((value) => ({ ...value, gone: 2 })), large, large],
  ['a union with any JSON', z.union([small, z.json()]), large, large],
  ['a string', z.string(), large, large],
])('%s shows only the properties that its outputs can have', (_name, schema, stored, shown) => {
  expect(inShape(stored, shapeOfSchema(schema))).toEqual(shown);
});

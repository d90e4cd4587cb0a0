import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import * as mini from 'zod/mini';
import { z as z3 } from 'zod/v3';
import type { StandardSchema } from './standard-schema.js';
import { toValueSchema } from './value-schema.js';

const isSecure = (text: string): boolean => new URL(text).protocol === 'https:';
const ofAnotherLibrary: StandardSchema = {
  '~standard': {
    version: 1,
    vendor: 'other',
    validate: (value) => ({ value: isSecure(String(value)) && value }),
  },
};

describe('a rule that throws', () => {
  it.each<[string, StandardSchema]>([
    ['a refinement after a format', z.url().refine(isSecure)],
    ['a refinement that throws for every example', z.string().refine(isSecure)],
    ['a transform', z.string().transform((text) => new URL(text).href)],
    ['zod/mini', mini.string().check(mini.refine(isSecure))],
    ['zod 3', z3.string().refine(isSecure)],
    ['another library', ofAnotherLibrary],
  ])('rejects only that value: %s', (_, schema) => {
    const { check } = toValueSchema(schema);
    expect(check('example.org')).toMatchObject({
      kind: 'invalid',
      message: expect.stringContaining('Invalid URL'),
    });
    expect(check('https://example.org/')).toEqual({ kind: 'valid', value: 'https://example.org/' });
  });

  it.each<[string, StandardSchema]>([
    ['zod', z.string().refine(() => Promise.resolve(true))],
    ['zod/mini', mini.string().check(mini.refine(() => Promise.resolve(true)))],
    ['zod 3', z3.string().transform((text) => Promise.resolve(text))],
  ])('is not confused with an asynchronous rule of %s', (_, schema) => {
    expect(() => toValueSchema(schema)).toThrow('validates asynchronously');
  });
});

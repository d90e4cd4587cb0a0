import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { toValueSchema } from './value-schema.js';

const text = z.string();

describe('the hidden rules of a value schema', () => {
  it.each(
    Object.entries({
      'the protocol of a URL': z.url({ protocol: /^https$/ }),
      'the hostname of a URL': z.url({ hostname: /\.example$/ }),
      'the normalization of a URL': z.url({ normalize: true }),
      'the protocol and hostname of z.httpUrl()': z.httpUrl(),
      'an option of a URL that is a check': text.check(z.url({ protocol: /^https$/ })),
      'a URL whose format a later check replaces': z.url().startsWith('https:'),
      'the algorithm of a JWT': z.jwt({ alg: 'ES256' }),
      'the flag i': text.regex(/^a$/i),
      'the flag m': text.regex(/^a$/m),
      'the flag s': text.regex(/^.$/s),
      'the flag u': text.regex(/^.$/u),
      'the flag y': text.regex(/a/y),
      'a flag deep in a value': z.object({ tags: z.array(text.regex(/^a$/i).max(9)).optional() }),
      'a flag of an email pattern': z.email({ pattern: /^[a-z]+@example$/i }),
      'a flag of a custom format': z.stringFormat('code', /^a$/i),
      'the function of a custom format': z.stringFormat('code', (given) => given.length === 3),
      'a check of a property': text.check(z.property('length', z.int().min(3))),
      'a flag of a record key': z.record(text.regex(/^a/i), text),
      'a limit of a numeric record key': z.record(z.int().min(5), text),
      'the range of a numeric record key': z.record(z.int32(), text),
      'a limit of a wrapped numeric record key': z.record(z.int().min(5).readonly(), text),
      'that a record without a key pattern is loose': z.looseRecord(z.int(), text),
      'a fallback': z.object({ plan: text.catch('free') }),
      'a default of the input': z.object({ plan: text.prefault('free') }),
      'a limit of an enum': z.enum(['free', 'paid']).check(z.maxLength(9)),
      'a flag of a loose record key': z.looseRecord(text.regex(/^a/i), text),
      'a refinement of a loose record key': z.looseRecord(
        text.regex(/^a/).refine((given) => given !== 'ab'),
        text,
      ),
      'a limit beside the pattern of a loose record key': z.looseRecord(text.regex(/^a/).max(9), text),
    }),
  )('include %s', (_name, schema) => {
    expect(toValueSchema(schema).hasHiddenRules?.()).toBe(true);
  });

  it.each(
    Object.entries({
      'a plain URL': z.url({ normalize: false, error: 'is not a URL' }).max(200),
      'a plain JWT': z.jwt(),
      'an email address': z.email().endsWith('.example'),
      'the formats of zod': z.tuple([z.uuid(), z.emoji(), z.hostname(), z.hash('md5'), z.base64(), z.ipv6()]),
      'the email patterns of zod': z.tuple([
        z.email({ pattern: z.regexes.html5Email }),
        z.email({ pattern: z.regexes.unicodeEmail }),
      ]),
      'options that change the pattern': z.iso.datetime({ offset: true, precision: 3 }),
      'a pattern without flags': text.regex(/^a$/),
      'flags that do not change what matches': text.regex(/^a$/dg),
      'a custom format with a pattern': z.stringFormat('code', /^a$/),
      'a record key with a pattern and a limit': z.record(text.regex(/^a/).max(9), text),
      'a numeric record key without limits': z.record(z.number().int(), text),
      'a union as a record key': z.record(z.int().or(text.max(9)), text),
      'a loose record that accepts every key': z.looseRecord(text, text),
      'a default': z.object({ plan: text.default('free') }),
      'a limit of an array': z.array(text).max(9).nullable(),
      'a description that is a check': z.boolean().check(z.describe('Paid'), z.meta({ title: 'Paid' })),
      'a loose record key with a pattern': z.looseRecord(text.regex(/^a/), text),
    }),
  )('do not include %s', (_name, schema) => {
    expect(toValueSchema(schema).hasHiddenRules?.()).toBe(false);
  });

  it('do not include a flag in a template literal, which zod also ignores when it validates', () => {
    const schema = toValueSchema(z.templateLiteral(['id-', text.regex(/^a$/i)]));
    expect([schema.check('id-a').kind, schema.check('id-A').kind]).toEqual(['valid', 'invalid']);
    expect(schema.hasHiddenRules?.()).toBe(false);
  });
});

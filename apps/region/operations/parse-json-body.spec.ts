import * as fc from 'fast-check';
import { describe, expect, it, vi } from 'vitest';
import { OperatingError } from '@atoll/core/errors.js';
import { parseJsonBody } from './parse-json-body.js';
import { batchBodyBytesMax, jsonDepthMax, jsonValuesMax, operationsMax } from '@atoll/api/limits.js';

const parse = (text: string) => parseJsonBody(Buffer.from(text));

function errorOf(text: string | Uint8Array): OperatingError {
  try {
    parseJsonBody(Buffer.from(text as string));
  } catch (error) {
    if (error instanceof OperatingError) return error;
    throw error;
  }
  throw new Error('expected an error');
}

describe('a JSON body', () => {
  it('is parsed like JSON.parse', async () => {
    const readable = fc
      .jsonValue({ maxDepth: 20, stringUnit: 'binary' })
      .map((value) => JSON.stringify(value));
    await fc.assert(
      fc.property(readable, (text) => {
        fc.pre(!/\\u0000|\\ud[89a-f]|__proto__|\d{16}|e\+/i.test(text));
        expect(parse(text)).toEqual(JSON.parse(text));
      }),
    );
  });

  it('is rejected with its cause: its size, or its digits', () => {
    expect(errorOf('[6.02e23]').message).toMatch(/^A number must be within.*even if it has an exponent/);
    expect(errorOf('[99999999999999.99]').message).toMatch(/^The number has more digits/);
  });

  it('is rejected for a digit after very many zeros, which must not take quadratic time', () => {
    const zeros = '0'.repeat(1_000_000);
    expect(errorOf(`[1.${zeros}1]`).code).toBe('out_of_range');
    expect(parse(`[1.${zeros}]`)).toEqual([1]);
  });

  it('may nest up to the limit', () => {
    const nested = (depth: number) => '['.repeat(depth) + ']'.repeat(depth);
    expect(parse(nested(jsonDepthMax))).toBeDefined();
    expect(errorOf(nested(jsonDepthMax + 1)).code).toBe('too_deep');
  });

  it.each([
    ['objects', '{}'],
    ['arrays', '[]'],
    ['numbers', '1'],
    ['small numbers', '0e1'],
    ['strings', '""'],
    ['properties', '{"a":1}'],
  ])('of 8 MiB with nothing but %s is rejected before it is decoded or parsed', (_kind, item) => {
    const items = `${item},`.repeat(Math.floor(batchBodyBytesMax / (item.length + 1))).slice(0, -1);
    const read = vi.spyOn(JSON, 'parse');
    const decode = vi.spyOn(TextDecoder.prototype, 'decode');
    for (const text of [`[${items}]`, `{"changes":[${items}]}`]) expect(errorOf(text).code).toBe('too_large');
    expect(read).not.toHaveBeenCalled();
    expect(decode).not.toHaveBeenCalled();
    vi.restoreAllMocks();
  });

  it('may contain values up to the limit, which all texts of a request share', () => {
    const numbers = (count: number) => Buffer.from(`{"value":[${Array(count).fill(1).join()}]}`);
    const budget = { left: 1_000 };
    parseJsonBody(numbers(600), { budget });
    expect(() => parseJsonBody(numbers(600), { budget })).toThrow(
      expect.objectContaining({ code: 'too_large' }),
    );
    parseJsonBody(numbers(300), { budget });
    expect(parseJsonBody(numbers(jsonValuesMax - 10))).toHaveProperty('value.length', jsonValuesMax - 10);
  });

  it('has as many properties at its top level as a patch may have fields', () => {
    const properties = (count: number) =>
      JSON.stringify(Object.fromEntries(Array.from({ length: count }, (_, at) => [`field${at}`, 1])));
    expect(Object.keys(parse(properties(operationsMax)) as object)).toHaveLength(operationsMax);
    expect(errorOf(properties(operationsMax + 1)).code).toBe('too_large');
  });

  it('has at most 20,000 properties in each object', () => {
    const object = (length: number) => `{${Array.from({ length }, (_, at) => `"k${at}":{"a":1}`).join()}}`;
    expect(parse(`[${object(20_000)},${object(2)}]`)).toHaveLength(2);
    expect(errorOf(`[${object(20_001)}]`).code).toBe('too_large');
  });

  it('ends its strings where JSON.parse does', async () => {
    const part = fc.constantFrom('\\', '\\"', '"', ',', '[', 'x'.repeat(40), ':', 'é');
    const strings = fc.array(fc.array(part, { maxLength: 12 }).map((parts) => parts.join('')));
    await fc.assert(
      fc.property(strings, (value) => void expect(parse(JSON.stringify(value))).toEqual(value)),
    );
  });

  it.each([
    ['arrays', '['.repeat(100_000)],
    ['objects', '{"a":'.repeat(100_000)],
    ['brackets after a string with an escaped quote', `["\\"]",${'['.repeat(100_000)}`],
  ])('with 100,000 nested %s is rejected before it is parsed', (_kind, text) => {
    // The text does not end its brackets: a parser would call it invalid.
    expect(errorOf(text).code).toBe('too_deep');
  });

  it('may contain any number of brackets inside strings', () => {
    expect(parse(`["${'['.repeat(200)}\\\\"]`)).toEqual(['['.repeat(200) + '\\']);
  });

  it.each([
    ['U+0000', '{"operations":[{"value":"a\\u0000b"}]}', 'invalid_value', '/operations/0/value'],
    ['a lone surrogate', '{"a":{"b/c":"\\ud800"}}', 'invalid_value', '/a/b~1c'],
    ['U+0000 in a key', '{"a\\u0000":1}', 'invalid_value', '/a\ufffd'],
    ['a number that overflows', '{"by":1e999}', 'out_of_range', '/by'],
    ['an integer beyond 2^53', '{"a":[9007199254740993]}', 'out_of_range', '/a/0'],
    ['a number with more digits than it can keep', '{"price":99999999999999.99}', 'out_of_range', '/price'],
    ['the same with an exponent', '{"a":[1.5,-9999999999999999e-2]}', 'out_of_range', '/a/1'],
    ['a number that underflows to 0', '{"by":1e-400}', 'out_of_range', '/by'],
    ['a negative number that underflows', '{"a":[0,{"b/c":[1,-0.5E-999]}]}', 'out_of_range', '/a/1/b~1c/1'],
    ['an underflow without an exponent', `[0.${'0'.repeat(400)}1]`, 'out_of_range', '/0'],
    ['an underflow after strings', '{"e1\\"":"1e-400","\\u0062y":1e-400}', 'out_of_range', '/by'],
    ['an underflow after nested values', '{"a":{"b":[1,2]},"c":7,"d":{"e":1e-400}}', 'out_of_range', '/d/e'],
    ['an underflow as the whole body', '1e-400', 'out_of_range', ''],
    ['__proto__', '{"value":{"__proto__":{"admin":true}}}', 'invalid_request', '/value/__proto__'],
    ['an escaped __proto__', '{"\\u005f_proto__":1}', 'invalid_request', '/__proto__'],
  ])('is rejected for %s, with its path', (_what, text, code, path) => {
    const error = errorOf(text);
    expect(error.code).toBe(code);
    expect(error.fields).toMatchObject([{ path, code }]);
  });

  it.each([
    ['invalid JSON', '{'],
    ['an empty string', ''],
    ['a duplicate key', '{"a":1,"b":{"a":1,"a":2}}'],
    ['a key duplicated by an escape', '{"a":1,"\\u0061":2}'],
    ['text after the value', '{} {}'],
  ])('is rejected for %s', (_what, text) => {
    expect(errorOf(text).code).toBe('invalid_request');
  });

  it('is rejected for bytes that are not UTF-8', () => {
    expect(errorOf(new Uint8Array([0x22, 0xff, 0x22])).message).toMatch(/UTF-8/);
  });

  it('may contain any spelling of 0, and the smallest numbers', () => {
    const zeros = `[0,-0,0.0,0e5,0E-400,-0.00e+7,0.${'0'.repeat(400)},"1e-400",5e-324]`;
    expect(parse(zeros)).toEqual(JSON.parse(zeros));
  });

  it('may contain every number that some language writes for a double', async () => {
    const written = [
      '0.10000000000000001',
      '1.10',
      '100e-2',
      '12345678901234.50',
      '2.2250738585072014e-308',
      '0.1',
    ];
    expect(parse(`[${written.join()}]`)).toEqual(written.map(Number));
    const double = fc
      .double({ noNaN: true, noDefaultInfinity: true })
      .filter((one) => !Number.isInteger(one));
    await fc.assert(
      fc.property(double, (value) => {
        for (const text of [String(value), value.toPrecision(17), value.toExponential()])
          expect(parse(`[${text}]`)).toEqual([value]);
      }),
    );
  });

  it('may have keys named constructor and prototype', () => {
    const value = parse('{"constructor":{"prototype":1}}') as object;
    expect(Object.keys(value)).toEqual(['constructor']);
  });

  it('reports at most 20 field errors', () => {
    expect(errorOf(JSON.stringify(Array.from({ length: 100 }, () => '\u0000'))).fields).toHaveLength(20);
  });
});

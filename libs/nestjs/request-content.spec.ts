import { expect, it } from 'vitest';
import { MultipartHash } from './request-content.js';

function digestOf(boundary: string, parts: readonly string[], chunkLength: number, end = '--\r\n') {
  const body = Buffer.from(
    `${parts.map((part) => `--${boundary}\r\n${part}\r\n`).join('')}--${boundary}${end}`,
  );
  const hash = new MultipartHash(boundary);
  for (let at = 0; at < body.length; at += chunkLength) hash.update(body.subarray(at, at + chunkLength));
  return hash.digest();
}

it('gives each list of parts its own digest, whatever the boundary and the chunks are', () => {
  const lists = [[], [''], ['', ''], ['ab'], ['a', 'b'], ['b', 'a'], ['a\r\nb'], ['a--x--'], ['\r\n--', 'a']];
  const digests = lists.map((parts) => {
    const all = ['x', '--', 'a-longer-boundary'].flatMap((boundary) =>
      Array.from({ length: 60 }, (_, index) => digestOf(boundary, parts, index + 1)),
    );
    expect([...new Set(all)]).toEqual([expect.any(String)]);
    return all[0];
  });
  expect(new Set(digests).size).toBe(lists.length);
});

it('has no digest before the last delimiter', () => {
  for (const end of ['', '-', '\r\n']) expect(digestOf('x', ['a'], 1, end)).toBeUndefined();
});

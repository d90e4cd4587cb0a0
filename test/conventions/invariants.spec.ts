// @needs git
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { readText, repositoryRoot, trackedFiles } from './repository.js';

const protocol = 'docs/internals/protocol.md';
const invariants = Array.from({ length: 15 }, (_, index) => `INV-${index + 1}`);
const text = existsSync(join(repositoryRoot, protocol)) ? readText(protocol) : '';

/**
 * The lines about each invariant: from the line that begins with its name to the next such line or heading.
 */
function sections(): Map<string, string> {
  const found = new Map<string, string>();
  let current: string | undefined;
  for (const line of text.split('\n')) {
    const opens = /^[\s|*#-]*(INV-\d+)\b/.exec(line)?.[1];
    if (opens !== undefined) current = opens;
    else if (line.startsWith('#')) current = undefined;
    if (current !== undefined) found.set(current, `${found.get(current) ?? ''}${line}\n`);
  }
  return found;
}

const specsIn = (part: string): string[] =>
  [...part.matchAll(/[\w./-]+\.spec\.ts/g)].map((match) => match[0]);

describe('docs/internals/protocol.md', () => {
  it('lists every invariant', () => {
    if (text === '') return;
    expect([...sections().keys()].sort()).toEqual(expect.arrayContaining([...invariants].sort()));
  });

  it('names an existing test for each invariant', () => {
    const without = [...sections()].filter(([, part]) => specsIn(part).length === 0);
    expect(without.map(([invariant]) => invariant)).toEqual([]);
    expect(specsIn(text).filter((path) => !existsSync(join(repositoryRoot, path)))).toEqual([]);
  });
});

describe('a source file', () => {
  it('cites only existing invariants', () => {
    const citations = trackedFiles()
      .filter((path) => /\.(ts|sql|proto)$/.test(path) && existsSync(join(repositoryRoot, path)))
      .flatMap((path) =>
        [...readText(path).matchAll(/\bINV-\d+\b/g)].map((match) => ({ path, name: match[0] })),
      );
    expect(citations.filter(({ name }) => !invariants.includes(name))).toEqual([]);
  });
});

import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { readText, repositoryRoot } from './repository.js';

interface Mutant {
  readonly rule: string;
  readonly name: string;
  readonly file: string;
  readonly find: string;
  readonly spec: string;
}

const { mutants } = (await import(join(import.meta.dirname, 'mutants.mjs'))) as {
  readonly mutants: readonly Mutant[];
};

it('the source of every mutant occurs exactly once in its file', () => {
  const places = ({ file, find }: Mutant): number => readText(file).split(find).length - 1;
  expect(mutants.filter((mutant) => places(mutant) !== 1).map(({ name }) => name)).toEqual([]);
});

const specs = [...new Set(mutants.map(({ spec }) => spec))];

it('the test file of every mutant exists', () => {
  expect(specs.filter((spec) => !existsSync(join(repositoryRoot, spec)))).toEqual([]);
});

it('no mutant depends on a property test, a simulation seed or a server', () => {
  const isUnitTest = (spec: string): boolean =>
    /^(libs|apps)\//.test(spec) && !/\.(property|it)\./.test(spec);
  expect(specs.filter((spec) => !isUnitTest(spec))).toEqual([]);
});

it('there is a mutant for each invariant, each section with a "Without it" and the client, and no other', () => {
  const protocol = readText('docs/internals/protocol.md');
  const invariants = protocol.match(/INV-\d+/g) ?? [];
  const sections = protocol
    .split(/^## /m)
    .filter((section) => section.includes('**Without it**'))
    .map((section) => section.split(' ')[0]);
  expect(new Set(mutants.map(({ rule }) => rule))).toEqual(new Set([...invariants, ...sections, 'ADR-14']));
});

/**
 * `npm run mutants [-- TEXT]`: applies each mutant, or those with TEXT in their name or rule, and runs the test that must
 * catch it.
 *
 * One vitest runs all tests, so it compiles each module once. A mutant is applied when its file is loaded: no file changes.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { createVitest } from 'vitest/node';
import { mutants } from '../test/conventions/mutants.mjs';
import config from '../vitest.config.ts';
import { root } from './node.mjs';

/** It only ends what would never end. */
const testTimeout = 600_000;

const [text = ''] = process.argv.slice(2);
const chosen = mutants.filter(({ name, rule }) => name.includes(text) || rule === text);
if (chosen.length === 0) throw new Error(`no mutant has "${text}" in its name or as its rule`);

/** The changed source of a file, by its path. */
const mutated = new Map();
const vitest = await createVitest(
  { root, config: false, watch: false, reporters: [{}] },
  {
    ...config,
    // The cache on disk knows a module by the text of its file, which a mutant does not change.
    test: { testTimeout, maxWorkers: 2, isolate: false, fsModuleCache: false },
    plugins: [{ name: 'mutant', enforce: 'pre', load: (path) => mutated.get(path) }],
  },
);
await vitest.standalone();

const literal = (name) => name.replace(/[\\^$.*+?()[\]{}|]/g, '\\$&');

/** Runs the tests of these mutants. */
async function runTests(list) {
  const specifications = [...Map.groupBy(list, ({ spec }) => spec)].map(([spec, ofSpec]) =>
    vitest.getRootProject().createSpecification(join(root, spec), {
      testNamePattern: new RegExp(ofSpec.map(({ test }) => literal(test)).join('|')),
    }),
  );
  await vitest.runTestSpecifications(specifications);
  return specifications.flatMap(({ testModule }) => [...testModule.children.allTests()]);
}

/** The errors of the test while the mutant is applied. */
async function errorsWith(mutant) {
  const path = join(root, mutant.file);
  const parts = readFileSync(path, 'utf8').split(mutant.find);
  if (parts.length !== 2) throw new Error(`${mutant.name}: its text must occur exactly once in ${mutant.file}`);
  mutated.set(path, parts.join(mutant.replace));
  vitest.invalidateFile(path);
  const tests = await runTests([mutant]);
  mutated.delete(path);
  vitest.invalidateFile(path);
  return tests.flatMap((test) => test.result().errors ?? []);
}

/** Any other error, such as a TypeError, may only show that the mutant is badly written. */
const isFailedExpectation = ({ name, message }) =>
  name === 'AssertionError' || /Counterexample|instead of (rejecting|resolving)/.test(message);

let caught = 0;
for (const mutant of chosen) {
  const errors = await errorsWith(mutant);
  const isCaught = errors.some(isFailedExpectation);
  if (isCaught) caught += 1;
  const reason = errors[0]?.message.split('\n')[0].slice(0, 160) ?? 'no test failed';
  console.log(`${isCaught ? 'caught' : 'MISSED'}  ${mutant.rule.padEnd(6)} ${mutant.name}\n        ${reason}`);
}

// This comes last, so it also shows that no mutant has stayed in a compiled module.
const tests = await runTests(chosen);
const broken = chosen.filter(({ spec, test }) => {
  const named = tests.filter(
    ({ module, fullName }) => module.moduleId.endsWith(spec) && fullName.includes(test),
  );
  return named.length === 0 || named.some((one) => one.result().state !== 'passed');
});
for (const { spec, test } of broken) console.log(`does not pass without a mutant: ${spec}: ${test}`);
await vitest.close();

console.log(`mutants caught: ${caught}/${chosen.length}`);
process.exitCode = caught === chosen.length && broken.length === 0 ? 0 : 1;

/**
 * `npm run mutants [-- TEXT]`: applies each planted bug, or those with TEXT in their name or rule, and runs the test that must
 * catch it.
 *
 * One vitest runs all tests, so it compiles each module once. A bug is applied when its file is loaded: no file changes.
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
if (chosen.length === 0) throw new Error(`no planted bug has "${text}" in its name or as its rule`);

/** The changed source of a file, by its path. */
const planted = new Map();
const vitest = await createVitest(
  { root, config: false, watch: false, reporters: [{}] },
  {
    ...config,
    // The cache on disk knows a module by the text of its file, which a planted bug does not change.
    test: { testTimeout, maxWorkers: 2, isolate: false, fsModuleCache: false },
    plugins: [{ name: 'planted-bug', enforce: 'pre', load: (path) => planted.get(path) }],
  },
);
await vitest.standalone();

const literal = (name) => name.replace(/[\\^$.*+?()[\]{}|]/g, '\\$&');

/** Runs the tests of these planted bugs. */
async function runTests(bugs) {
  const specifications = [...Map.groupBy(bugs, ({ spec }) => spec)].map(([spec, ofSpec]) =>
    vitest.getRootProject().createSpecification(join(root, spec), {
      testNamePattern: new RegExp(ofSpec.map(({ test }) => literal(test)).join('|')),
    }),
  );
  await vitest.runTestSpecifications(specifications);
  return specifications.flatMap(({ testModule }) => [...testModule.children.allTests()]);
}

/** The errors of the test while the bug is planted. */
async function errorsWith(bug) {
  const path = join(root, bug.file);
  const parts = readFileSync(path, 'utf8').split(bug.find);
  if (parts.length !== 2) throw new Error(`${bug.name}: its text must occur exactly once in ${bug.file}`);
  planted.set(path, parts.join(bug.replace));
  vitest.invalidateFile(path);
  const tests = await runTests([bug]);
  planted.delete(path);
  vitest.invalidateFile(path);
  return tests.flatMap((test) => test.result().errors ?? []);
}

/** Any other error, such as a TypeError, may only show that the planted bug is badly written. */
const isFailedExpectation = ({ name, message }) =>
  name === 'AssertionError' || /Counterexample|instead of (rejecting|resolving)/.test(message);

let caught = 0;
for (const bug of chosen) {
  const errors = await errorsWith(bug);
  const isCaught = errors.some(isFailedExpectation);
  if (isCaught) caught += 1;
  const reason = errors[0]?.message.split('\n')[0].slice(0, 160) ?? 'no test failed';
  console.log(`${isCaught ? 'caught' : 'MISSED'}  ${bug.rule.padEnd(6)} ${bug.name}\n        ${reason}`);
}

// This comes last, so it also shows that no bug has stayed in a compiled module.
const tests = await runTests(chosen);
const broken = chosen.filter(({ spec, test }) => {
  const named = tests.filter(
    ({ module, fullName }) => module.moduleId.endsWith(spec) && fullName.includes(test),
  );
  return named.length === 0 || named.some((one) => one.result().state !== 'passed');
});
for (const { spec, test } of broken) console.log(`does not pass without a planted bug: ${spec}: ${test}`);
await vitest.close();

console.log(`planted bugs caught: ${caught}/${chosen.length}`);
process.exitCode = caught === chosen.length && broken.length === 0 ? 0 : 1;

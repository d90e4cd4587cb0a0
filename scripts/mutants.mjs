/**
 * `npm run mutants [-- TEXT...]`: applies each mutant, or those with a TEXT in their name or as their rule,
 * and runs the test that must catch it. The last line is `N passed, N failed, 0 skipped`. A mutant passes if
 * an assertion of its test fails, and the test passes without the mutant.
 *
 * A vitest instance runs many mutants, so it compiles each module once. A mutant is applied when its file is
 * loaded: no file changes.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { createVitest } from 'vitest/node';
import { mutants } from '../test/conventions/mutants.mjs';
import config from '../vitest.config.ts';
import { root } from './node.mjs';

/** @import { Vitest } from 'vitest/node' */
/** @typedef {(typeof mutants)[number]} Mutant */

/** One per core of a small machine. */
const instances = 2;
/**
 * The time limit per test file. It only ends what would never end: a file takes about a second, and far
 * longer on a busy machine.
 */
const fileMillisMax = 300_000;

const texts = process.argv.slice(2);
/** @type {(mutant: Mutant, text: string) => boolean} */
const matches = ({ name, rule }, text) => name.includes(text) || rule === text;
for (const text of texts)
  if (!mutants.some((mutant) => matches(mutant, text)))
    throw new Error(`no mutant has "${text}" in its name or as its rule`);
const chosen = mutants.filter((mutant) => texts.length === 0 || texts.some((text) => matches(mutant, text)));

/** @param {string} name */
const literal = (name) => name.replace(/[\\^$.*+?()[\]{}|]/g, '\\$&');

/**
 * Runs the tests of these mutants. Returns the tests, and the errors outside of tests.
 *
 * @param {Vitest} vitest
 * @param {readonly Mutant[]} list
 */
async function runTests(vitest, list) {
  const specifications = [...Map.groupBy(list, ({ spec }) => spec)].map(([spec, ofSpec]) =>
    vitest.getRootProject().createSpecification(join(root, spec), {
      testNamePattern: new RegExp(ofSpec.map(({ test }) => literal(test)).join('|')),
    }),
  );
  // The timeout of a test cannot end an endless loop. A second cancellation kills the worker process.
  /** @type {Error[]} */
  const errors = [];
  const watchdog = setTimeout(() => {
    errors.push(new Error('the test did not end in time'));
    for (let count = 0; count < 2; count += 1) void vitest.cancelCurrentRun('keyboard-input');
  }, fileMillisMax * specifications.length);
  const { unhandledErrors } = await vitest.runTestSpecifications(specifications);
  clearTimeout(watchdog);
  const modules = specifications.flatMap(({ testModule }) => testModule ?? []);
  return {
    // After a cancellation, the results can be those of an earlier run.
    tests: errors.length > 0 ? [] : modules.flatMap((module) => [...module.children.allTests()]),
    errors: [
      ...errors,
      ...modules.flatMap((module) => module.errors()),
      .../** @type {Error[]} */ (unhandledErrors),
    ],
  };
}

/**
 * Another error may only show that the mutant is badly written, also if an assertion reports it.
 *
 * @param {{ name?: string, message: string }} error
 */
const isFailedAssertion = ({ name, message }) =>
  (name === 'AssertionError' || message.includes('instead of rejecting')) &&
  !/TypeError|ReferenceError|instead of resolving/.test(message);

/**
 * @param {Vitest} vitest
 * @param {Map<string, string>} mutated the changed source of a file, by its path
 * @param {Mutant} mutant
 */
async function tryMutant(vitest, mutated, mutant) {
  const path = join(root, mutant.file);
  const parts = readFileSync(path, 'utf8').split(mutant.find);
  if (parts.length !== 2) return { isCaught: false, reason: `its text must occur once in ${mutant.file}` };
  mutated.set(path, parts.join(mutant.replace));
  vitest.invalidateFile(path);
  const { tests, errors } = await runTests(vitest, [mutant]);
  mutated.delete(path);
  vitest.invalidateFile(path);
  const ofTests = tests.flatMap((test) => test.result().errors ?? []);
  const assertion = ofTests.find(isFailedAssertion);
  const reason = (assertion ?? ofTests[0] ?? errors[0])?.message.split('\n')[0]?.slice(0, 160);
  return { isCaught: assertion !== undefined, reason: reason ?? 'no test failed' };
}

/**
 * Takes mutants from the queue until it is empty. Returns those that passed.
 *
 * @param {Mutant[]} queue
 */
async function runInstance(queue) {
  const mutated = new Map();
  const vitest = await createVitest(
    { root, config: false, watch: false, reporters: [{}] },
    {
      ...config,
      // The cache on disk knows a module by the text of its file, which a mutant does not change.
      test: {
        testTimeout: fileMillisMax,
        hookTimeout: fileMillisMax,
        maxWorkers: 1,
        isolate: false,
        fsModuleCache: false,
      },
      plugins: [{ name: 'mutant', enforce: 'pre', load: (path) => mutated.get(path) }],
    },
  );
  await vitest.standalone();
  /** @type {Mutant[]} */
  const tried = [];
  const caught = new Set();
  for (let mutant = queue.shift(); mutant; mutant = queue.shift()) {
    const { isCaught, reason } = await tryMutant(vitest, mutated, mutant);
    tried.push(mutant);
    if (isCaught) caught.add(mutant);
    console.log(
      `${isCaught ? 'caught' : 'MISSED'}  ${mutant.rule.padEnd(6)} ${mutant.name}\n        ${reason}`,
    );
  }

  // This comes last, so it also shows that no mutant has stayed in a compiled module.
  const { tests, errors } = await runTests(vitest, tried);
  await vitest.close();
  for (const { message } of errors) console.log(`error without a mutant: ${message}`);
  return tried.filter((mutant) => {
    const { spec, test } = mutant;
    const named = tests.filter(
      ({ module, fullName }) => module.moduleId.endsWith(spec) && fullName.includes(test),
    );
    const passes = named.length > 0 && named.every((one) => one.result().state === 'passed');
    if (!passes) console.log(`is missing, or fails without a mutant: ${spec}: ${test}`);
    return passes && caught.has(mutant);
  });
}

const queue = [...chosen];
const runs = Array.from({ length: Math.min(instances, chosen.length) }, () => runInstance(queue));
const passed = (await Promise.all(runs)).flat();
const failed = chosen.filter((mutant) => !passed.includes(mutant));
for (const { name } of failed) console.log(`failed: mutant "${name}"`);
console.log(`${passed.length} passed, ${failed.length} failed, 0 skipped`);
process.exitCode = failed.length === 0 ? 0 : 1;

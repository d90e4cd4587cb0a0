/**
 * Which tests each command runs. The name and the place of a file decide it.
 *
 *     NAME.spec.ts        `npm test`, in the short size
 *     NAME.gate.spec.ts   the gate, in the short size
 *     NAME.long.spec.ts   neither
 *
 * `npm run test:long` runs every file once, in the full size. See `test/scenario-size.ts`.
 * `npm run test:search` runs some of them with new seeds and releases. See `test/search.ts`.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { root } from './node.mjs';

/**
 * The name of a project in vitest.config.ts begins with its suite. The suites run one after another, because
 * tests with real servers need the machine for themselves.
 */
const suites = ['in-memory', 'adapters', 'integration', 'packages', 'containers'];

/**
 * A folder, or a `.gate` or `.long` file, below `test` with one of these names is a part. Other files are in
 * the part of their suite.
 */
const namedParts = [
  'seeds',
  'faults',
  'strong',
  'histories',
  'distance',
  'lifecycle',
  'retention',
  'power-cut',
  'browsers',
  'tour',
  'nest-versions',
  'drills-1',
  'drills-2',
];

/** @type {Record<string, readonly string[]>} the parts that run a command */
export const commandParts = {
  mutants: ['npm', 'run', 'mutants'],
  'shared-requests': [
    'env',
    'ATOLL_SHARE_ALL_CALLS=1',
    'npm',
    'run',
    'test:one',
    '--',
    'test/api/',
    'libs/client/',
  ],
  upgrade: ['node', 'scripts/run.mjs', 'test:upgrade'],
  'upgrade-since-first': ['node', 'scripts/run.mjs', 'test:upgrade', '--since', 'a5923f20'],
  // It needs cgroup v1, which the machines of the nightly job do not have.
  kubernetes: ['node', 'scripts/run.mjs', 'test:kubernetes'],
};

/** The parts of `npm run test:long`. Each takes at most 30 minutes on two cores. */
export const longParts = [...suites, ...namedParts, ...Object.keys(commandParts)];

/** The parts of `npm run test:search`: those for which `selectSearches` finds files. */
export const searchParts = [
  ...suites,
  'seeds',
  'faults',
  'histories',
  'lifecycle',
  'browsers',
  'nest-versions',
];

/**
 * `test`, `gate` or `long`. The examples have their own `npm test`, so their files have no suffix.
 *
 * @param {string} file
 */
function tierOf(file) {
  return file.startsWith('examples/') ? 'long' : (/\.(gate|long)\.spec\.ts$/.exec(file)?.[1] ?? 'test');
}

/**
 * @param {string} file
 * @param {string} suite
 */
function partOf(file, suite) {
  const names = file.startsWith('test/')
    ? file.split('/').map((name) => name.replace(/\.(gate|long)\..*/, ''))
    : [];
  return names.find((name) => namedParts.includes(name)) ?? suite;
}

/**
 * What a file of `npm test` needs besides Node. Its first line declares that, as in `// @needs git shell`.
 *
 * @param {string} file
 * @returns {string[]} keys of the result of `findUnmetNeeds`
 */
export function needsOf(file) {
  return /^\/\/ @needs (.+)/.exec(readFileSync(join(root, file), 'utf8'))?.[1]?.split(' ') ?? [];
}

/**
 * The suites of a selection, with the files to run. Suites without files are left out.
 *
 * @param {readonly { projectName: string, file: string }[]} listed all test files, from `vitest list`
 * @param {string} selection `test`, `gate`, or one of `longParts`
 * @returns {{ suite: string, files: string[] }[]}
 */
export function selectTests(listed, selection) {
  return suites.flatMap((suite) => {
    const files = listed
      .filter(({ projectName }) => projectName.split(':')[0] === suite)
      .map(({ file }) => file)
      .filter((file) => tierOf(file) === selection || partOf(file, suite) === selection);
    return files.length === 0 ? [] : [{ suite, files }];
  });
}

/**
 * Like `selectTests`, but only the files that a search changes: those that import fast-check, or a module
 * whose name ends with `search`.
 *
 * @type {typeof selectTests}
 */
export function selectSearches(listed, part) {
  const searches = /^(import|}).* from '(fast-check|.*search\.js)';$/m;
  return selectTests(listed, part).flatMap(({ suite, files: all }) => {
    const files = all.filter((file) => searches.test(readFileSync(join(root, file), 'utf8')));
    return files.length === 0 ? [] : [{ suite, files }];
  });
}

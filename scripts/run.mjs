/**
 * `node scripts/run.mjs NAME [ARGUMENT...]` runs a row of the table below.
 * Each script of package.json is this command. Rarely used names have no npm script.
 *
 * This file must also run on an old Node, and before `npm ci`. So node.mjs is its only static import.
 */
import {
  buildInChild,
  endWithParent,
  npmCommand,
  root,
  runChild,
  runInThisProcess,
  prepareProcess,
} from './node.mjs';

const cli = 'apps/demo/dist/main.js';
const vitest = 'node_modules/vitest/vitest.mjs';

// Steps that come before a program. Each prints its own errors, and returns whether it succeeded.
const buildAll = () => buildInChild();
const buildPrograms = () => buildInChild('--programs');
const findServers = async () => (await import('./programs.mjs')).hasPrograms();
async function buildBoard() {
  process.stderr.write('building examples/board\n');
  return (await runChild(...npmCommand(['run', '--silent', 'build']), { cwd: 'examples/board' })) === 0;
}

/** @typedef {{ run: string, first?: (() => Promise<boolean>)[], env?: Record<string, string> }} Script */

/**
 * `run` is a module with its first arguments. It runs in this process, after the steps in `first`.
 *
 * @type {Record<string, Script>}
 */
const scripts = {
  start: { run: `${cli} tour`, first: [buildPrograms] },
  'start:dev': { run: `${cli} nest`, first: [findServers, buildPrograms] },
  'start:debug': { run: `${cli} nest --inspect us`, first: [findServers, buildPrograms] },
  board: { run: 'examples/board/dist/demo/main.js', first: [buildAll, buildBoard] },

  build: { run: 'scripts/build.mjs' },
  check: { run: 'scripts/check.mjs' },
  lint: { run: 'scripts/check.mjs lint' },
  format: {
    run: 'node_modules/prettier/bin/prettier.cjs --write . --cache --cache-location node_modules/.cache/atoll-prettier.json',
  },
  pack: { run: 'scripts/pack.mjs' },
  // For an install from a Git URL, npm runs `prepare`, and pnpm runs `publish`. Neither uploads anything.
  // pnpm would also run `prepack`, but npm runs that before each `npm run pack`.
  prepare: { run: 'scripts/prepare.mjs' },
  publish: { run: 'scripts/prepare.mjs' },
  release: { run: 'scripts/release/main.mjs' },
  'missing-packages': { run: 'scripts/missing-packages.mjs' },

  test: { run: 'scripts/test.mjs' },
  'test:gate': { run: 'scripts/test.mjs --gate' },
  'test:long': { run: 'scripts/test.mjs --long' },
  'test:search': { run: 'scripts/test.mjs --search' },
  'test:one': { run: `${vitest} run`, first: [buildAll] },
  'test:watch': { run: `${vitest} watch --project=in-memory:*` },
  'test:upgrade': { run: 'test/dist/compatibility/upgrade-main.js', first: [buildAll] },
  'test:kubernetes': { run: 'test/dist/kubernetes/main.js', first: [buildAll] },
  'record-formats': {
    run: `${vitest} run test/compatibility`,
    first: [buildAll],
    env: { ATOLL_RECORD_FORMATS: '1' },
  },
  mutants: { run: 'scripts/mutants.mjs' },
  sim: { run: 'test/dist/simulation/sim-main.js', first: [buildAll] },
  'sim:client': { run: 'test/dist/client-simulation/main.js', first: [buildAll] },
  bench: { run: 'test/dist/bench/main.js', first: [buildAll] },
  histories: { run: 'test/dist/histories/main.js', first: [buildAll] },
};

function help() {
  const rows = Object.entries(scripts).map(([name, { run, first = [], env = {} }]) => {
    const command = [...Object.entries(env).map((variable) => variable.join('=')), run].join(' ');
    return `  ${name.padEnd(18)}${[...first.map((step) => step.name), command].join(', then ')}\n`;
  });
  return `usage: node scripts/run.mjs NAME [ARGUMENT...]
\`npm run NAME\` does the same for the names in package.json.

${rows.join('')}
buildAll builds what has changed, and buildPrograms leaves out the tests. findServers finds or installs
Postgres, Java and Maven. prepare runs only for an install from a Git URL.
`;
}

/**
 * @param {Script} script
 * @param {readonly string[]} args
 */
async function runScript({ run, first = [], env }, args) {
  // A killed npm cannot pass a signal on.
  if (process.env.npm_lifecycle_event !== undefined) endWithParent();
  prepareProcess();
  process.chdir(root);
  Object.assign(process.env, env);
  for (const step of first) {
    if (await step()) continue;
    process.exitCode = 1;
    return;
  }
  const [program = '', ...firstArgs] = run.split(' ');
  await runInThisProcess(program, [...firstArgs, ...args]);
}

/** npm also runs `prepare` after `npm ci`. It sets this variable to a folder only when it packs it. */
async function isBeingPacked() {
  const { existsSync, realpathSync } = await import('fs');
  const packed = process.env.npm_package_resolved ?? '';
  return existsSync(packed) && realpathSync(packed) === root;
}

const [name = '--help', ...args] = process.argv.slice(2);
const script = new Map(Object.entries(scripts)).get(name);
if (name === '--help') process.stdout.write(help());
else if (name === 'prepare' && !(await isBeingPacked())) process.exitCode = 0;
else if (script !== undefined) await runScript(script, args);
else {
  process.stderr.write(`There is no script "${name}".\n${help()}`);
  process.exitCode = 2;
}

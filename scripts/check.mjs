/**
 * `npm run check`: lint, types, folder rules, format and `buf lint`. Runs as many steps at the same time as
 * there are cores. An argument selects the steps whose names begin with it.
 *
 * Prints the output of failed steps. The last line has the number of passed steps and the duration.
 */
import { spawn } from 'node:child_process';
import { availableParallelism } from 'node:os';
import { join } from 'node:path';
import { compiler } from './build.mjs';
import { root } from './node.mjs';

/** @param {string[]} path */
const tool = (...path) => join(root, 'node_modules', ...path);
/** @param {string[]} path */
const cache = (...path) => tool('.cache', ...path);

/** The longest first, which shortens the whole run. */
const steps = [
  {
    name: 'format',
    args: [
      tool('prettier', 'bin', 'prettier.cjs'),
      ...[
        '--check',
        '.',
        '--log-level',
        'warn',
        '--cache',
        '--cache-location',
        // Not the default file, which each run of Prettier without `--cache` deletes.
        cache('atoll-prettier.json'),
      ],
    ],
  },
  { name: 'lint', args: [tool('oxlint', 'bin', 'oxlint'), '--disable-nested-config', '--deny-warnings'] },
  { name: 'types', args: [compiler, '-b', '--pretty', 'false'] },
  {
    // `nest build` compiles the libraries with the options of the region.
    name: 'types for Nest',
    args: [compiler, '-p', 'tsconfig.nest.json', '--noEmit', '--tsBuildInfoFile', cache('nest.tsbuildinfo')],
  },
  {
    name: 'folder rules',
    args: [
      tool('dependency-cruiser', 'bin', 'dependency-cruiser.mjs'),
      '--output-type',
      'err',
      'libs',
      'apps',
      'test',
    ],
  },
  { name: 'proto files', args: [tool('@bufbuild', 'buf', 'bin', 'buf'), 'lint', 'libs/api/proto'] },
].filter(({ name }) => name.startsWith(process.argv[2] ?? ''));

/** The output is buffered, so it must not contain colours. */
const { FORCE_COLOR: _, ...environment } = process.env;
const plain = { ...environment, NO_COLOR: '1' };

/** @param {number} started */
const secondsSince = (started) => ((performance.now() - started) / 1000).toFixed(1);

/** @param {{ name: string, args: string[] }} step */
async function runStep({ name, args }) {
  const started = performance.now();
  const child = spawn(process.execPath, args, { cwd: root, env: plain });
  /** @type {Buffer[]} */
  const output = [];
  child.stdout.on('data', (chunk) => output.push(chunk));
  child.stderr.on('data', (chunk) => output.push(chunk));
  const code = await new Promise((resolve) => child.once('close', (exitCode) => resolve(exitCode ?? 1)));
  const passed = code === 0;
  if (!passed) process.stdout.write(`\n-- ${name}\n${Buffer.concat(output).toString('utf8').trimEnd()}\n\n`);
  process.stdout.write(
    `${name.padEnd(14)} ${secondsSince(started).padStart(6)} s  ${passed ? 'passed' : 'FAILED'}\n`,
  );
  return passed;
}

const started = performance.now();
const waiting = [...steps];
let passed = 0;

async function worker() {
  for (let step = waiting.shift(); step !== undefined; step = waiting.shift()) {
    if (await runStep(step)) passed += 1;
  }
}

await Promise.all(Array.from({ length: Math.max(2, availableParallelism()) }, worker));
const failed = steps.length - passed;
process.stdout.write(`check: ${passed} steps passed, ${failed} failed, ${secondsSince(started)} s\n`);
process.exitCode = failed === 0 ? 0 : 1;

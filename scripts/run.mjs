/** `node scripts/run.mjs dist/path/to/main.js args...`: builds if sources changed, then runs the program. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { root, runChild, runInThisProcess } from './node.mjs';

/** Builds in a process of its own, because the bundler keeps its memory and its signal handlers. Returns whether it succeeded. */
export async function build({ onlyPrograms = false } = {}) {
  const args = ['scripts/launch.mjs', 'scripts/build.mjs', ...(onlyPrograms ? ['--programs'] : [])];
  return (await runChild(process.execPath, args, { cwd: root })) === 0;
}

export async function run(target, args) {
  if (!(await build({ onlyPrograms: target.startsWith('apps/') }))) {
    process.exitCode = 1;
    return;
  }
  const program = join(root, target);
  if (!existsSync(program)) {
    process.stderr.write(`no such program: ${target}\n`);
    process.exitCode = 2;
    return;
  }
  process.setSourceMapsEnabled(true);
  await runInThisProcess(program, args);
}

if (process.argv[1] === import.meta.filename) {
  const [target, ...args] = process.argv.slice(2);
  if (target === undefined) {
    process.stderr.write('usage: node scripts/run.mjs dist/path/to/main.js [args...]\n');
    process.exitCode = 2;
  } else await run(target, args);
}

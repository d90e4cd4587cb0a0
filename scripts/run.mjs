/** `node scripts/run.mjs dist/path/to/main.js args...`: builds if sources changed, then runs the program. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { buildIfNeeded, buildPrograms } from './build.mjs';
import { root, runInstead } from './node.mjs';

export async function run(target, args) {
  try {
    await (target.startsWith('apps/') ? buildPrograms() : buildIfNeeded());
  } catch (error) {
    process.stderr.write(`build failed: ${error.message}\n`);
    process.exitCode = 1;
    return;
  }
  const program = join(root, target);
  if (!existsSync(program)) {
    process.stderr.write(`no such program: ${target}\n`);
    process.exitCode = 2;
    return;
  }
  await runInstead(process.execPath, ['--enable-source-maps', program, ...args]);
}

if (process.argv[1] === import.meta.filename) {
  const [target, ...args] = process.argv.slice(2);
  if (target === undefined) {
    process.stderr.write('usage: node scripts/run.mjs dist/path/to/main.js [args...]\n');
    process.exitCode = 2;
  } else await run(target, args);
}

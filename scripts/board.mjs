/** `npm run board`: builds examples/board, and starts it with two regions in memory. */
import { join } from 'node:path';
import { npmCommand, root, runChild, runInThisProcess } from './node.mjs';
import { build } from './run.mjs';

const board = join(root, 'examples', 'board');

async function buildBoard() {
  process.stderr.write('building examples/board\n');
  return (await runChild(...npmCommand(['run', '--silent', 'build']), { cwd: board })) === 0;
}

if ((await build()) && (await buildBoard()))
  await runInThisProcess(join(board, 'dist', 'demo', 'main.js'), []);
else process.exitCode = 1;

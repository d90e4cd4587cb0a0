/** `npm run board`: builds examples/board, and starts it with two regions in memory. */
import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { buildIfNeeded } from './build.mjs';
import { root, runInstead } from './node.mjs';

const board = join(root, 'examples', 'board');

await buildIfNeeded();
process.stderr.write('building examples/board\n');
const { status } = spawnSync('npm', ['run', '--silent', 'build'], { cwd: board, stdio: 'inherit' });
if (status === 0) await runInstead(process.execPath, [join(board, 'dist', 'demo', 'main.js')]);
else process.exitCode = 1;

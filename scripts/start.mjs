/** `npm start`, `npm run start:dev` and `npm run drills`: runs a command of the CLI. */
import { hasPrograms } from './programs.mjs';
import { run } from './run.mjs';

const args = process.argv.slice(2);
// The tour also runs without servers. For other commands, missing programs are reported before the build.
if (args[0] === 'tour' || (await hasPrograms())) await run('apps/demo/dist/main.js', args);

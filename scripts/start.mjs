/** `npm start` and `npm run start:dev`: provides the programs that regions need, and then runs a command of the CLI. */
import { hasPrograms } from './programs.mjs';
import { run } from './run.mjs';

if (await hasPrograms()) await run('apps/demo/dist/main.js', process.argv.slice(2));

import { runCli } from '@atoll/cli/run-cli.js';
import { cliOptions } from './cli-options.js';

await runCli(cliOptions);

/**
 * Checks the setup of a region, where its processes would run. `atoll doctor --settings FILE` starts this
 * program too.
 */

import { parseArgs } from 'node:util';
import { checkDeployment, formatResults } from './checks/check-deployment.js';
import { exitWhenWritten } from './exit-when-written.js';
import { replaceLookups } from './host-lookups.js';

/**
 * The checks have shorter limits of their own. This limit ends what has none, such as a schema that never
 * loads.
 */
const millisMax = 60_000;

function exitWith(exitCode: number, message: string): Promise<never> {
  process.stderr.write(`${message}\n`);
  return exitWhenWritten(exitCode);
}

async function readFlags(): Promise<{ readonly settings?: string; readonly output: string }> {
  const usage = 'the options are --settings FILE, and --output text or json';
  try {
    const { values } = parseArgs({
      options: { settings: { type: 'string' }, output: { type: 'string', default: 'text' } },
    });
    return ['text', 'json'].includes(values.output) ? values : await exitWith(2, usage);
  } catch (error) {
    return exitWith(2, `${(error as Error).message}; ${usage}`);
  }
}

const { settings, output } = await readFlags();
setTimeout(() => void exitWith(1, `the checks did not finish within ${millisMax / 1000} s`), millisMax);
replaceLookups();
const checks = await checkDeployment(process.env, settings);
const healthy = checks.every(({ result }) => result !== 'failed');
process.stdout.write(
  output === 'json' ? `${JSON.stringify({ healthy, checks }, null, 2)}\n` : formatResults(checks),
);
await exitWhenWritten(healthy ? 0 : 1);

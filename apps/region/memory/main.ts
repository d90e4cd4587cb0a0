/**
 * The program of `atoll dev` without `--servers`: all regions in this process, with their data in its memory.
 *
 * It is no entry for production. It listens only on the loopback address, and ends when its standard input does.
 */
import { enableCompileCache } from 'node:module';
import { dirname, join } from 'node:path';
import { createJsonLog, type Log } from '@atoll/adapters/metrics/json-log.js';
import { parseJson } from '@atoll/core/encoding/parse-json.js';
import { cleanUpStack } from '@atoll/devstack/processes/cleanup.js';
import type { MemoryPlan } from '@atoll/devstack/regions/start-memory-regions.js';
import { nameSourcesInStacks } from '../name-sources-in-stacks.js';
import { exitOnUnexpectedError, packageVersion } from '../program.js';

const logOf = (common: Readonly<Record<string, string>>): Log =>
  createJsonLog({
    level: 'info',
    common,
    write: (line) => void process.stderr.write(line),
    now: () => new Date(),
  });

const { ATOLL_MEMORY_PLAN: planText, ATOLL_TOKENS: tokens, ATOLL_DEPLOYMENT: deployment } = process.env;
if (planText === undefined) {
  process.stderr.write('this program stores nothing, and only `atoll dev` starts it; a region is main.js\n');
  process.exit(2);
}
// At an exit, Node writes its compile cache.
process.once('SIGTERM', () => process.exit(0));
const plan = parseJson(planText) as MemoryPlan;
// `atoll dev` was killed, and has left its files.
process.stdin
  .once(
    'close',
    () => void cleanUpStack(dirname(plan.descriptor.controlSocket)).finally(() => process.exit(0)),
  )
  .resume();
nameSourcesInStacks(import.meta.dirname);
exitOnUnexpectedError(logOf({}));
enableCompileCache(join(import.meta.dirname, 'compile-cache'));
const { serveMemoryStack } = await import('./memory-stack.js');
await serveMemoryStack(plan, {
  tokens,
  deployment,
  version: packageVersion(),
  logOf: (region) => logOf({ region }),
});
process.stdout.write(`${JSON.stringify({ ready: true })}\n`);

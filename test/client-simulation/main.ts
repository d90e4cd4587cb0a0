/** `npm run sim:client -- [--seed N] [--seeds COUNT]`. For one seed, it prints the scenario and each call. */
import { parseArgs } from 'node:util';
import { describeCall } from './checks.js';
import { runScenario } from './run-scenario.js';
import { violationsOfSeeds } from './run-seeds.js';
import { drawScenario } from './scenario.js';

const { values } = parseArgs({
  options: { seed: { type: 'string', default: '1' }, seeds: { type: 'string', default: '1' } },
});
const [first, count] = [Number(values.seed), Number(values.seeds)];
if (!Number.isSafeInteger(first) || !Number.isSafeInteger(count) || count < 1)
  throw new Error('usage: npm run sim:client -- [--seed N] [--seeds COUNT]');

if (count === 1) {
  const { history } = await runScenario(drawScenario(first));
  console.log(history.calls.map(describeCall).join('\n'));
  console.dir(history.scenario, { depth: null, breakLength: 200 });
}
let violations = 0;
for await (const line of violationsOfSeeds(first, count)) {
  console.log(`FAILED ${line}`);
  violations += 1;
}
console.log(`${violations} violations in ${count} seeds`);
if (violations > 0) process.exitCode = 1;

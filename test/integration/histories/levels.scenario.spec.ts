import { afterAll, beforeAll, describe, expect, inject, it } from 'vitest';
import { fieldModels } from '@atoll/checkers/consistency/field-model.js';
import {
  checkCausalityByVersion,
  checkSessionsByVersion,
} from '@atoll/checkers/consistency/version-order.js';
import { checkValueOrder } from '@atoll/checkers/consistency/value-order.js';
import type { History } from '@atoll/checkers/history/history-line.js';
import { faultPlans, normalDelay, shortFaultPlan, type FaultStep } from '../../histories/fault-plans.js';
import { checkHistory, historyPlans, type HistoryPlan } from '../../histories/level-plans.js';
import { buildPorcupine, type Porcupine } from '../../histories/porcupine-program.js';
import { recordHistories } from '../../histories/record-history.js';
import { withStaleRead } from '../../histories/stale-read.js';
import { compiledModule } from '../../paths.js';
import { isFullSize, itInFullSize, sized } from '../../scenario-size.js';
import { openFaultHarness, type FaultHarness } from '../faults/fault-harness.js';

const minute = 60_000;
const regions = ['us', 'eu', 'ap'];
const seed = Number(process.env['ATOLL_SEED'] ?? Math.floor(Math.random() * 1_000_000));

interface Load {
  readonly clients: number;
  readonly operations: number;
  readonly perSecond: number;
}

const millisMax = sized({ short: 10_000, full: 4 * minute });
/** Recordings continue until this many operations are done. With fewer, sessions may never read what they have written. */
const operationsMin = 500;
const successesMin = 60;

/** The session history is the largest, because most clients use this level. */
const loadOf = ({ level }: HistoryPlan): Load => {
  if (!isFullSize) return { clients: 12, operations: 1_000, perSecond: 100 };
  if (level === 'session') return { clients: 48, operations: 50_000, perSecond: 500 };
  return { clients: 32, operations: 20_000, perSecond: 200 };
};

interface Scenario {
  readonly name: string;
  readonly steps: readonly FaultStep[];
  readonly plans: readonly HistoryPlan[];
}

const strongPlans = historyPlans.filter(({ level }) => level === 'strong');
const otherPlans = historyPlans.filter(({ level }) => level !== 'strong');

const scenarios: readonly Scenario[] = sized({
  short: [{ name: 'one fault of each kind', steps: shortFaultPlan, plans: historyPlans }],
  full: [
    { name: 'cut and delayed links', steps: faultPlans.links, plans: otherPlans },
    { name: 'killed and paused processes', steps: faultPlans.processes, plans: otherPlans },
    { name: 'cut and delayed links', steps: faultPlans.links, plans: strongPlans },
    { name: 'killed and paused processes', steps: faultPlans.processes, plans: strongPlans },
    { name: 'handovers', steps: faultPlans.handovers, plans: strongPlans },
  ],
});

let harness: FaultHarness;
let porcupine: Porcupine | undefined;

beforeAll(async () => {
  porcupine = await buildPorcupine();
  harness = await openFaultHarness(inject('devStack'), {
    regions,
    latency: { default: normalDelay, links: {} },
    declaration: compiledModule('histories/declaration.js'),
  });
}, 5 * minute);
afterAll(async () => {
  await porcupine?.close();
  await harness?.close();
});

describe.each(scenarios)('with $name', ({ name, steps, plans }) => {
  const histories = new Map<HistoryPlan, History>();

  beforeAll(
    async () => {
      console.log(`histories of ${plans.map((plan) => plan.name).join(', ')}: ATOLL_SEED=${seed}`);
      const requests = plans.map((plan) => {
        const run = `${plan.name}-${name.replaceAll(' ', '-')}-${seed}`;
        return { plan, run, operationsMin, ...loadOf(plan) };
      });
      const recorded = await recordHistories(requests, { harness, faults: steps, seed, millisMax });
      for (const [index, plan] of plans.entries()) histories.set(plan, recorded[index] as History);
    },
    millisMax + 4 * minute,
  );

  it.each(plans.map((plan) => ({ name: plan.name, plan })))(
    '$name: a history of concurrent clients keeps the guarantees of its level',
    async ({ plan }) => {
      const history = histories.get(plan) as History;
      expect(checkHistory(plan, history, regions.length).examples).toEqual([]);
      expect(history.operations.filter(({ outcome }) => outcome === 'ok').length).toBeGreaterThan(
        successesMin,
      );
      expect(history.finals.length).toBeGreaterThan(0);
      if (plan.level === 'session' || plan.level === 'causal') expectStaleReadIsFound(history);
      if (plan.level === 'strong' && porcupine !== undefined)
        expect(await porcupine.check(history.operations)).toMatchObject({ notLinearizable: 0, tooHard: 0 });
    },
    5 * minute,
  );
});

/** Checks the checkers: they report a stale read that is planted in the history. */
function expectStaleReadIsFound({ operations }: History): void {
  const changed = withStaleRead(operations);
  for (const scope of ['session', 'causal'] as const) {
    const anomalies = (lines: History['operations']) =>
      checkValueOrder(lines, fieldModels(lines), scope).length;
    expect(anomalies(changed), scope).toBeGreaterThan(anomalies(operations));
  }
}

/** Anomalies of clients without session tokens, counted by each checker as if every client were a session. */
function countAnomalies({ operations }: History): Readonly<Record<string, number>> {
  const lines = operations.map((line) => ({ ...line, session: `p${line.process}` }));
  return {
    'sessions by version': checkSessionsByVersion(lines).length,
    'causality by version': checkCausalityByVersion(lines).length,
    'by value': (['session', 'causal'] as const).flatMap((scope) =>
      checkValueOrder(lines, fieldModels(lines), scope),
    ).length,
  };
}

// The short size checks the same with a planted stale read: see `expectStaleReadIsFound`.
itInFullSize(
  'without session tokens, the same faults cause anomalies that every checker finds',
  async () => {
    const plan = historyPlans.find(({ name }) => name === 'eventual') as HistoryPlan;
    const load: Load = { clients: 72, operations: 4_000, perSecond: 800 };
    let anomalies: Readonly<Record<string, number>> = {};
    // Whether a client reads at the moment of a cut is a matter of chance.
    for (let attempt = 1; attempt <= 5; attempt += 1) {
      const request = { plan, run: `control-${seed}-${attempt}`, operationsMin, ...load };
      const [history] = await recordHistories([request], {
        harness,
        faults: faultPlans.links,
        seed: seed + attempt,
        millisMax,
      });
      anomalies = countAnomalies(history as History);
      if (Math.min(...Object.values(anomalies)) > 0) break;
    }
    for (const [checker, count] of Object.entries(anomalies)) expect(count, checker).toBeGreaterThan(0);
  },
  10 * minute,
);

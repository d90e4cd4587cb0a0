import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { fieldModels } from '@atoll/demo/consistency-checker/field-model.js';
import {
  checkCausalityByVersion,
  checkSessionsByVersion,
} from '../../histories/consistency/version-order.js';
import { checkValueOrder } from '../../histories/consistency/value-order.js';
import type { History } from '@atoll/demo/consistency-checker/history-line.js';
import { faultPlans, normalDelay, type FaultStep } from '../../histories/fault-plans.js';
import { checkHistory, historyPlans, type HistoryPlan } from '../../histories/level-plans.js';
import { buildPorcupine, type Porcupine } from '../../histories/porcupine-program.js';
import { recordHistories, type HistoryRequest } from '../../histories/record-history.js';
import { withStaleRead } from '../../histories/stale-read.js';
import { compiledModule } from '../../paths.js';
import { sized } from '../../scenario-size.js';
import { seed } from '../../search.js';
import { openFaultHarness, type FaultHarness } from '../faults/fault-harness.js';
import { sharedStack } from '../shared-stack.js';

const minute = 60_000;
const regions = ['us', 'eu', 'ap'];

/**
 * Recordings continue until this many operations are done. With fewer, sessions may never read what they have
 * written.
 */
const operationsMin = 400;
const successesMin = 60;

/**
 * Clients without session tokens that share two entities. Their history shows that the checkers find
 * anomalies.
 */
const control: HistoryPlan = {
  ...historyPlans.find(({ name }) => name === 'eventual')!,
  name: 'control',
  kinds: ['note', 'tags'],
  limits: { liveMin: 1, operationsMax: 400, inFlightMax: 64 },
};

interface Scenario {
  readonly name: string;
  readonly steps: readonly FaultStep[];
  readonly plans: readonly HistoryPlan[];
  /** Without the time that the steps take. */
  readonly seconds: number;
}

/**
 * Eventual types share their shards with strong ones, so the histories of all levels include handovers. No
 * link is cut at these times.
 */
const handoversBetweenPartitions: readonly FaultStep[] = [
  { at: 0.2, act: (faults) => faults.handOver('us', 'planned') },
  { at: 0.34, act: (faults) => faults.handOver('eu', 'forced') },
];

const links: Scenario = {
  name: 'cut and delayed links',
  steps: [...faultPlans.links, ...handoversBetweenPartitions].toSorted((a, b) => a.at - b.at),
  plans: [...historyPlans, control],
  seconds: sized({ short: 7, full: 45 }),
};
const processes: Scenario = {
  name: 'killed and paused processes',
  // The first eight steps have one fault of each kind.
  steps: faultPlans.processes.slice(0, sized({ short: 8, full: faultPlans.processes.length })),
  plans: historyPlans,
  seconds: sized({ short: 7, full: 40 }),
};
const handovers: Scenario = {
  name: 'handovers',
  steps: faultPlans.handovers,
  plans: historyPlans.filter(({ level }) => level === 'strong'),
  seconds: sized({ short: 3, full: 25 }),
};

function requestOf(plan: HistoryPlan, { name, seconds, plans }: Scenario): HistoryRequest {
  const run = `${plan.name}-${name.replaceAll(' ', '-')}-${seed}`;
  const clients = plan === control ? 6 : sized({ short: 12, full: 32 });
  const perSecond = plan === control || plans.length === 1 ? 200 : sized({ short: 60, full: 120 });
  return { plan, run, clients, perSecond, operations: perSecond * seconds, operationsMin };
}

let harness: FaultHarness;
let porcupine: Porcupine | undefined;

beforeAll(async () => {
  porcupine = await buildPorcupine();
  harness = await openFaultHarness(sharedStack(), {
    regions,
    latency: { default: normalDelay, links: {} },
    schema: compiledModule('histories/schema.js'),
  });
}, 5 * minute);
afterAll(async () => {
  await porcupine?.close();
  await harness?.close();
});

describe.each([links, processes, handovers])('with $name', (scenario) => {
  const { steps, plans, seconds } = scenario;
  let histories: readonly History[];
  const historyOf = (plan: HistoryPlan): History => histories[plans.indexOf(plan)]!;

  beforeAll(async () => {
    const requests = plans.map((plan) => requestOf(plan, scenario));
    const options = { harness, faults: steps, seed, millisMax: seconds * 1_000 };
    histories = await recordHistories(requests, options);
  }, 5 * minute);

  it.each(plans.map((plan) => ({ name: plan.name, plan })))(
    '$name: a history of concurrent clients keeps the guarantees of its level',
    async ({ plan }) => {
      const history = historyOf(plan);
      const { examples } = checkHistory(plan, history, regions.length);
      expect(examples, examples[0]?.what).toEqual([]);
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

  if (plans.includes(control))
    it('without session tokens, the same faults cause anomalies that every checker finds', () => {
      const anomalies = countAnomalies(historyOf(control));
      console.log(JSON.stringify(anomalies));
      for (const [checker, count] of Object.entries(anomalies)) expect(count, checker).toBeGreaterThan(0);
    });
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

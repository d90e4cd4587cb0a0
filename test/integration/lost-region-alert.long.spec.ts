/** On Kubernetes, the scrape targets of a region vanish with its pods. */
import { expect, it, vi } from 'vitest';
import { removeRegion } from '@atoll/client/admin';
import { requiredProgram } from '../required-program.js';
import { openFaultHarness } from './faults/fault-harness.js';
import { Prometheus } from './prometheus.js';
import { sharedStack } from './shared-stack.js';

const regions = ['us', 'eu', 'ap'];
const survivors = ['ap', 'us'];
/** The alert waits for a minute. */
const patience = { timeout: 90_000, interval: 500 };

it(
  'pages for a region whose targets have vanished, until an operator removes it',
  { timeout: 400_000 },
  async (context) => {
    const program = await requiredProgram(context, 'prometheus');
    const suite = await openFaultHarness(sharedStack(), { regions });
    context.onTestFinished(() => suite.close());
    const urls = Object.fromEntries(regions.map((region) => [region, suite.url(region)]));
    const prometheus = await Prometheus.start(program, urls, 'these-regions-need-no-token');
    context.onTestFinished(() => prometheus.stop());
    const expectSeries = (query: string, labels: readonly string[], expected: readonly string[]) =>
      vi.waitFor(async () => {
        const found = await prometheus.query(query);
        expect(found.map(({ metric }) => labels.map((name) => metric[name]).join(' ')).sort()).toEqual(
          expected,
        );
      }, patience);
    const critical = 'ALERTS{severity="critical"}';
    await expectSeries('up == 1', ['job'], regions.toSorted());
    await expectSeries(critical, ['alertname'], []);

    await prometheus.removeTargets('eu');
    await suite.kill('eu');
    await expectSeries(
      'ALERTS{severity="critical",alertstate="firing"}',
      ['alertname', 'job', 'from'],
      survivors.map((region) => `AtollRegionSilent ${region} eu`),
    );
    // A rule that cannot be evaluated never fires. The next evaluation is the first with the firing alert.
    await expectSeries(
      'count_over_time(ALERTS{alertname="AtollRegionSilent",alertstate="firing",job="us"}[1m]) > 2',
      ['from'],
      ['eu'],
    );
    const { groups } = await prometheus.get<{ groups: { rules: { lastError?: string }[] }[] }>('rules');
    expect(groups.flatMap(({ rules }) => rules).filter(({ lastError }) => lastError)).toEqual([]);

    for (const region of survivors)
      await vi.waitFor(async () => {
        const removal = await removeRegion(suite.client(region), { region: 'eu', dryRun: false });
        expect(removal).toMatchObject({ applied: true });
      }, patience);
    await expectSeries(critical, ['alertname'], []);

    // No survivor is left to report the others.
    for (const region of survivors) await prometheus.removeTargets(region);
    await expectSeries(critical, ['alertname'], ['AtollAbsent']);
  },
);

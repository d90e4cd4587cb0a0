import { beforeAll, expect, it } from 'vitest';
import { rehearse } from '@atoll/testing';
import type shop from '../../../apps/demo/tour/atoll.config.js';
import forcedFailover from '../../../drills/forced-failover.js';
import { guarantees } from '../../../drills/load/shop.js';
import { build } from '../../build.js';
import { sized } from '../../scenario-size.js';
import { inSearch } from '../../search.js';
import { startAtollOnSharedKafka } from '../shared-kafka.js';

const millisMax = 300_000;

beforeAll(build, millisMax);

it(
  'three regions lose no write in the drill in which one of them dies, and in a search fail no request',
  async () => {
    const { name } = forcedFailover;
    // `cut` does not affect the shared Kafka clusters, so no write of a user who moves would be missing.
    const { movingUsers: _movingUsers, ...plan } = forcedFailover.plan;
    const progress: string[] = [];
    await using atoll = await startAtollOnSharedKafka<typeof shop>({
      ...plan,
      onProgress: (line) => progress.push(line),
    });
    const { stepSeconds, perSecond } = sized({
      short: { stepSeconds: 1, perSecond: 8 },
      full: { stepSeconds: 5, perSecond: plan.perSecond },
    });
    // Without the limits on pauses that the drill has: they depend on the machine.
    const sizedPlan = { ...plan, stepSeconds, perSecond, expect: guarantees };
    const report = await rehearse({ name, plan: sizedPlan }, atoll);
    expect(report.failures, progress.slice(-20).join('\n')).toEqual([]);
    expect(report.total.acknowledgedWrites).toBeGreaterThan(0);
    inSearch(() => {
      expect(report.total.failedRequests, JSON.stringify(report.errors)).toBe(0);
      expect(report.total.acknowledgedWrites).toBeGreaterThan(perSecond);
    });
  },
  millisMax,
);

import type { DrillReport, LostWrite, Measured } from '@atoll/testing';

export const measured: Measured = {
  requests: 250,
  failedRequests: 3,
  acknowledgedWrites: 120,
  unverifiedResults: 0,
  staleReads: 12,
  p50Millis: 6,
  p99Millis: 1210,
  longestPauseMillis: 12_340,
};
const operations = {
  'eventual writes': measured,
  'eventual reads': measured,
  'strong writes': measured,
  'strong reads': measured,
};

export const lostWrite: LostWrite = {
  type: 'payment',
  id: 'p17',
  acknowledgedBy: 'eu',
  mutationId: 'eu.019b46a5-2b7c-7d55-a7d3-0f3b7c1f2a10',
  operation: 'eventual writes',
  acks: null,
  isStrong: false,
  missingIn: ['ap', 'eu', 'us'],
  ageMillis: 5_210,
  cause: 'no-acks',
};

const seconds = (from: number) => Array.from({ length: 30 }, (_, index) => from + (index % 3));
const timeline = {
  responses: seconds(16),
  errors: seconds(0),
  slowestMillis: seconds(20),
  behind: seconds(0),
};

/** Every part of a report, with texts of realistic length. */
export const exampleReport: DrillReport = {
  name: 'Region eu dies while it leads all strong shards',
  deployment: 'production',
  versions: ['0.1.0'],
  startedAt: '2026-01-01T00:00:00.000Z',
  tookMillis: 30_000,
  rpo: { millis: 5_210, writes: 1 },
  rto: { millis: 12_340 },
  passed: false,
  failures: ['RTO, strong writes: expected at most 10 s, measured 12.34 s, exceeded in "eu dies"'],
  checks: [
    { name: 'lostWrites', expectedAtMost: 1, measured: 1, passed: true },
    {
      name: 'rtoMillis',
      operation: 'strong writes',
      expectedAtMost: 10_000,
      measured: 12_340,
      passed: false,
    },
  ],
  total: measured,
  operations,
  warmUp: measured,
  beforeSteps: { ...measured, operations },
  steps: ['eu dies', 'eu returns'].map((name, index) => ({
    name,
    commands: [
      'kubectl --context production-eu-central-1 --namespace atoll scale deployment atoll --replicas 0',
    ],
    mayGoUnnoticed: false,
    atMillis: 5_000 + 500 * index,
    tookMillis: 6_100,
    ...measured,
    operations,
    detected: { afterMillis: 3_100, problem: 'us receives no heartbeats from eu' },
    writesAtRisk: [lostWrite],
  })),
  errors: { 'no_majority: the leader of shard 3 received no majority of confirmations within 5000 ms': 3 },
  end: { convergedMillis: 840, conflicts: 1, differences: ['cart 42'], lostWrites: [lostWrite] },
  timeline: { us: timeline, eu: { ...timeline, behind: [null, ...seconds(90).slice(1)] } },
};

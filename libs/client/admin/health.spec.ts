import { expect, it } from 'vitest';
import { problemsOf } from './health.js';
import type { LinkInfo, Topology } from './operations.js';

const link = {
  region: 'eu',
  lastHeartbeatMillisAgo: null,
  failure: 'eu: UNAVAILABLE certificate has expired',
} as unknown as LinkInfo;

function mentionsOfCause(problems: Topology['problems']): number {
  const serving = { region: 'us', state: 'serving', problem: null, shards: 1, servedShards: 1 };
  const healthy = { clock: { isTrusted: true }, forks: [], stoppedStreams: [], operations: [] };
  const found = problemsOf({ ...serving, ...healthy, problems } as unknown as Topology, [link]);
  return found.filter((one) => JSON.stringify(one).includes('has expired')).length;
}

it('names the cause of failed calls once, before and after a check has found it', () => {
  const problem = 'its certificate has expired';
  const checked = { subject: 'region eu', severity: 'error', problem, remedy: 'renew it' } as const;
  expect([mentionsOfCause([]), mentionsOfCause([checked])]).toEqual([1, 1]);
});

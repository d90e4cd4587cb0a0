import { setTimeout as pause } from 'node:timers/promises';
import { afterAll, beforeAll, expect, inject, it } from 'vitest';
import { newMutationId } from '@atoll/client';
import { readTopology } from '@atoll/client/admin';
import { cutBetween, healBetween } from '@atoll/devstack/links.js';
import { seeded } from '../../histories/seeded.js';
import { sized } from '../../scenario-size.js';
import { until } from '../until.js';
import { openFaultHarness, type FaultHarness } from './fault-harness.js';
import { convergeAndCheck, startSteadyLoad, type SteadyLoad } from './steady-load.js';

const minute = 60_000;
const regions = ['us', 'eu', 'ap'];
const shards = 16;
/** `transport.scenario.spec.ts` and `surface.it.spec.ts` kill Kafka in both sizes. */
const targets = sized<readonly Kill['target'][]>({
  short: ['service', 'postgres'],
  full: ['service', 'postgres', 'kafka'],
});
const killsOfEachKind = sized({ short: 1, full: 4 });
/** Longer than the lease of a shard, so that the other process has taken over. */
const pausedMillis = sized({ short: 4_000, full: 20_000 });
const perSecond = sized({ short: 120, full: 260 });
const commandsMin = sized({ short: 1_000, full: 5_000 });

const startedAt = performance.now();
const log = (text: string): void =>
  console.log(`${((performance.now() - startedAt) / 1000).toFixed(1)} s: ${text}`);

let harness: FaultHarness;
beforeAll(async () => {
  harness = await openFaultHarness(inject('devStack'), { regions, latency: 'global', processes: { us: 2 } });
}, 2 * minute);
afterAll(() => harness?.close(), minute);

interface Kill {
  readonly target: 'service' | 'postgres' | 'kafka';
  readonly region: string;
  /** The link to this region is cut during the outage. */
  readonly cutTo: string | undefined;
  readonly calmMillis: number;
  readonly downMillis: number;
}

/** The same number of kills of each kind in random order. One kill in three happens while a link is cut. */
function planKills(seed: number): readonly Kill[] {
  const random = seeded(seed);
  const pick = <T>(choices: readonly T[]): T => choices[Math.floor(random() * choices.length)] as T;
  return targets
    .flatMap((target) => Array.from({ length: killsOfEachKind }, () => ({ target, order: random() })))
    .toSorted((a, b) => a.order - b.order)
    .map(({ target }, index) => {
      const region = pick(regions);
      const cutTo = index % 3 === 1 ? pick(regions.filter((other) => other !== region)) : undefined;
      return {
        target,
        region,
        cutTo,
        calmMillis: 500 + random() * 1_500,
        downMillis: 300 + random() * 2_000,
      };
    });
}

async function carryOut(
  { target, region, cutTo, calmMillis, downMillis }: Kill,
  load: SteadyLoad,
): Promise<void> {
  await pause(calmMillis);
  if (cutTo !== undefined) await cutBetween(harness.stack, region, cutTo);
  await (target === 'service' ? harness.killService(region) : harness.stack.kill(region, target));
  const atKill = load.done();
  await pause(downMillis);
  await until(() => load.done() > atKill + 20);
  await (target === 'service' ? harness.startService(region) : harness.stack.start(region, target));
  if (cutTo !== undefined) await healBetween(harness.stack, region, cutTo);
  const cut = cutTo === undefined ? '' : ` while ${region}<->${cutTo} was cut`;
  log(`killed and restarted ${target} of ${region}${cut}, ${load.done()} commands`);
}

async function ownedShards(index: number): Promise<number> {
  const client = harness.clientsOf('us')[index];
  if (client === undefined) throw new Error(`us has no process ${index}`);
  return (await readTopology(client)).owned.length;
}

/** Pauses a process until the other one owns all shards, and longer. Then it continues with outdated ownership. */
async function pauseBeyondLease(load: SteadyLoad): Promise<void> {
  await until(async () => (await ownedShards(0)) > 0 && (await ownedShards(1)) > 0);
  const paused = harness.service('us', 1);
  const resumeAt = performance.now() + pausedMillis;
  paused.signal('SIGSTOP');
  await until(async () => (await ownedShards(0)) === shards);
  const atTakeover = load.done();
  await pause(Math.max(0, resumeAt - performance.now()));
  await until(() => load.done() > atTakeover + 100);
  paused.signal('SIGCONT');
  await until(async () => (await ownedShards(0)) + (await ownedShards(1)) >= shards);
  const atResume = load.done();
  await until(() => load.done() > atResume + 300);
}

it(
  'loses no acknowledged write and applies none twice when servers are killed, and when a paused process resumes after its lease',
  async () => {
    const seed = Number(process.env['ATOLL_SEED'] ?? Math.floor(Math.random() * 2 ** 31));
    log(`ATOLL_SEED=${seed}`);
    const load = await startSteadyLoad(harness, { perSecond, clientsPerRegion: 24 });
    try {
      for (const kill of planKills(seed)) await carryOut(kill, load);
      await pauseBeyondLease(load);
      log('paused and resumed a process of us');
    } finally {
      await load.stop();
    }
    log('stopped the load');
    const result = await convergeAndCheck(harness, load);
    log(`${load.done()} commands, ${result.duplicates} duplicates: ${JSON.stringify(result.checked)}`);
    expect(result.findings).toEqual([]);
    expect(result).toMatchObject({ lostWrites: 0, doubleApplied: 0, phantoms: 0, differences: 0 });
    expect(result.checked.acknowledged).toBeGreaterThan(commandsMin);
  },
  6 * minute,
);

const ticket = { type: 'ticket', id: 't' };

/** Returns `ok` or the error code. */
async function changeTicket(region: string, op: string, by: number): Promise<string> {
  const options = { mutationId: newMutationId(region), maxWaitMillis: 3_000 };
  return harness
    .client(region)
    .change(ticket, { operations: [{ field: 'left', op, by }] }, options)
    .then(
      () => 'ok',
      (error: unknown) => String((error as { readonly code?: string }).code),
    );
}

async function ticketsLeft(region: string): Promise<unknown> {
  const read = await harness
    .client(region)
    .read(ticket, { maxWaitMillis: 1_000 })
    .catch(() => undefined);
  return (read?.value as { readonly left?: { readonly value: number } } | null | undefined)?.left?.value;
}

const everyRegionHas = async (count: unknown): Promise<boolean> =>
  (await Promise.all(regions.map(ticketsLeft))).every((left) => left === count);

it('INV-12: a paused region spends nothing of its revoked escrow when it resumes', async () => {
  // Heartbeats must arrive well within the lease of the escrow, which is one second.
  await harness.setLatency('none');
  await until(async () => (await changeTicket('eu', 'increment', 50)) === 'ok');
  const all = await ticketsLeft('eu');
  await until(() => everyRegionHas(all));
  const paused = harness.service('eu');
  paused.signal('SIGSTOP');
  try {
    // These requests wait in the socket. The process handles them before it knows of the revocation.
    const early = Promise.all(Array.from({ length: 5 }, () => changeTicket('eu', 'spend', 10)));
    await until(async () => (await changeTicket('us', 'spend', Number(all))) === 'ok');
    paused.signal('SIGCONT');
    const late = Promise.all(Array.from({ length: 5 }, () => changeTicket('eu', 'spend', 10)));
    expect([...(await early), ...(await late)]).not.toContain('ok');
    await until(() => everyRegionHas(0));
  } finally {
    paused.signal('SIGCONT');
  }
}, 90_000);

import { afterAll, beforeAll, expect, it } from 'vitest';
import { readTopology } from '@atoll/client/admin';
import { retryCall } from '@atoll/client/internal';
import { cutBetween, healBetween } from '@atoll/devstack/links.js';
import type { Load } from '../../histories/load.js';
import { seeded } from '../../histories/seeded.js';
import { sized } from '../../scenario-size.js';
import { seed } from '../../search.js';
import { sharedStack } from '../shared-stack.js';
import { until } from '../until.js';
import { openFaultHarness, type FaultHarness } from './fault-harness.js';
import { expectEachWriteOnce, startRetailLoad } from './retail-clients.js';

const minute = 60_000;
const regions = ['us', 'eu', 'ap'];
const shards = 16;
const targets = ['service', 'postgres', 'kafka'] as const;
const killsOfEachKind = sized({ short: 1, full: 3 });
/** The most commands that clients complete before a kill, and during an outage. */
const commandsBetweenMax = sized({ short: 100, full: 500 });
/**
 * Commands that clients complete after the shards of a paused process were taken over, and again after it has
 * resumed.
 */
const commandsAroundResume = sized({ short: 300, full: 2_000 });
const perSecond = sized({ short: 120, full: 260 });
const commandsMin = sized({ short: 1_000, full: 5_000 });

const startedAt = performance.now();
const log = (text: string): void =>
  console.log(`${((performance.now() - startedAt) / 1000).toFixed(1)} s: ${text}`);

let harness: FaultHarness;
beforeAll(async () => {
  harness = await openFaultHarness(sharedStack(), { regions, latency: 'global', processes: { us: 2 } });
}, 2 * minute);
afterAll(() => harness?.close(), minute);

interface Kill {
  readonly target: (typeof targets)[number];
  readonly region: string;
  /** The link to this region is cut during the outage. */
  readonly cutTo: string | undefined;
  readonly commandsBefore: number;
  readonly commandsDuring: number;
}

/** The same number of kills of each kind in random order. One kill in three happens while a link is cut. */
function planKills(): readonly Kill[] {
  const random = seeded(seed);
  const pick = <T>(choices: readonly T[]): T => choices[Math.floor(random() * choices.length)] as T;
  const commands = (): number => commandsBetweenMax * (0.25 + random() * 0.75);
  return targets
    .flatMap((target) => Array.from({ length: killsOfEachKind }, () => ({ target, order: random() })))
    .toSorted((a, b) => a.order - b.order)
    .map(({ target }, index) => {
      const region = pick(regions);
      const cutTo = index % 3 === 1 ? pick(regions.filter((other) => other !== region)) : undefined;
      return { target, region, cutTo, commandsBefore: commands(), commandsDuring: commands() };
    });
}

async function carryOut(
  { target, region, cutTo, commandsBefore, commandsDuring }: Kill,
  load: Load,
): Promise<void> {
  await load.untilSucceeded(commandsBefore);
  if (cutTo !== undefined) await cutBetween(harness.stack, region, cutTo);
  await (target === 'service' ? harness.service(region).kill() : harness.stack.kill(region, target));
  await load.untilSucceeded(commandsDuring);
  await harness.start(region, target === 'service' ? undefined : target);
  if (cutTo !== undefined) await healBetween(harness.stack, region, cutTo);
  const cut = cutTo === undefined ? '' : ` while ${region}<->${cutTo} was cut`;
  log(`killed and restarted ${target} of ${region}${cut}, ${load.recorder.operations.length} commands`);
}

async function ownedShards(index: number): Promise<number> {
  const client = harness.clientsOf('us')[index];
  if (client === undefined) throw new Error(`us has no process ${index}`);
  // The last kill may have hit its Postgres.
  return (await retryCall(() => readTopology(client))).owned.length;
}

/**
 * Pauses a process until the other one owns all shards, and longer. Then it continues with outdated
 * ownership.
 */
async function pauseBeyondLease(load: Load): Promise<void> {
  await until(async () => (await ownedShards(0)) > 0 && (await ownedShards(1)) > 0);
  const paused = harness.service('us', 1);
  paused.signal('SIGSTOP');
  await until(async () => (await ownedShards(0)) === shards);
  await load.untilSucceeded(commandsAroundResume);
  paused.signal('SIGCONT');
  await until(async () => (await ownedShards(0)) + (await ownedShards(1)) >= shards);
  await load.untilSucceeded(commandsAroundResume);
}

it(
  'loses no acknowledged write and applies none twice when servers are killed, and when a paused process resumes after its lease',
  async () => {
    const load = await startRetailLoad(harness, { perSecond, clientsPerRegion: 24 });
    try {
      for (const kill of planKills()) await carryOut(kill, load);
      await pauseBeyondLease(load);
      log('paused and resumed a process of us');
      await until(
        () => load.recorder.operations.filter(({ outcome }) => outcome === 'ok').length > commandsMin,
      );
    } finally {
      await load.stop();
    }
    log('stopped the load');
    const { checked } = await expectEachWriteOnce(harness, load);
    log(JSON.stringify(checked));
    expect(checked.acknowledged).toBeGreaterThan(commandsMin);
  },
  sized({ short: 6, full: 12 }) * minute,
);

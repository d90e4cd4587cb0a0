import assert from 'node:assert/strict';
import type { VerificationResult } from '@atoll/client/admin';
import { orderId } from '../load/orders.js';
import { atoll, secondsOf, untilReplicated, type Deployment } from './deployment.js';
import type { GrowthRegion } from './growth-region.js';
import { stockId, stockUnits } from './load-entities.js';
import { writeOrder } from './measure-requests.js';

const undoneWrites = 10;
const idsPerRead = 100;

export async function measureStart({ near, record }: Deployment): Promise<void> {
  await near.stop();
  record('start, s', await secondsOf(() => near.start()));
}

export async function measureUndo(deployment: Deployment): Promise<void> {
  const { near, size, record } = deployment;
  const ids = Array.from({ length: undoneWrites }, (_, at) =>
    orderId(Math.floor((at * size.orders) / undoneWrites)),
  );
  const read = async () => (await near.client.readMany('order', ids)).entities.map(({ value }) => value);
  const before = await read();
  const since = new Date().toISOString();
  for (const id of ids) await writeOrder(near, id);
  const seconds = await secondsOf(() => atoll(deployment, 'undo', 'order', '--since', since, '--apply'));
  assert.deepEqual(await read(), before);
  record(`undo of ${undoneWrites} writes, s`, seconds);
}

export async function measureDrain(deployment: Deployment): Promise<void> {
  const { near, far, size, record } = deployment;
  const drain = ['escrow', 'drain', '--region', near.name, '--to', far.name];
  const counters = (await readEscrow(near, size.stocks)).filter((units) => units > 0).length;
  assert.ok(counters > 0, `${near.name} has no escrow to drain`);
  record('drain, counters', counters);
  record('drain, dry run, s', await secondsOf(() => atoll(deployment, ...drain)));
  const seconds = await secondsOf(() => atoll(deployment, ...drain, '--apply'));
  await untilReplicated(deployment);
  assert.deepEqual(new Set(await readEscrow(far, size.stocks)), new Set([stockUnits]));
  record('drain, s', seconds);
  record('drain, counters/s', counters / seconds);
}

/** A drained region keeps checking each counter without escrow, which would disturb the later steps. */
export async function resumeEscrow(deployment: Deployment): Promise<void> {
  const { near, size } = deployment;
  const drained = (await readEscrow(near, size.stocks)).filter((units) => units === 0).length;
  const events = await near.appliedEvents();
  await atoll(deployment, 'escrow', 'resume', '--region', near.name, '--apply');
  // A new process requests its shares without a pause.
  await near.stop();
  await near.start();
  await untilReplicated(deployment, events + drained);
}

/** The units of each stock that a region may spend. */
async function readEscrow({ client }: GrowthRegion, stocks: number): Promise<readonly number[]> {
  const units: number[] = [];
  for (let first = 0; first < stocks; first += idsPerRead) {
    const ids = Array.from({ length: Math.min(idsPerRead, stocks - first) }, (_, at) => stockId(first + at));
    const { entities } = await client.readMany('stock', ids);
    units.push(...entities.map(({ value }) => (value as { units: { escrowHere: number } }).units.escrowHere));
  }
  return units;
}

export async function measureVerification(
  deployment: Deployment,
  ...flags: readonly '--deep'[]
): Promise<void> {
  const { size, record } = deployment;
  const seconds = await secondsOf(async () => {
    const { outcome, entities } = JSON.parse(
      await atoll(deployment, 'verify', '--output', 'json', ...flags),
    ) as VerificationResult;
    assert.equal(outcome, 'equal');
    assert.ok(entities >= size.entities, `only ${entities} of ${size.entities} entities were compared`);
  });
  const name = ['verify', ...flags].join(' ');
  record(`${name}, s`, seconds);
  record(`${name}, entities/s`, size.entities / seconds);
}

/** Only near gets the index, because a build in far would share the cores. */
export async function measureIndexBuild({ near, size, pollMillis, record }: Deployment): Promise<void> {
  await near.stop();
  near.schema = 'indexed-schema';
  // The build begins before the process is ready.
  const seconds = await secondsOf(async () => {
    await near.start();
    await near.waitFor(async () => {
      const done = await near.selectNumber(
        'select case when built_to is null then -1 else done end from atoll.entity_index',
      );
      return done === -1 || `${done} of ${size.orders} orders indexed`;
    }, pollMillis);
  });
  assert.equal(await near.selectNumber('select count(*) from atoll.index_entry'), size.orders);
  record('index build with the start, s', seconds);
  record('index build, entities/s', size.orders / seconds);
}

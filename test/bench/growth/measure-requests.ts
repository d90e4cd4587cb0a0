import assert from 'node:assert/strict';
import { newMutationId } from '@atoll/client';
import { superuserUrl } from '@atoll/devstack/servers/postgres.js';
import { measure } from '../benchmark.js';
import { generateLoad, type LoadResult, type Send } from '../load/generator.js';
import { customerOf, orderId, pageOrders } from '../load/orders.js';
import { query } from '../servers.js';
import type { Deployment } from './deployment.js';
import type { GrowthRegion } from './growth-region.js';
import { nextBody, tally, vacuum } from './load-entities.js';

const requestsByScale = { full: 1_000, smoke: 10 };
const writesPerSecond = 200;
const readSecondsByScale = { full: 2, smoke: 0.1 };
const historyEntries = 20;

/** Gives a field of an order a new value. */
export async function writeOrder(
  { name, client }: GrowthRegion,
  id: string,
  { field = 'body', acks }: { readonly field?: 'body' | 'placedAt'; readonly acks?: 'all' } = {},
): Promise<void> {
  // The bodies repeat, and a write of the present value would create no event.
  const value = field === 'body' ? `${performance.now()}${nextBody()}`.slice(0, 256) : Math.random();
  const { changed } = await client.change(
    { type: 'order', id },
    { operations: [{ field, op: 'set', value }] },
    { mutationId: newMutationId(name), acks },
  );
  assert.ok(changed, `the write has not changed ${id}`);
}

/** After a checkpoint, the first change of a page writes the whole page to the WAL. */
export async function measureWrites(deployment: Deployment): Promise<void> {
  await warmUpWrites(deployment);
  await checkpoint(deployment);
  await recordWrites(deployment, 'cold write, no index', spreadWrites(deployment, 1));
  await recordWrites(deployment, 'usual write', spreadWrites(deployment, 1));
}

export async function measureIndexedWrites(deployment: Deployment): Promise<void> {
  await vacuum(deployment.near);
  await warmUpWrites(deployment);
  await checkpoint(deployment);
  await recordWrites(deployment, 'cold write, one index, other field', spreadWrites(deployment, 2));
  await checkpoint(deployment);
  await recordWrites(deployment, 'cold write, one index, its field', spreadWrites(deployment, 3, 'placedAt'));
}

export function measureQueries(deployment: Deployment): Promise<void> {
  const { near, size } = deployment;
  return recordReads(deployment, `query of ${pageOrders}`, async () => {
    const where = { customer: customerOf(Math.floor(Math.random() * size.orders), size.orders) };
    const page = await near.client.query('order', {
      index: 'byCustomer',
      where,
      order: 'desc',
      limit: pageOrders,
    });
    assert.equal(page.entities.length, pageOrders);
  });
}

export function measureHistory(deployment: Deployment): Promise<void> {
  const { near, size, record } = deployment;
  record('history, events', size.tallyEvents);
  return recordReads(deployment, `history, newest ${historyEntries}`, async () => {
    const page = await near.client.history(tally, { limit: historyEntries });
    assert.equal(page.entries.length, Math.min(historyEntries, size.tallyEvents));
  });
}

/** Writes to orders that are evenly spread over the table. Each offset selects other orders. */
function spreadWrites({ context, near, size }: Deployment, offset: number, field?: 'placedAt'): Send {
  const distance = size.orders / requestsByScale[context.scale];
  return (index) =>
    writeOrder(near, orderId((Math.floor(index * distance) + offset) % size.orders), { field });
}

async function warmUpWrites(deployment: Deployment): Promise<void> {
  const requests = requestsByScale[deployment.context.scale];
  await generateLoad({ inFlight: 4, requests }, spreadWrites(deployment, 0));
}

async function checkpoint({ near }: Deployment): Promise<void> {
  await query(superuserUrl(near.settings.postgresUrl), 'checkpoint');
}

async function recordWrites(deployment: Deployment, name: string, send: Send): Promise<void> {
  const { context, near, record } = deployment;
  const load = { perSecond: writesPerSecond, seconds: requestsByScale[context.scale] / writesPerSecond };
  const url = superuserUrl(near.settings.postgresUrl);
  await query(url, 'create extension if not exists pg_walinspect schema public');
  const [start] = await query(url, 'select pg_current_wal_flush_lsn() as lsn');
  const result = await measure(context, [], () => generateLoad(load, send));
  recordLatency(deployment, name, result);
  record(`${name}, WAL B`, result.costs.walBytes ?? NaN);
  // So soon after a checkpoint, even a repeated write can be the first to change some page.
  const [images] = await query(
    url,
    `select sum(fpi_size) as bytes from pg_get_wal_stats('${String(start?.['lsn'])}', pg_current_wal_flush_lsn())`,
  );
  record(`${name}, of that page images, B`, Number(images?.['bytes']) / result.count);
}

async function recordReads(deployment: Deployment, name: string, send: Send): Promise<void> {
  const load = { inFlight: 1, seconds: readSecondsByScale[deployment.context.scale] };
  // The first load warms up.
  await generateLoad(load, send);
  recordLatency(deployment, name, await generateLoad(load, send));
}

function recordLatency({ record }: Deployment, name: string, { latencyMillis }: LoadResult): void {
  record(`${name}, p50 ms`, latencyMillis.p50);
}

import 'reflect-metadata';
import { Module, type INestApplicationContext, type Provider } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import type { Changed } from '@atoll/client';
import { ATOLL_CLIENT, AtollModule, OnChange, type OnChangeOptions } from '@atoll/nestjs';
import { apiSchema } from './schema.js';
import { useTwoRegions } from './two-regions.js';

type Change = Changed<(typeof apiSchema)['entities']['cart']>;
type Handler = OnChangeOptions & { readonly call: (change: Change) => unknown };

const { servers, doors, client, everywhere } = useTwoRegions(apiSchema);
const patience = { timeout: 20_000 };
/** A slow response on a busy machine must not cause a failover, which redelivers changes. */
const connectMillis = 30_000;
const near = (region: 'us' | 'eu' = 'us') => client(region, { connectMillis });

const logged: string[] = [];
const logger = { log: () => undefined, warn: () => undefined, error: (line: string) => logged.push(line) };
const services = new Set<INestApplicationContext>();

beforeEach(() => everywhere((session) => session.cart.list({ limit: 1 })));
afterEach(async () => {
  await Promise.all([...services].map(stop));
  logged.length = 0;
});

/** A service beside us, with one method per handler. */
async function start(handlers: readonly Handler[], others: readonly Provider[] = []) {
  class Search {}
  for (const [place, { call, from }] of handlers.entries()) {
    const descriptor = { value: (change: Change) => call(change) };
    Object.defineProperty(Search.prototype, `update${place}`, descriptor);
    OnChange('cart', { from })(Search.prototype, `update${place}`, descriptor);
  }
  const regions = { us: doors.us.url, eu: doors.eu.url };
  class SearchModule {}
  Module({
    imports: [AtollModule.forRoot({ nearest: 'us', regions, connectMillis, user: () => 'anybody' })],
    providers: [Search, { provide: 'alias', useExisting: Search }, ...others],
  })(SearchModule);
  const service = await NestFactory.createApplicationContext(SearchModule, { logger, abortOnError: false });
  services.add(service);
  return service;
}

async function stop(service: INestApplicationContext): Promise<void> {
  services.delete(service);
  await service.close();
}

/** Keeps the views of each cart, as a search index would. */
function searchIndex(options: OnChangeOptions = {}) {
  const views = new Map<string, number>();
  const calls: string[] = [];
  const call = ({ id, value }: Change): void => {
    calls.push(id);
    if (value === null) views.delete(id);
    else views.set(id, value.views);
  };
  return { ...options, views, calls, call };
}

const view = (id: string, by = 1, region: 'us' | 'eu' = 'us') =>
  near(region).session().cart.change(id, { field: 'views', op: 'increment', by });

describe('@OnChange', { timeout: 60_000 }, () => {
  it('fills an index from the beginning', async () => {
    await view('old', 3);
    await view('gone');
    await near().session().cart.delete('gone');
    const { entities } = await near().session().cart.list();
    const index = searchIndex({ from: 'beginning' });
    await start([index]);
    await expect.poll(() => index.calls.filter((id) => id === 'gone'), patience).toHaveLength(2);
    const all = new Map(entities.map(({ id, value }) => [id, value.views]));
    await expect.poll(() => index.views, patience).toEqual(all);
    await view('old');
    await expect.poll(() => index.views.get('old'), patience).toBe(4);
    await view('gone');
    await expect.poll(() => index.views.get('gone'), patience).toBe(1);
    expect(index.calls.filter((id) => id === 'gone')).toHaveLength(3);
  });

  it.each(['factory', 'onModuleInit'])('gets a change just after a %s has loaded a cache', async (place) => {
    const index = searchIndex();
    const load = async () => void (await view(place));
    const useFactory = async () => (place === 'factory' ? load() : { onModuleInit: load });
    await start([index], [{ provide: 'cache', inject: [ATOLL_CLIENT], useFactory }]);
    await view(`after ${place}`);
    await expect.poll(() => index.calls, patience).toContain(`after ${place}`);
    await expect.poll(() => index.views.get(place)).toBe(1);
  });

  it('retries a failed call before later changes, while other handlers continue', async () => {
    const [index, other] = [searchIndex(), searchIndex()];
    let isDown = true;
    const attempts = new Set<string>();
    const call = (change: Change): void => {
      attempts.add(change.id);
      if (isDown) throw new Error('the search engine is down');
      index.call(change);
    };
    await start([{ ...index, call }, other]);
    await view('failing');
    await expect.poll(() => logged.length, patience).toBeGreaterThan(1);
    await view('later');
    await expect.poll(() => other.calls, patience).toEqual(['failing', 'later']);
    expect([...attempts]).toEqual(['failing']);
    isDown = false;
    await expect.poll(() => index.calls, patience).toEqual(['failing', 'later']);
    expect(logged[1]).toBe(
      'Search.update0 failed for cart/failing (attempt 2): Error: the search engine is down',
    );
  });

  it('stops retrying at shutdown', async () => {
    const failing = await start([{ call: () => Promise.reject(new Error('down')) }]);
    await view('unhandled');
    await expect.poll(() => logged, patience).not.toEqual([]);
    await stop(failing);
  });

  it('ends with the latest value after a failover to a region that is behind', async () => {
    const index = searchIndex();
    await start([index]);
    servers.cut();
    await view('split', 1, 'us');
    await expect.poll(() => index.views.get('split'), patience).toBe(1);
    await doors.us.close();
    await view('split', 10, 'eu');
    await expect.poll(() => index.views.get('split'), patience).toBe(10);
    servers.heal();
    await expect.poll(() => index.views.get('split'), patience).toBe(11);
  });

  it('gets the first change after the start', async () => {
    const [one, two] = [searchIndex(), searchIndex()];
    await start([one, two]);
    await view('at-once');
    await expect.poll(() => [one.calls, two.calls], patience).toEqual([['at-once'], ['at-once']]);
  });
});

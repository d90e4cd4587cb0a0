import { expect, it, vi } from 'vitest';
import { OperatingError } from '@atoll/core/errors.js';
import { MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import { regionContext } from '@atoll/test/simulation/harness/region-context.js';
import { strongType } from '@atoll/test/simulation/harness/strong-type.js';
import type { Clock } from '../ports/clock.js';
import type { Command } from '../ports/commands.js';
import type { ProgressSignal } from '../runtime/signal.js';
import { StrongCommands, type StrongCommandsParts } from './strong-commands.js';

const types = new Map([['payment', strongType('payment')]]);
const wait = { maxWaitMillis: 10_000 };

function set(id: string, value: string): Command {
  const operations = [{ field: 'state', op: 'set', value }];
  return { entity: { type: 'payment', id }, kind: 'update', operations };
}

it('requests that wait for a new leader seldom call the region that is down', async () => {
  const world = await MemoryWorld.started({ regions: ['us', 'eu', 'ap'], types, shards: 1 });
  const [us, eu] = [world.region('us'), world.region('eu')];
  await world.run(us.commands.handle(set('p', 'first'), wait));
  await world.run(us.leaderAdmin.handover(0, 'us', false));
  await world.converged();

  const { links } = world;
  const delivery = links.delivery.bind(links);
  let refused = 0;
  vi.spyOn(links, 'delivery').mockImplementation((from, to) => {
    if (from !== 'us' && to !== 'us') return delivery(from, to);
    if (from === 'eu') refused += 1;
    return { kind: 'refused', afterMillis: 0 };
  });
  const strong = { level: { kind: 'strong' }, ...wait } as const;
  const writes = Array.from({ length: 50 }, (_, index) =>
    eu.commands.handle(set(`p${index}`, 'second'), wait),
  );
  const reads = writes.map(() => eu.reader.read({ type: 'payment', id: 'p' }, strong));
  await world.run(Promise.all([...writes, ...reads]));
  // An election takes seconds: at a call every 25 ms, each request would make more than 100.
  expect(refused / (writes.length + reads.length)).toBeLessThan(20);
});

it('a request for a shard of another process is soon retried, because that process has waited already', () => {
  const until = vi.fn(() => Promise.resolve(true));
  const clock = { monotonicMillis: () => 1_000 } as Partial<Clock> as Clock;
  const progress = { until } as Partial<ProgressSignal> as ProgressSignal;
  const parts = { ownedShards: { stateOf: () => undefined } } as unknown as StrongCommandsParts;
  const client = new StrongCommands(regionContext({ clock, progress }), parts);
  void client.waitForLeader(new OperatingError('not_leader', 'no leader is known'), [0], 10_000);
  expect(until).toHaveBeenCalledExactlyOnceWith(expect.any(Function), 1_025);
});

import { expect, it } from 'vitest';
import { boundedCounter, counter, lastWriterWins } from '@atoll/core/crdt/policies.js';
import type { Field } from '@atoll/core/entity/entity-type.js';
import { MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import { strongType } from '@atoll/test/simulation/harness/strong-type.js';

const wait = { maxWaitMillis: 10_000 };
const entity = { type: 'payment', id: 'a' };
const release = (fields: Record<string, Field>) => new Map([['payment', strongType('payment', { fields })]]);

it('shows a strong read by the release of the region that was asked, not by that of the leader', async () => {
  const state = { policy: lastWriterWins() };
  const eu = release({ state, removed: { policy: counter() } });
  const us = release({
    state,
    added: { policy: counter() },
    label: { policy: lastWriterWins(), fallback: 'none' },
    units: { policy: boundedCounter({ min: 0 }) },
  });
  const releases = new Map(Object.entries({ eu, us }));
  const world = await MemoryWorld.started({ regions: ['eu', 'us'], types: eu, releases, shards: 1 });
  for (const [leader, field] of Object.entries({ us: 'added', eu: 'removed' })) {
    const region = world.region(leader);
    await world.run(region.leaderAdmin.handover(0, leader, false));
    const operations = [{ field, op: 'increment', by: 2 }];
    await world.run(region.commands.handle({ entity, kind: 'update', operations }, wait));
  }

  const { reader } = world.region('us');
  const strong = await world.run(reader.read(entity, { ...wait, level: { kind: 'strong' } }));
  const local = await world.run(reader.read(entity, wait));
  expect(strong.value).toMatchObject({ state: null, added: 2, label: 'none', units: { value: 0 } });
  expect(strong.value).toEqual(local.value);
});

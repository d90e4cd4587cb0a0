import { describe, expect, it, vi } from 'vitest';
import type { PeersHarness } from '@atoll/test/contracts/peers-harness.js';
import { peersContract } from '@atoll/test/contracts/peers.contract.js';
import { FixedLinks } from '@atoll/test/simulation/harness/fixed-links.js';
import { ManualClock } from '@atoll/test/simulation/harness/manual-clock.js';
import { MemoryNetwork } from './memory-peers.js';

interface MemoryPeersHarness extends PeersHarness {
  readonly clock: ManualClock;
  readonly links: FixedLinks;
}

function openHarness(): MemoryPeersHarness {
  const clock = new ManualClock();
  const links = new FixedLinks(20);
  const network = new MemoryNetwork({ regions: ['us', 'eu', 'ap'], clock, links });
  const address = (region: string, place: number): string => `${region}-${place}`;
  return {
    clock,
    links,
    address,
    join(region, place, handlers) {
      const peers = network.join({ region, address: address(region, place), handlers });
      return Promise.resolve({ peers, crash: () => Promise.resolve(peers.crash()) });
    },
    run: (work) => clock.run(work),
    async until(condition, what, meanwhile) {
      for (let round = 0; round < 1000 && !condition(); round += 1) {
        meanwhile?.();
        await clock.advance(10);
      }
      expect(condition(), what).toBe(true);
    },
    elapsedMillis: () => clock.monotonicMillis(),
    close: () => Promise.resolve(),
  };
}

peersContract('in memory', () => Promise.resolve(openHarness()));

describe('a network in memory', () => {
  const silent = {
    fetch: () => Promise.resolve({ events: [], proof: new Uint8Array() }),
    forward: () => Promise.resolve(new Uint8Array()),
    request: () => Promise.resolve(new Uint8Array()),
    notify: () => undefined,
  };
  const request = { shard: 0, actor: 'us~1', from: 1, limit: 1, bytesMax: 1 };

  it('delays requests and responses separately', async () => {
    const harness = openHarness();
    const eu = await harness.join('eu', 0, silent);
    await harness.join('us', 0, silent);
    harness.links.delay('us', 'eu', 300);
    await harness.run(eu.peers.fetch('us', request));
    expect(harness.elapsedMillis()).toBe(320);
  });

  it('lets a call time out if only its response is lost', async () => {
    const harness = openHarness();
    let calls = 0;
    const eu = await harness.join('eu', 0, silent);
    await harness.join('us', 0, {
      ...silent,
      fetch: () => Promise.resolve((calls++, { events: [], proof: new Uint8Array() })),
    });
    harness.links.cut('us', 'eu');
    await expect(harness.run(eu.peers.fetch('us', request))).rejects.toThrow('no response in time');
    expect(calls).toBe(1);
  });

  it('holds a request that is on its way until a partition ends, and drops it after its timeout', async () => {
    const harness = openHarness();
    const fetch = vi.fn(silent.fetch);
    const eu = await harness.join('eu', 0, silent);
    await harness.join('us', 0, { ...silent, fetch });
    let isCut = false;
    Object.assign(harness.links, { isHolding: () => isCut });
    const held = eu.peers.fetch('us', request);
    isCut = true;
    await harness.clock.advance(1_000);
    expect(fetch).not.toHaveBeenCalled();
    isCut = false;
    await harness.run(held);

    isCut = true;
    await expect(harness.run(eu.peers.fetch('us', request))).rejects.toThrow('no response in time');
    await harness.clock.advance(100);
    isCut = false;
    await harness.clock.advance(1_000);
    expect(fetch).toHaveBeenCalledOnce();
  });

  it('never responds to a process that has crashed', async () => {
    const harness = openHarness();
    const eu = await harness.join('eu', 0, silent);
    await harness.join('us', 0, silent);
    let settled = false;
    const mark = (): void => void (settled = true);
    eu.peers.fetch('us', request).then(mark, mark);
    await eu.crash();
    await harness.clock.advance(60_000);
    expect(settled).toBe(false);
  });
});

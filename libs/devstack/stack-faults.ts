import { serversOf } from './control.js';
import { delayBetween, type DelayMatrix } from './delay-matrix.js';
import type { RunningStack, StackPart } from './dev-stack.js';
import { fromClients } from './faults/region-link.js';
import { cutBetween, linksBetween, requireRegions } from './links.js';
import type { RegionControls } from './regions/region-controls.js';

/** Faults of links, services and servers. `Regions` of the test kit describes each of them. */
export interface StackFaults {
  cut(region: string, from?: string): Promise<void>;
  cutClients(region: string): Promise<void>;
  slow(
    region: string,
    link: { readonly delayMillis?: number; readonly bytesPerSecond?: number },
  ): Promise<void>;
  heal(region?: string): Promise<void>;
  kill(region: string, server?: StackPart): Promise<void>;
  pause(region: string): Promise<void>;
  start(region: string, server?: StackPart): Promise<void>;
}

/** @param delays the delays of healthy links */
export function stackFaults(
  stack: RunningStack,
  services: Omit<RegionControls, 'reset'>,
  delays: () => DelayMatrix,
): StackFaults {
  const healRegion = async (region: string): Promise<void> => {
    await stack.link(fromClients, region).heal();
    for (const { link } of linksBetween(stack, region, undefined)) {
      await link.heal();
      await link.setDelay(delayBetween(delays(), link.from, link.to));
      await link.setBandwidth(undefined);
    }
  };
  return {
    cut: (region, from) => cutBetween(stack, region, from),
    async cutClients(region) {
      requireRegions(stack, region);
      await stack.link(fromClients, region).cut();
    },
    async slow(region, { delayMillis = 0, bytesPerSecond }) {
      for (const { link } of linksBetween(stack, region, undefined)) {
        const { oneWayMillis, jitterMillis } = delayBetween(delays(), link.from, link.to);
        await link.setDelay({ oneWayMillis: oneWayMillis + delayMillis, jitterMillis });
        await link.setBandwidth(bytesPerSecond);
      }
    },
    async heal(region) {
      const regions = region === undefined ? stack.regions.map((one) => one.region) : [region];
      for (const one of regions) await healRegion(one);
    },
    kill: async (region, server) =>
      server === undefined
        ? services.kill(region)
        : serversOf(stack, `killing ${server}`).kill(region, server),
    pause: (region) => services.pause(region),
    start: async (region, server) =>
      server === undefined
        ? services.start(region)
        : serversOf(stack, `starting ${server}`).start(region, server),
  };
}

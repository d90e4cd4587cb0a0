import type { Output } from '@atoll/cli/terminal/output.js';
import { describeCpuUse, measureCpuUse } from './cpu-use.js';
import type { TourRun } from './report.js';

/** Runs the steps of the tour, and prints and records their durations. */
export interface TimedSteps {
  run<T>(name: string, work: () => Promise<T>): Promise<T>;
  seconds(): TourRun['seconds'];
}

export function timeSteps(output: Output, before: Readonly<Record<string, number>>): TimedSteps {
  const taken = new Map(Object.entries(before).map(([name, seconds]) => [name, rounded(seconds)]));
  const tourBegun = performance.now();
  return {
    async run(name, work) {
      output.say(`\n== ${name}`);
      const begun = performance.now();
      const cpuUse = measureCpuUse();
      const result = await work();
      const seconds = rounded((performance.now() - begun) / 1000);
      taken.set(name, seconds);
      const cpu = cpuUse();
      output.say(`   This step took ${seconds} s${cpu === null ? '' : `; ${describeCpuUse(cpu)}`}.`);
      return result;
    },
    seconds: () => ({
      ...Object.fromEntries(taken),
      tour: rounded((performance.now() - tourBegun) / 1000),
    }),
  };
}

function rounded(seconds: number): number {
  return Math.round(seconds * 10) / 10;
}

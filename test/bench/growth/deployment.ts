import { execFile, type ExecFileOptions } from 'node:child_process';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { promisify } from 'node:util';
import { repositoryRoot } from '../../paths.js';
import type { BenchmarkContext } from '../benchmark.js';
import type { RegionSettings } from '../region/region-settings.js';
import type { GrowthRegion } from './growth-region.js';

/** The amounts of data at one size. */
export interface Size {
  readonly blocks: number;
  readonly orders: number;
  readonly stocks: number;
  /** The length of the one long history. */
  readonly tallyEvents: number;
  /** Orders, stocks and the tally. */
  readonly entities: number;
}

/** The two regions of one size, as each step gets them. */
export interface Deployment {
  readonly context: BenchmarkContext;
  readonly size: Size;
  readonly near: GrowthRegion;
  readonly far: GrowthRegion;
  /** The settings of near, far and a third region, in which all three are configured. */
  readonly withThird: readonly [RegionSettings, RegionSettings, RegionSettings];
  /** The pause between two polls of a database. Each poll takes CPU time from the regions. */
  readonly pollMillis: number;
  /** Prints a figure at once, and keeps it for the table. The name ends with the unit. */
  readonly record: (name: string, value: number) => void;
}

export async function secondsOf(work: () => Promise<unknown>): Promise<number> {
  const began = performance.now();
  await work();
  return (performance.now() - began) / 1000;
}

export function withoutRegion(settings: RegionSettings, region: string): RegionSettings {
  const { [region]: _kafka, ...kafka } = settings.kafka;
  const { [region]: _peer, ...peers } = settings.peers;
  return { ...settings, kafka, peers };
}

/** Waits until near and far have applied each other's events, and at least `eventsMin`. */
export function untilReplicated({ near, far, pollMillis }: Deployment, eventsMin = 0): Promise<void> {
  return far.waitFor(async () => {
    const [there, here] = await Promise.all([near.appliedEvents(), far.appliedEvents()]);
    if (here < eventsMin) return `${here} of ${eventsMin} events applied`;
    return here === there || `${here} events applied, and ${there} in ${near.name}`;
  }, pollMillis);
}

/**
 * Runs a program, and shows its standard error as progress.
 *
 * @returns its standard output
 * @throws Error with the end of its output, unless it exits with 0
 */
export async function runProgram(
  { progress }: BenchmarkContext,
  program: string,
  args: readonly string[],
  options: ExecFileOptions = {},
): Promise<string> {
  const running = promisify(execFile)(program, args, { ...options, encoding: 'utf8', maxBuffer: Infinity });
  if (running.child.stderr) createInterface(running.child.stderr).on('line', (line) => progress(line));
  try {
    return (await running).stdout;
  } catch (cause) {
    const { code, stdout = '', stderr = '' } = cause as Readonly<Record<string, string>>;
    throw new Error(`exit code ${code}: ${stdout.slice(-1_000)}${stderr.slice(-1_000)}`, { cause });
  }
}

/** Runs the CLI with the endpoints of near and far. */
export function atoll({ context, near, far }: Deployment, ...args: readonly string[]): Promise<string> {
  const endpoints = [near, far].map(({ name, client }) => `${name}=${client.url}`);
  const cli = join(repositoryRoot, 'apps/cli/bin/atoll.js');
  return runProgram(context, process.execPath, [cli, ...args, '--endpoint', ...endpoints]);
}

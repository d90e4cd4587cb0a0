import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import pg from 'pg';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import type { Measurement } from '../../bench/latency/report-latency.js';
import { bodyPrefix, numberDigits } from '../../bench/load/single-writes.js';
import { watchArrivals } from '../../bench/load/watch-arrivals.js';
import { openServers } from '../../bench/servers.js';
import { repositoryRoot } from '../../paths.js';
import { sized } from '../../scenario-size.js';
import { sharedStack } from '../shared-stack.js';

interface BenchReport {
  readonly machine: { readonly cores: number; readonly system: string };
  readonly loadAverage: { readonly before: number; readonly after: number };
  readonly benchmarks: readonly {
    readonly name: string;
    readonly rows: readonly unknown[];
    readonly targets: readonly { readonly what: string; readonly measured: string }[];
    readonly notes?: readonly string[];
    readonly figures: Readonly<Record<string, unknown>>;
  }[];
}

/** In the order of a run. */
const allNames = [
  'latency',
  'write',
  'ordinary-load',
  'requests',
  'indexes',
  'transactions',
  'catch-up',
  'sizing',
  'overload',
  'soak',
  'growth',
];
/**
 * Both sizes run each benchmark with `--smoke`. The short size runs the three that use most of the shared
 * code: `requests` has closed loops over each interface, `latency` open loops and replication, and `soak` the
 * bundle of a region and the links.
 */
const names = sized({ short: ['latency', 'requests', 'soak'], full: allNames });
const minute = 60_000;

let directory: string;
let stack: string;
beforeAll(async () => {
  directory = await mkdtemp(join(tmpdir(), 'atoll-bench-'));
  stack = join(directory, 'stack.json');
  await writeFile(stack, JSON.stringify(sharedStack()));
});
afterAll(() => rm(directory, { recursive: true, force: true }));

async function bench(
  args: readonly string[],
): Promise<{ readonly code: number | null; readonly output: string }> {
  const command = [join(repositoryRoot, 'scripts', 'run.mjs'), 'bench', ...args];
  const child = spawn(process.execPath, command, { cwd: repositoryRoot, stdio: ['ignore', 'pipe', 'pipe'] });
  let output = '';
  for (const stream of [child.stdout, child.stderr]) {
    stream.setEncoding('utf8').on('data', (text: string) => (output += text));
  }
  const code = await new Promise<number | null>((resolve) => child.once('close', resolve));
  return { code, output };
}

async function runBenchmarks(): Promise<BenchReport> {
  const file = join(directory, 'report.json');
  const only = names.flatMap((name) => ['--only', name]);
  const { code, output } = await bench(['--smoke', ...only, '--stack', stack, '--json', file]);
  expect(code, output).toBe(0);
  expect(output).toMatch(/\n\d+ targets: \d+ reached, \d+ missed/);
  return JSON.parse(await readFile(file, 'utf8')) as BenchReport;
}

interface SoakFigures {
  readonly plan: { readonly changes: number };
  readonly changesBetween: number;
  readonly totals: readonly number[];
  readonly regions: readonly { readonly firstHeapBytes: number; readonly lastHeapBytes: number }[];
}

/**
 * Less than an event or a decoded entity takes. The short run also compiles code, and the carts grow:
 * together about a third of this.
 */
const keptBytesPerChangeMax = 900;

function expectNoLeak({ plan, changesBetween, totals, regions }: SoakFigures): void {
  expect(totals).toEqual(regions.map(() => plan.changes));
  for (const { firstHeapBytes, lastHeapBytes } of regions)
    expect((lastHeapBytes - firstHeapBytes) / changesBetween, 'bytes kept per change').toBeLessThan(
      keptBytesPerChangeMax,
    );
}

function expectEachWriteTimed(figures: Readonly<Record<string, unknown>>): void {
  expect(figures['failures']).toEqual([]);
  const measurements = figures['measurements'] as readonly Measurement[];
  expect(measurements.map(({ system, rate }) => `${system}, ${rate}`)).toEqual(
    ['Atoll', 'floor', 'logical replication'].flatMap((system) => [
      `${system}, 50`,
      `${system}, highest`,
      ...(system === 'Atoll' ? ['Atoll, highest reads'] : []),
    ]),
  );
  for (const { system, rate, count, replication } of measurements) {
    if (rate === 'highest reads') expect(count).toBeGreaterThan(0);
    else expect(replication?.missing, system).toBe(0);
    if (typeof rate === 'number') expect([count, replication?.lagMillis.count], system).toEqual([15, 15]);
  }
}

describe('the benchmarks', () => {
  // One at a time: a closed loop fills both cores, and a region of another benchmark then rejects writes.
  it(
    'run on real servers, and report their results and the machine',
    async () => {
      const { machine, benchmarks } = await runBenchmarks();
      expect(machine.cores).toBeGreaterThan(0);
      expect(machine.system).toMatch(/^\w+ \d+(\.\d+)*$/);
      expect(benchmarks.map(({ name }) => name)).toEqual(names);
      for (const { name, rows, targets, notes = [], figures } of benchmarks) {
        expect(rows.length).toBeGreaterThan(1);
        expect(targets.length).toBeGreaterThan(0);
        expect(Object.keys(figures).length).toBeGreaterThan(0);
        const rejected = targets.filter(({ what }) => what.startsWith('writes rejected'));
        expect(
          rejected.map(({ measured }) => measured),
          [name, ...notes].join('\n'),
        ).toEqual(name === 'catch-up' ? ['0'] : []);
        if (name === 'catch-up')
          expect(targets.find(({ what }) => what.startsWith('regions that differ'))?.measured).toBe('0');
        if (name === 'latency') expectEachWriteTimed(figures);
        if (name === 'growth')
          expect(targets.find(({ what }) => what === 'failed steps')?.measured, notes.join('\n')).toBe('0');
        if (name === 'overload')
          expect(
            targets.find(({ what }) => what === 'loads without a result')?.measured,
            notes.join('\n'),
          ).toBe('0');
        if (name === 'soak') expectNoLeak(figures as unknown as SoakFigures);
      }
    },
    20 * minute,
  );

  it('count a write as arrived only when its stalled transaction has committed', async () => {
    const servers = await openServers(sharedStack(), () => undefined);
    onTestFinished(() => servers.close());
    const postgresUrl = await servers.newDatabase(servers.far);
    const receiver = new pg.Client({ connectionString: postgresUrl });
    await receiver.connect();
    onTestFinished(() => receiver.end());
    await receiver.query('create table event (body bytea)');
    const arrived: number[] = [];
    const watcher = await watchArrivals({ postgresUrl, table: 'event' }, (number) => arrived.push(number));
    onTestFinished(() => watcher.end());

    const body = `{"value":"${bodyPrefix}${'42'.padStart(numberDigits, '0')}99"}`;
    await receiver.query(`begin; insert into event values ('another event'), ('${body}')`);
    await watcher.query('select');
    expect(arrived).toEqual([]);
    await Promise.all([once(watcher, 'notification'), receiver.query('commit')]);
    expect(arrived).toEqual([42]);
  });

  it('reject an unknown name, and list the known ones', async () => {
    const { code, output } = await bench(['--only', 'nothing']);
    expect(code).toBe(2);
    const known = /there is no benchmark "nothing"; use (.*)/.exec(output)?.[1]?.split(', ');
    expect(known).toEqual(allNames);
  });
});

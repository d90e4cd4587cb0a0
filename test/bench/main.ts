import { accessSync, constants, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { cpus } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import type { StackDescriptor } from '@atoll/devstack/stack.js';
import {
  withCleanUp,
  type Benchmark,
  type BenchmarkContext,
  type BenchmarkResult,
  type Rate,
  type Scale,
} from './benchmark.js';
import { catchUpBenchmark, catchUpComparisons, mixDefault } from './benchmarks/catch-up.js';
import { indexesBenchmark } from './benchmarks/indexes.js';
import { ordinaryLoadBenchmark } from './benchmarks/ordinary-load.js';
import { senderKinds } from './benchmarks/overload-plan.js';
import { overloadBenchmark } from './benchmarks/overload.js';
import { requestsBenchmark } from './benchmarks/requests.js';
import { sizingBenchmark } from './benchmarks/sizing.js';
import { soakBenchmark } from './benchmarks/soak.js';
import { transactionsBenchmark } from './benchmarks/transactions.js';
import { writeBenchmark } from './benchmarks/write.js';
import { growthBenchmark } from './growth/growth.js';
import { latencyBenchmark } from './latency/latency.js';
import { systems } from './latency/systems.js';
import { renderLinePlot } from './line-plot.js';
import type { Mix } from './load/mixed-load-process.js';
import { describeMachine, loadAverage, machineCpuMicros, treeCpuMicros } from './machine.js';
import { renderBarPlot } from './plot.js';
import { renderResult, renderSummary, type NamedResult } from './report.js';
import { openServers, type BenchServers } from './servers.js';

/** In the order in which they run. */
const benchmarks: readonly Benchmark[] = [
  latencyBenchmark,
  writeBenchmark,
  ordinaryLoadBenchmark,
  requestsBenchmark,
  indexesBenchmark,
  transactionsBenchmark,
  catchUpBenchmark,
  sizingBenchmark,
  overloadBenchmark,
  soakBenchmark,
  growthBenchmark,
];

const usage = `usage: npm run bench -- [options]

  --only NAME      run only this benchmark (may be repeated)
  --json FILE      write all figures and a description of the machine to FILE
  --plots DIR      draw the results as SVG files in DIR
  --check          exit with 1 if a target is missed or a result is invalid
  --smoke          run every part for a moment, to check that it works
  --driver NAME    platformatic (default) or kafkajs
  --profile DIR    write CPU profiles of the regions' processes to DIR
  --stack FILE     use the running development stack that FILE (its stack.json) describes
  --system LIST    for latency: some of atoll,floor,logical,cassandra (default: the first three).
                   Cassandra needs Java 17, and Maven to download it
  --baseline DIR   for latency, ordinary-load and overload: compare with the built checkout of Atoll in DIR
  --seconds N      for overload: length of each load (default 30);
                   for latency: length of each rate (default 60, or until it has 10000 samples)
  --warm-up N      seconds of the warm-up: for overload (default 30), and for latency (default: until it settles)
  --in-flight N    for latency and overload: concurrent calls at the highest rate (default 256)
  --times LIST     for overload: the loads, as multiples of the capacity (default 2,3)
  --sender LIST    for overload: some of client,unshared,http,haproxy (default client). The first gives the capacity
  --clients LIST   for overload: numbers of clients (default 1,40). The first gives the capacity
  --cold           for overload: restart the region's process before each load
  --changes N      for soak: acknowledged changes (default 2000000)
  --entities N     for soak: entities that they go to (default 50000); for catch-up: keys per type (default 10000);
                   for growth: entities that it loads (default 1000000)
  --partition N    for catch-up: seconds of the network partition (default 60)
  --regions N      for catch-up and ordinary-load: 2 (default) or 3
  --rate LIST      writes per second: for latency (default 80,200,370,1000,highest), for ordinary-load
                   (default 50,250,1000), and the first one for each region of catch-up (default 250)
  --rounds N       for latency, catch-up and overload (default 1), and for ordinary-load (default 3)
  --compare NAME   for catch-up: only this comparison (may be repeated). disjoint: shared and disjoint keys;
                   zipf: with and without retries; one-key: the same with one key per type
  --mix LIST       for catch-up: percentages of the commands; the others overwrite a register
                   (default carts=39,removals=10,deletes=1,retries=1)
  --help           show this
`;

/** @throws Error with a message for the user */
function readArguments() {
  const { values } = parseArgs({
    options: {
      only: { type: 'string', multiple: true, default: [] },
      json: { type: 'string' },
      plots: { type: 'string' },
      check: { type: 'boolean', default: false },
      smoke: { type: 'boolean', default: false },
      driver: { type: 'string', default: 'platformatic' },
      profile: { type: 'string' },
      stack: { type: 'string' },
      system: { type: 'string', multiple: true },
      baseline: { type: 'string' },
      seconds: { type: 'string' },
      'warm-up': { type: 'string' },
      'in-flight': { type: 'string' },
      times: { type: 'string', multiple: true },
      sender: { type: 'string', multiple: true },
      clients: { type: 'string', multiple: true },
      cold: { type: 'boolean', default: false },
      changes: { type: 'string' },
      entities: { type: 'string' },
      partition: { type: 'string' },
      regions: { type: 'string' },
      rate: { type: 'string', multiple: true },
      rounds: { type: 'string' },
      mix: { type: 'string' },
      compare: { type: 'string', multiple: true },
      help: { type: 'boolean', short: 'h', default: false },
    },
  });
  const { only, driver, json, stack } = values;
  const names = benchmarks.map(({ name }) => name);
  const unknown = only.find((name) => !names.includes(name));
  if (unknown !== undefined) throw new Error(`there is no benchmark "${unknown}"; use ${names.join(', ')}`);
  if (driver !== 'kafkajs' && driver !== 'platformatic')
    throw new Error(`--driver: expected platformatic or kafkajs, got "${driver}"`);
  // Before the run, which takes long.
  if (json !== undefined) checkWritable(dirname(resolve(json)));
  const descriptor =
    stack === undefined ? undefined : (JSON.parse(readFileSync(stack, 'utf8')) as StackDescriptor);
  const { changes, entities, partition, regions, rounds, mix, compare } = values;
  const soak = {
    ...(changes !== undefined && { changes: readCount('--changes', changes) }),
    ...(entities !== undefined && { entities: readCount('--entities', entities) }),
  };
  if (regions !== undefined && regions !== '2' && regions !== '3')
    throw new Error(`--regions: expected 2 or 3, got "${regions}"`);
  const comparisonNames = catchUpComparisons.map(({ name }) => name);
  if (compare?.some((name) => !comparisonNames.includes(name)))
    throw new Error(`--compare: expected one of ${comparisonNames.join(', ')}, got "${compare.join(', ')}"`);
  const rates = readList(values.rate)?.map((text): Rate =>
    text === 'highest' ? text : readCount('--rate', text),
  );
  const fixedRates = rates?.filter((rate) => rate !== 'highest') ?? [];
  const catchUp = {
    ...(partition !== undefined && { partitionSeconds: readCount('--partition', partition) }),
    ...(regions !== undefined && { regions: Number(regions) }),
    ...(fixedRates[0] !== undefined && { perSecond: fixedRates[0] }),
    ...(entities !== undefined && { entities: readCount('--entities', entities) }),
    ...(rounds !== undefined && { rounds: readCount('--rounds', rounds) }),
    ...(mix !== undefined && { mix: readMix(mix) }),
    ...(compare !== undefined && { comparisons: compare }),
  };
  const ordinaryLoad = {
    ...(catchUp.regions !== undefined && { regions: catchUp.regions }),
    ...(fixedRates.length > 0 && { rates: fixedRates }),
    ...(catchUp.rounds !== undefined && { rounds: catchUp.rounds }),
  };
  const { seconds, 'warm-up': warmUp, 'in-flight': inFlight } = values;
  const timing = {
    ...(seconds !== undefined && { seconds: readCount('--seconds', seconds) }),
    ...(warmUp !== undefined && { warmUpSeconds: readCount('--warm-up', warmUp) }),
    ...(inFlight !== undefined && { inFlight: readCount('--in-flight', inFlight) }),
    ...(catchUp.rounds !== undefined && { rounds: catchUp.rounds }),
  };
  const times = readList(values.times)?.map((text) => readCount('--times', text));
  const clients = readList(values.clients)?.map((text) => readCount('--clients', text));
  const senders = readList(values.sender);
  const unknownSender = senders?.find((kind) => !senderKinds.includes(kind));
  if (unknownSender !== undefined)
    throw new Error(`--sender: expected one of ${senderKinds.join(', ')}, got "${unknownSender}"`);
  const overload = {
    ...timing,
    ...(times && { times }),
    ...(clients && { clients }),
    ...(senders && { senders }),
    isCold: values.cold,
  };
  const latency = { ...timing, rates, systems: readList(values.system) };
  const unknownSystem = latency.systems?.find((key) => !Object.hasOwn(systems, key));
  if (unknownSystem !== undefined)
    throw new Error(`--system: expected one of ${Object.keys(systems).join(', ')}, got "${unknownSystem}"`);
  const growth = { entities: soak.entities };
  return {
    ...values,
    driver,
    stack: descriptor,
    soak,
    growth,
    catchUp,
    ordinaryLoad,
    overload,
    latency,
  } as const;
}

/** A list has commas, or its option is repeated. */
function readList(texts: readonly string[] | undefined): readonly string[] | undefined {
  return texts && [...new Set(texts.flatMap((text) => text.split(',')))];
}

/** Percentages that the text leaves out keep their default. */
function readMix(text: string): Mix {
  const mix = { ...mixDefault };
  for (const part of text.split(',')) {
    const [, name = '', percent] = /^(\w+)=(\d+(?:\.\d+)?)$/.exec(part) ?? [];
    if (!Object.hasOwn(mix, name) || Number(percent) > 100)
      throw new Error(
        `--mix: expected NAME=PERCENT with one of ${Object.keys(mix).join(', ')}, got "${part}"`,
      );
    mix[name as keyof Mix] = Number(percent);
  }
  if (mix.carts + mix.removals + mix.deletes > 100)
    throw new Error('--mix: carts, removals and deletes are more than 100% together');
  return mix;
}

function readCount(option: string, text: string): number {
  if (!/^[1-9]\d*$/.test(text)) throw new Error(`${option}: expected a whole number above 0, got "${text}"`);
  return Number(text);
}

function checkWritable(directory: string): void {
  try {
    accessSync(directory, constants.W_OK);
  } catch {
    throw new Error(`--json: cannot write to ${directory}`);
  }
}

/** Prints a table per benchmark. @returns the exit code */
async function main(options: ReturnType<typeof readArguments>): Promise<number> {
  const progress = startProgress();
  const began = new Date();
  const loadBefore = loadAverage();
  const machine = describeMachine();
  const scale: Scale = options.smoke ? 'smoke' : 'full';
  const servers = await openServers(options.stack, progress, scale);
  const results: NamedResult[] = [];
  try {
    const postgres = await servers.postgresSettings();
    const { driver, profile: profileDirectory, soak, growth, catchUp, ordinaryLoad, overload } = options;
    for (const { name, run, allowsOtherWork = false } of benchmarks.filter(
      (one) => options.only.length === 0 || options.only.includes(one.name),
    )) {
      const context = {
        scale,
        driver,
        servers,
        profileDirectory,
        soak,
        growth,
        catchUp,
        latency: options.latency,
        baseline: options.baseline,
        ordinaryLoad,
        overload,
        progress: (step: string, share?: number) => progress(`${name}: ${step}`, share),
        print: (line: string) =>
          void process.stderr.write(`${process.stderr.isTTY ? clearLine : ''}${name}: ${line}\n`),
      } as const;
      // Before the clean-up: the CPU time of a server that ends with its parent would count as other work.
      const measure: typeof run = (own) =>
        allowsOtherWork ? run(own) : checkOtherWork(servers, () => run(own));
      const result = { name, ...(await withCleanUp(context, measure)) };
      await servers.dropDatabases();
      results.push(result);
      if (process.stderr.isTTY) process.stderr.write(clearLine);
      process.stdout.write(`${renderResult(result)}\n`);
      // After each benchmark, so that a later failure does not lose the results.
      const load = { before: loadBefore, after: loadAverage() };
      const report = { began, scale, driver, machine, loadAverage: load, postgres, benchmarks: results };
      if (options.json !== undefined)
        writeFileSync(options.json, `${JSON.stringify(report, undefined, 2)}\n`);
    }
    const { processor, cores, memoryGib, distribution, system, node } = machine;
    process.stdout.write(
      `${renderSummary(results)}\n\n${processor}, ${cores} cores, ${memoryGib} GiB, ${distribution}, ${system}, Node ${node}, ` +
        `Postgres ${postgres['server_version']}; load average ${loadBefore} before, ${loadAverage()} after\n`,
    );
    if (options.plots !== undefined) drawPlots(options.plots, results);
  } finally {
    await servers.close();
  }
  const isGood = results.every(
    ({ targets, invalidBecause = [] }) =>
      invalidBecause.length === 0 && targets.every(({ reached }) => reached),
  );
  return isGood || !options.check ? 0 : 1;
}

const clearLine = '\r\u001b[K';

/** Replaces one line on a terminal; prints a line per step elsewhere. */
function startProgress(): BenchmarkContext['progress'] {
  const { stderr } = process;
  const began = performance.now();
  return (step, share) => {
    const seconds = ((performance.now() - began) / 1000).toFixed(0).padStart(4);
    const percent = share === undefined ? '' : `${(share * 100).toFixed(0).padStart(3)}%  `;
    const line = `${seconds} s  ${percent}${step}`;
    stderr.write(stderr.isTTY ? clearLine + line.slice(0, stderr.columns - 1) : `${line}\n`);
  };
}

/** Above this share of the machine's CPU time, other processes falsify the results. */
const otherWorkMax = 0.1;

async function checkOtherWork(
  servers: BenchServers,
  run: () => Promise<BenchmarkResult>,
): Promise<BenchmarkResult> {
  const otherMicros = async (): Promise<number> =>
    (machineCpuMicros() ?? NaN) - (treeCpuMicros([process.pid, ...(await servers.pids())]) ?? NaN);
  const [began, before] = [performance.now(), await otherMicros()];
  const result = await run();
  const share = ((await otherMicros()) - before) / ((performance.now() - began) * 1000 * cpus().length);
  if (!(share > otherWorkMax)) return result;
  const reason = `other processes used ${(share * 100).toFixed(0)}% of the CPU time`;
  return { ...result, invalidBecause: [...(result.invalidBecause ?? []), reason] };
}

function drawPlots(directory: string, results: readonly NamedResult[]): void {
  mkdirSync(directory, { recursive: true });
  for (const { name, plot } of results)
    if (plot !== undefined)
      writeFileSync(
        join(directory, `${name}.svg`),
        'bars' in plot ? renderBarPlot(plot) : renderLinePlot(plot),
      );
}

let options: ReturnType<typeof readArguments> | undefined;
try {
  options = readArguments();
} catch (error) {
  process.stderr.write(`${(error as Error).message}\n\n${usage}`);
}
if (options?.help === true) process.stdout.write(usage);
else process.exitCode = options === undefined ? 2 : await main(options);

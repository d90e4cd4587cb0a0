import type { BenchmarkContext } from '../benchmark.js';
import type { WritesResult } from '../load/single-writes.js';
import { watchStealTime } from '../machine.js';
import type { RunningSystem } from './systems.js';

type Counters = Awaited<ReturnType<typeof readCounters>>;

/** One load on one system, with what the system used meanwhile. A counter that is unknown is `NaN`. */
export type MeasuredWindow = WritesResult & Counters & { readonly stealShare: number };

export async function measureWindow(
  context: BenchmarkContext,
  system: RunningSystem,
  run: () => Promise<WritesResult>,
): Promise<MeasuredWindow> {
  const before = await readCounters(context, system);
  const stealShare = watchStealTime();
  const result = await run();
  const after = await readCounters(context, system);
  return {
    ...result,
    stealShare: stealShare(),
    cpuMicros: subtract(after.cpuMicros, before.cpuMicros),
    fullCollections: subtract(after.fullCollections, before.fullCollections),
  };
}

async function readCounters({ servers }: BenchmarkContext, system: RunningSystem) {
  const [generator, writer, receiver, near, far] = await Promise.all([
    system.generator.usage(),
    system.writer?.usage(),
    system.receiver?.usage(),
    servers.usage(servers.near),
    servers.usage(servers.far),
  ]);
  return {
    cpuMicros: {
      writer: writer?.cpuMicros ?? NaN,
      // Logical replication has no receiver outside Postgres.
      receiver: receiver?.cpuMicros ?? 0,
      postgres: (near.postgresMicros ?? NaN) + (far.postgresMicros ?? NaN),
      kafka: receiver === undefined ? 0 : (near.kafkaMicros ?? NaN) + (far.kafkaMicros ?? NaN),
    },
    fullCollections: {
      writer: writer?.fullCollections ?? NaN,
      receiver: receiver?.fullCollections ?? NaN,
      generator: generator.fullCollections,
    },
  };
}

function subtract<Values extends Readonly<Record<string, number>>>(after: Values, before: Values): Values {
  const entries = Object.entries(after).map(([name, value]) => [name, value - (before[name] ?? NaN)]);
  return Object.fromEntries(entries) as Values;
}

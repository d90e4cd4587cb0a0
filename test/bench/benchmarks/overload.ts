import { Agent } from 'node:http';
import { measure, none, type Benchmark } from '../benchmark.js';
import { errorCount, generateLoad, type LoadResult } from '../load/generator.js';
import { sendHttp } from '../load/http-request.js';
import { singleWritesText } from '../load/single-writes.js';
import { startProxy } from '../load/start-load.js';
import { regionSettings, startService, untilSameCursors } from '../region/regions.js';
import { latencyRow } from '../report.js';

const plans = { full: { seconds: 30 }, smoke: { seconds: 1 } };

const targets = { goodput: 0.8, p99Millis: 1_000 };
const timesCapacity = 2;
/** The capacity is the rate with so many writes in flight, as in `latency`. */
const inFlight = 128;
const connectionsMax = 8_000;
const heapMebibytes = 1_024;

const probedPaths = ['/livez', '/readyz', '/v1/admin/shards'];
/** The shortest timeout in the Helm chart. */
const probeMillisMax = 2_000;

/** Twice the capacity in single writes over HTTP: first to a warm process, then to one that has just started. */
export const overloadBenchmark: Benchmark = {
  name: 'overload',
  async run(context) {
    const { seconds } = { ...plans[context.scale], ...context.overload };
    const settings = await regionSettings(context, [context.servers.near, context.servers.far]);
    const [nearSettings, farSettings] = settings;
    const startNear = () => startService(context, nearSettings, heapMebibytes);
    let [near] = await Promise.all([startNear(), startService(context, farSettings, heapMebibytes)]);
    const proxy = await startProxy(context, settings, connectionsMax);
    context.progress('measuring the capacity');
    await proxy.run({ inFlight, seconds });
    const full = await measure(context, [near], () => proxy.run({ inFlight, seconds: seconds / 3 }));
    const capacity = full.perSecond;
    const perSecond = capacity * timesCapacity;

    const run = async (name: string) => {
      context.progress(`${Math.round(perSecond)} writes/s for ${seconds} s, ${name}`);
      const [writes, probes] = await Promise.all([
        measure(context, [near], () => proxy.run({ perSecond, seconds, partSeconds: 1 })),
        probe(nearSettings.http, seconds),
      ]);
      return { name, writes, probes, goodput: writes.perSecond / capacity };
    };
    const warm = await run('warm');
    await untilSameCursors(settings);
    await near.kill();
    near = await startNear();
    const phases = [warm, await run('just started')];

    return {
      title: `${timesCapacity} times the capacity of ${Math.round(capacity)} writes/s for ${seconds} s: ${singleWritesText}`,
      rows: [
        latencyRow(`capacity, ${inFlight} in flight`, [full.latencyMillis], [full]),
        ...phases.flatMap(({ name, writes, probes }) => [
          latencyRow(`accepted writes, ${name}`, [writes.latencyMillis], [writes]),
          latencyRow(`probes, ${name}`, [probes.latencyMillis]),
        ]),
      ],
      targets: phases.flatMap(({ name, writes, probes, goodput }) => [
        none(`probes that failed or took ${probeMillisMax} ms, ${name}`, errorCount(probes)),
        none(
          `errors other than overloaded, ${name}`,
          errorCount(writes) - (writes.errors['overloaded'] ?? 0),
        ),
        {
          what: `p99 of accepted writes, ${name}`,
          target: `< ${targets.p99Millis} ms`,
          measured: `${writes.latencyMillis.p99.toFixed(0)} ms`,
          reached: writes.latencyMillis.p99 < targets.p99Millis,
        },
        {
          what: `goodput / capacity, ${name}`,
          target: `>= ${targets.goodput}`,
          measured: goodput.toFixed(2),
          reached: goodput >= targets.goodput,
        },
      ]),
      notes: phases.map(
        ({ name, writes: { count, errors, lateMillis } }) =>
          `${name}: ${count} accepted, errors ${JSON.stringify(errors)}; latencies include that the generator was ${lateMillis.p99.toFixed(0)} ms late at p99`,
      ),
      figures: { seconds, capacity, phases },
    };
  },
};

/** Requests each path once a second, always on a new connection. */
function probe(address: string, seconds: number): Promise<LoadResult> {
  const agent = new Agent({ keepAlive: false });
  return generateLoad({ perSecond: probedPaths.length, seconds }, async (index) => {
    const path = probedPaths[index % probedPaths.length] ?? '';
    const began = performance.now();
    const status = await sendHttp(agent, `http://${address}${path}`, { method: 'GET' }).catch(
      () => undefined,
    );
    return status === 200 && performance.now() - began < probeMillisMax
      ? { count: 1 }
      : { count: 0, errors: [path] };
  });
}

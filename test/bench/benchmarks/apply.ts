import {
  alternate,
  atLeast,
  measure,
  ratesOf,
  withCleanUp,
  type Benchmark,
  type Slice,
} from '../benchmark.js';
import { startContender } from '../contender.js';
import { documentsDefault } from '../load/documents.js';
import { startNativeReplication } from '../peers/native-replication.js';
import type { openNestConsumer } from '../peers/nest-consumer.js';
import { createPeerTables, measureRowSizes, type RowSizes } from '../peers/tables.js';
import { createTopic } from '../peers/topic.js';
import { barsOf } from '../plot.js';
import { regionSettings, startRegion } from '../region/regions.js';
import { rateRow } from '../report.js';
import { query } from '../servers.js';
import { pairedRatios } from '../statistics.js';

const plans = {
  full: { rounds: 3, events: 300_000, nativeEvents: 40_000, nestEvents: 8_000 },
  smoke: { rounds: 1, events: 1_000, nativeEvents: 500, nestEvents: 100 },
};

const targets = { write: 1.5, native: 3, nest: 10 };
const withinMillis = 240_000;
const schema = 'bench_apply';

/** How fast a region applies a backlog that collected while its process was stopped. */
export const applyBenchmark: Benchmark = {
  name: 'apply',
  async run(context) {
    const plan = plans[context.scale];
    const { near: nearServers, far: farServers } = context.servers;
    const [nearSettings, farSettings] = await regionSettings(context, [nearServers, farServers]);
    const [fromUrl, toUrl] = [nearSettings.postgresUrl, farSettings.postgresUrl];
    context.progress('warming up');
    // The far region joins, and stops.
    const near = await withCleanUp(context, async (inner) => {
      const [writer, far] = await Promise.all([
        startRegion(context, nearSettings),
        startRegion(inner, farSettings),
      ]);
      const { count } = await writer.write({ inFlight: 256, seconds: 10, countMax: 1000 });
      await far.receive({ total: count, withinMillis });
      return writer;
    });
    const sizes = await measureRowSizes(fromUrl);
    await createPeerTables(fromUrl, schema);
    await createPeerTables(toUrl, schema);
    const native = await startNativeReplication(context, schema, { fromUrl, toUrl });
    await native.pause();
    await createPeerTables(toUrl, 'bench_nest');
    const nest = await startContender<typeof openNestConsumer>(
      context,
      new URL('../peers/nest-consumer.js', import.meta.url),
      { brokers: farServers.kafkaBrokers, postgresUrl: toUrl, schema: 'bench_nest', sizes },
    );

    /** @param durable whether the worker waits for the disk, as Atoll does */
    const applyNative = (durable: boolean) => async (): Promise<Slice> => {
      const last = await writeRows(fromUrl, plan.nativeEvents, sizes);
      await native.setSynchronousCommit(durable ? 'on' : 'off');
      const slice = await measure(
        context,
        [],
        async () => {
          const began = performance.now();
          await native.resume();
          while ((await query(toUrl, `select 1 from ${schema}.event where seq = ${last}`)).length === 0) {
            if (performance.now() - began > withinMillis)
              throw new Error('native replication did not catch up');
            await new Promise((resolve) => setTimeout(resolve, 20));
          }
          return { count: plan.nativeEvents, seconds: (performance.now() - began) / 1000 };
        },
        farServers,
      );
      await native.pause();
      return slice;
    };
    const written: Slice[] = [];
    const rounds = await alternate<Record<string, Slice>>(context, plan.rounds, {
      async Atoll() {
        const order = { inFlight: 256, seconds: 600, countMax: plan.events, clusters: 2 };
        written.push(await measure(context, [near], () => near.write(order)));
        return withCleanUp(context, async (inner) => {
          const far = await startRegion(inner, farSettings);
          return measure(context, [far], () => far.receive({ total: plan.events, withinMillis }), farServers);
        });
      },
      'native logical replication': applyNative(false),
      'native logical replication, durable': applyNative(true),
      async "Nest's Kafka server"() {
        const backlog = { topic: await createTopic(farServers.kafkaBrokers), count: plan.nestEvents };
        await nest.produce(backlog);
        return measure(context, [nest], () => nest.consume(backlog), farServers);
      },
    });
    const slices: Readonly<Record<string, readonly Slice[]>> = { ...rounds, 'write rate': written };
    const ratio = (name: string) => pairedRatios(ratesOf(rounds['Atoll'] ?? []), ratesOf(slices[name] ?? []));
    const target = (name: string, least: number) => atLeast(`apply / ${name}`, ratio(name), least);
    return {
      title: `events/s applied from a backlog of ${plan.events}, ${plan.rounds} rounds`,
      rows: Object.entries(slices).map(([name, all]) => rateRow(name, all, ratio(name))),
      targets: [
        target('write rate', targets.write),
        target('native logical replication', targets.native),
        target("Nest's Kafka server", targets.nest),
      ],
      plot: {
        title: `Events per second applied from a backlog of ${plan.events}`,
        unit: '/s',
        bars: barsOf(Object.fromEntries(Object.entries(slices).map(([name, all]) => [name, ratesOf(all)]))),
      },
      figures: { plan, sizes, slices },
    };
  },
};

/**
 * Writes events in one transaction each, to documents as unevenly popular as Atoll's.
 *
 * @returns the last sequence number
 */
async function writeRows(url: string, count: number, sizes: RowSizes): Promise<number> {
  const [row] = await query(url, `select coalesce(max(seq), 0) as seq from ${schema}.event`);
  const first = Number(row?.['seq']) + 1;
  const last = first + count - 1;
  await query(
    url,
    `do $$
     declare
       hash bytea := decode(repeat('61', 32), 'hex');
       event bytea := decode(repeat('62', ${sizes.event}), 'hex');
       state bytea := decode(repeat('63', ${sizes.state}), 'hex');
       value bytea := decode(repeat('64', ${sizes.value}), 'hex');
       rank bigint;
     begin
       perform set_config('synchronous_commit', 'off', false);
       for n in ${first}..${last} loop
         rank := floor(exp(random() * ln(${documentsDefault})));
         insert into ${schema}.event (seq, arrival, shard, actor, entity_type, entity_id, hash, bytes)
         values (n, n, rank % 16, 1, 'document', 'document-' || rank, hash, event);
         insert into ${schema}.entity (shard, type, id, state, value)
         values (rank % 16, 'document', 'document-' || rank, state, value)
         on conflict (type, id) do update set state = excluded.state, value = excluded.value;
         commit;
       end loop;
     end $$`,
  );
  return last;
}

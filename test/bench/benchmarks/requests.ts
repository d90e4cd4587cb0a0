import { alternate, atMost, measure, type Benchmark, type Slice } from '../benchmark.js';
import { startContender, type Contender } from '../contender.js';
import type { RequestLoad } from '../load/load-process.js';
import { startLoad } from '../load/start-load.js';
import type { openConstantHandler } from '../peers/constant-handler.js';
import type { openPlainHandler } from '../peers/plain-handler.js';
import { regionSettings, startRegion } from '../region/regions.js';
import { costRow } from '../report.js';
import { pairedRatios, type Spread } from '../statistics.js';

const plans = {
  full: { rounds: 9, warmUpSeconds: 2, seconds: 1, documents: 5_000 },
  smoke: { rounds: 1, warmUpSeconds: 0.2, seconds: 0.2, documents: 100 },
};

const inFlight = 64;
/** Changes or ids in one request of a batch. */
const requestBatch = 16;
const ratioTargets = { read: 2, write: 2 };

const atollRequests = (['HTTP', 'gRPC', 'client'] as const).flatMap((by) =>
  (['read', 'write', 'batch of reads', 'batch of writes'] as const).map((what) => `${by} ${what}` as const),
);

interface Sender extends Pick<RequestLoad, 'request' | 'url'> {
  readonly service: Pick<Contender<object>, 'usage'>;
}

/** What a request costs the service, which other work on the machine hardly changes. */
export const requestsBenchmark: Benchmark = {
  name: 'requests',
  async run(context) {
    const { rounds: count, warmUpSeconds, seconds, documents } = plans[context.scale];
    const [settings] = await regionSettings(context, [context.servers.near]);
    const peers = new URL('../peers/', import.meta.url);
    const postgresUrl = await context.servers.newDatabase(context.servers.near);
    const [region, plain, constant] = await Promise.all([
      startRegion(context, settings),
      startContender<typeof openPlainHandler>(context, new URL('plain-handler.js', peers), { postgresUrl }),
      startContender<typeof openConstantHandler>(
        context,
        new URL('constant-handler.js', peers),
        undefined as never,
      ),
    ]);
    const load = await startLoad(context, settings, { documents });
    const [plainUrl, constantUrl] = [await plain.url(), await constant.url()];
    context.progress('writing the documents');
    const eachDocument = { inFlight, requests: documents, keys: 'in turn' } as const;
    await load.run({ ...eachDocument, request: 'HTTP write' });
    await load.run({ ...eachDocument, request: 'plain write', url: plainUrl });

    const senders: Readonly<Record<string, Sender>> = {
      'constant read': { service: constant, request: 'plain read', url: constantUrl },
      'constant write': { service: constant, request: 'plain write', url: constantUrl },
      'plain handler read': { service: plain, request: 'plain read', url: plainUrl },
      'plain handler write': { service: plain, request: 'plain write', url: plainUrl },
      ...Object.fromEntries(
        atollRequests.map((request) => [`Atoll, ${request}`, { service: region, request }]),
      ),
    };
    const measureRequests = ({ service, ...sender }: Sender, duration: number): Promise<Slice> =>
      measure(context, [service], async () => {
        const batch = sender.request.includes('batch') ? requestBatch : 1;
        // A session sends the changes of one entity one after another.
        const keys = sender.request === 'client batch of writes' ? 'distinct' : 'zipf';
        const result = await load.run({ ...sender, batch, keys, inFlight, seconds: duration });
        return { ...result, count: result.count / batch };
      });
    for (const [name, sender] of Object.entries(senders)) {
      context.progress(`warming up, ${name}`);
      await measureRequests(sender, warmUpSeconds);
    }
    const rounds = await alternate<Record<string, Slice>>(
      context,
      count,
      Object.fromEntries(
        Object.entries(senders).map(([name, sender]) => [name, () => measureRequests(sender, seconds)]),
      ),
    );
    const costsOf = (name: string): readonly number[] =>
      (rounds[name] ?? []).map(({ costs }) => costs.processMicros ?? NaN);
    /** Only for single requests. */
    const toConstant = (name: string): Spread | undefined => {
      const kind = / (read|write)$/.exec(name)?.[1];
      return kind === undefined ? undefined : pairedRatios(costsOf(name), costsOf(`constant ${kind}`));
    };
    return {
      title: `CPU time of the service per request, one region, ${inFlight} in flight, ${count} rounds; ratio: to the constant`,
      rows: Object.entries(rounds).map(([name, slices]) => costRow(name, slices, toConstant(name))),
      targets: Object.entries(ratioTargets).map(([kind, most]) =>
        atMost(
          `${kind} over HTTP / constant`,
          pairedRatios(costsOf(`Atoll, HTTP ${kind}`), costsOf(`constant ${kind}`)),
          most,
        ),
      ),
      notes: [`a batch has ${requestBatch} reads or writes; its row shows the cost of the whole request`],
      figures: { plan: plans[context.scale], rounds },
    };
  },
};

import { alternate, atMost, measure, type Benchmark, type Slice } from '../benchmark.js';
import { startContender, type Contender } from '../contender.js';
import type { LoopResult } from '../load/loops.js';
import { requestBatch, type openRequester, type RequestKind } from '../load/requester.js';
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
const ratioTargets = { read: 2, write: 2 };

const atollKinds = (['HTTP', 'gRPC', 'client'] as const).flatMap((by) =>
  (['read', 'write', 'batch of reads', 'batch of writes'] as const).map((what) => `${by} ${what}` as const),
);

interface Sender {
  readonly service: Pick<Contender<object>, 'usage'>;
  readonly kind: RequestKind;
  readonly target: string;
}

/** What a request costs the service, which other work on the machine hardly changes. */
export const requestsBenchmark: Benchmark = {
  name: 'requests',
  async run(context) {
    const { rounds: count, warmUpSeconds, seconds, documents } = plans[context.scale];
    const [settings] = await regionSettings(context, [context.servers.near]);
    const peers = new URL('../peers/', import.meta.url);
    const [region, plain, constant] = await Promise.all([
      startRegion(context, settings),
      startContender<typeof openPlainHandler>(context, new URL('plain-handler.js', peers), {
        postgresUrl: await context.servers.newDatabase(context.servers.near),
      }),
      startContender<typeof openConstantHandler>(
        context,
        new URL('constant-handler.js', peers),
        undefined as never,
      ),
    ]);
    const requester = await startContender<typeof openRequester>(
      context,
      new URL('../load/requester.js', import.meta.url),
      {
        urls: { atoll: `http://${settings.http}`, plain: await plain.url(), constant: await constant.url() },
        region: settings.region,
        grpc: settings.grpc,
        documents,
      },
    );
    context.progress('writing the documents');
    await requester.fill({ target: 'atoll', kind: 'HTTP write' });
    await requester.fill({ target: 'plain', kind: 'plain write' });

    const senders: Readonly<Record<string, Sender>> = {
      'constant read': { service: constant, kind: 'plain read', target: 'constant' },
      'constant write': { service: constant, kind: 'plain write', target: 'constant' },
      'plain handler read': { service: plain, kind: 'plain read', target: 'plain' },
      'plain handler write': { service: plain, kind: 'plain write', target: 'plain' },
      ...Object.fromEntries(
        atollKinds.map((kind) => [`Atoll, ${kind}`, { service: region, kind, target: 'atoll' }]),
      ),
    };
    for (const { kind, target } of Object.values(senders)) {
      context.progress(`warming up, ${kind} of ${target}`);
      await requester.run({ kind, target, inFlight, seconds: warmUpSeconds });
    }
    const rounds = await alternate<Record<string, Slice & LoopResult>>(
      context,
      count,
      Object.fromEntries(
        Object.entries(senders).map(([name, { service, kind, target }]) => [
          name,
          () => measure(context, [service], () => requester.run({ kind, target, inFlight, seconds })),
        ]),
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
      title: `processor time of the service per request, one region, ${inFlight} in flight, ${count} rounds; ratio: to the constant`,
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

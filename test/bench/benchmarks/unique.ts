import { fileURLToPath } from 'node:url';
import { connectAtoll } from '@atoll/client';
import { unique, type default as schema } from '../../api/sign-up-schema.js';
import { alternate, atLeast, measure, ratesOf, type Benchmark, type Slice } from '../benchmark.js';
import { generateLoad } from '../load/generator.js';
import { regionSettings, startService } from '../region/regions.js';
import { rateRow } from '../report.js';
import { pairedRatios } from '../statistics.js';

const plans = { full: { rounds: 5, seconds: 2 }, smoke: { rounds: 1, seconds: 0.2 } };
const heapMebibytes = 512;

/** How many sign-ups one partition key allows. */
export const uniqueBenchmark: Benchmark = {
  name: 'unique',
  async run(context) {
    const { rounds: count, seconds } = plans[context.scale];
    const { near, far, third } = context.servers;
    const settings = await regionSettings(context, [near, far, third]);
    const environment = {
      ATOLL_CONFIG: fileURLToPath(new URL('../../api/sign-up-schema.js', import.meta.url)),
    };
    const services = await Promise.all(
      settings.map((one) => startService(context, one, heapMebibytes, environment)),
    );
    const [{ region, http }] = settings;
    const atoll = connectAtoll<typeof schema>({
      regions: { [region]: `http://${http}` },
      nearest: region,
      connectMillis: 10_000,
    });
    context.onEnd(() => Promise.resolve(atoll.close()));
    const signUp = (): Promise<void> => {
      const session = atoll.session();
      const name = session.newId();
      return session
        .unique(unique)
        .create(`u:${name}`, { email: `${name}@example.org`, name }, { maxWaitMillis: 30_000 });
    };
    const signUps = (inFlight: number) => () =>
      measure(context, services, () => generateLoad({ inFlight, seconds }, signUp));
    context.progress('warming up');
    await signUp();
    await signUps(64)();
    const rounds = await alternate<Record<`${1 | 64} in flight`, Slice>>(context, count, {
      '1 in flight': signUps(1),
      '64 in flight': signUps(64),
    });
    return {
      title: `sign-ups/s with two unique fields under one partition key, three regions, ${count} rounds`,
      rows: Object.entries(rounds).map(([name, slices]) => rateRow(name, slices)),
      targets: [
        atLeast(
          'sign-ups, 64 in flight / 1',
          pairedRatios(ratesOf(rounds['64 in flight']), ratesOf(rounds['1 in flight'])),
          3,
        ),
      ],
      figures: { plan: plans[context.scale], rounds },
    };
  },
};

import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { basename, dirname, join } from 'node:path';
import { createInterface } from 'node:readline';
import { promisify } from 'node:util';
import { afterAll, beforeAll, describe, expect, it, vi, type TestContext } from 'vitest';
import { parse } from 'yaml';
import type { BatchChange, FieldOperation } from '@atoll/api/types.js';
import { newMutationId } from '@atoll/client';
import { awaitConvergence, createRegionClient, type RegionClient } from '@atoll/client/admin';
import { retryCall } from '@atoll/client/internal';
import { readText, repositoryRoot } from '../conventions/repository.js';
import { compiledModule } from '../paths.js';
import { requiredProgram } from '../required-program.js';
import { Prometheus } from './prometheus.js';
import { openFaultHarness, type FaultHarness } from './faults/fault-harness.js';
import { sharedStack } from './shared-stack.js';
import { until } from './until.js';

const names = ['us', 'eu', 'ap'] as const;
const adminToken = 'a-token-of-an-operator';
const cleanupToken = 'a-token-of-a-faulty-script';
const appToken = 'a-token-of-an-application';
const metricsToken = 'a-token-of-a-prometheus-server';
/** Prometheus needs two samples of a series for its rate, also on a busy machine. */
const seriesMillisMax = 90_000;
const convergenceMillisMax = 90_000;

let regions: FaultHarness;
let urls: Readonly<Record<string, string>>;
let clients: Readonly<Record<(typeof names)[number], RegionClient>>;

beforeAll(async () => {
  regions = await openFaultHarness(sharedStack(), {
    regions: names,
    schema: compiledModule('integration/operators-schema.js'),
    environment: {
      ATOLL_TOKENS: JSON.stringify([
        { token: adminToken, role: 'admin', name: 'operator' },
        { token: cleanupToken, role: 'write', name: 'cleanup' },
        { token: appToken, role: 'write', name: 'app' },
        { token: metricsToken, role: 'metrics', name: 'prometheus' },
      ]),
    },
  });
  urls = Object.fromEntries(names.map((region) => [region, regions.url(region)]));
  const client = (region: string): RegionClient =>
    createRegionClient({ region, url: urls[region] ?? '', token: adminToken });
  clients = { us: client('us'), eu: client('eu'), ap: client('ap') };
});
afterAll(async () => {
  for (const client of Object.values(clients ?? {})) client.close();
  await regions?.close();
});

interface Dashboard {
  readonly panels: readonly {
    readonly title: string;
    readonly description: string;
    readonly targets: readonly { readonly expr: string }[];
  }[];
}

interface Rules {
  readonly groups: readonly {
    readonly rules: readonly { readonly alert?: string; readonly record?: string; readonly expr: string }[];
  }[];
}
const { groups } = parse(readText('deploy/prometheus/atoll.rules.yml')) as Rules;
const rules = groups.flatMap((group) => group.rules);
const { panels } = JSON.parse(readText('deploy/grafana/dashboards/atoll.json')) as Dashboard;

describe.concurrent('a Prometheus server that scrapes the regions', () => {
  let starting: Promise<Prometheus> | undefined;
  afterAll(async () => (await starting)?.stop());

  async function sharedPrometheus(context: TestContext): Promise<Prometheus> {
    const program = await requiredProgram(context, 'prometheus');
    return (starting ??= Prometheus.start(program, urls, metricsToken));
  }

  /**
   * Requests of every kind that the dashboard shows: conflicts, escrow of other regions, strong and failed
   * ones.
   */
  async function sendRequests(turn: number): Promise<void> {
    const change = (client: RegionClient, type: string, operation: FieldOperation) =>
      client.change(
        { type, id: '1' },
        { operations: [operation] },
        { mutationId: `${client.region}-${type}-${turn}` },
      );
    const sell = (by: number): FieldOperation => ({ field: 'units', op: 'spend', by });
    await Promise.allSettled([
      change(clients.us, 'profile', { field: 'name', op: 'set', value: `us ${turn}` }),
      change(clients.eu, 'profile', { field: 'name', op: 'set', value: `eu ${turn}` }),
      change(clients.ap, 'payment', { field: 'cents', op: 'set', value: 1 + turn }),
      change(clients.us, 'stock', { field: 'units', op: 'increment', by: 10 }),
      change(clients.eu, 'stock', sell(7)),
      change(clients.ap, 'stock', sell(1_000_000)),
      clients.us.read({ type: 'profile', id: '1' }, { consistency: 'bounded;max=0ms', maxWaitMillis: 0 }),
    ]);
  }

  it('has series for each query of the dashboard, or the panel says why it is empty', async (context) => {
    const prometheus = await sharedPrometheus(context);
    const queries = panels.flatMap(({ title, targets }) =>
      targets.map(({ expr }) => ({ name: title, query: expr.replaceAll('$__rate_interval', '1m') })),
    );
    // The series of symptoms and problems do not exist in a healthy deployment.
    const recorded = rules.flatMap(({ record }) =>
      record === undefined || /:(lag|problem):/.test(record) ? [] : { name: record, query: record },
    );
    const withoutSeries = async (): Promise<readonly string[]> => {
      const all = [...queries, ...recorded];
      const found = await Promise.all(all.map(({ query }) => prometheus.query(query)));
      return all.flatMap(({ name }, index) => (found[index]?.length === 0 ? name : []));
    };
    const healthy = ['Which alerts fire?', 'Is a region overloaded?'];
    let turn = 0;
    await vi.waitFor(
      async () => {
        await sendRequests((turn += 1));
        expect(await withoutSeries()).toEqual(healthy);
      },
      { timeout: seriesMillisMax, interval: 500 },
    );
    for (const { title, description } of panels)
      if (healthy.includes(title)) expect(description).toMatch(/\bEmpty (while|until) /);
  });

  it('evaluates each alert rule', async (context) => {
    const prometheus = await sharedPrometheus(context);
    interface Evaluated {
      readonly groups: readonly {
        readonly rules: readonly {
          readonly name: string;
          readonly health: string;
          readonly lastError?: string;
        }[];
      }[];
    }
    await vi.waitFor(async () => {
      const evaluated = (await prometheus.get<Evaluated>('rules')).groups.flatMap((group) => group.rules);
      expect(evaluated).toHaveLength(rules.length);
      expect(evaluated.filter(({ health }) => health !== 'ok')).toEqual([]);
    }, seriesMillisMax);
  });
});

/**
 * Its second step does not end if ENDLESS is `function` or `command`. By path, because it lies outside the
 * repository.
 */
const deployedDrill = `
import { drillDeployed } from ${JSON.stringify(join(repositoryRoot, 'libs', 'testing', 'dist', 'index.js'))};
export default drillDeployed('deployed', {
  regions: JSON.parse(process.env.REGIONS),
  token: process.env.ATOLL_TOKEN,
  perSecond: 5,
  stepSeconds: 1,
  load: (atoll) => atoll.session().product.change(process.env.PRODUCT, { field: 'sold', op: 'increment', by: 1 }),
  steps: {
    'a fault': { run: 'echo fault >> log', revert: 'echo end >> log', mayGoUnnoticed: true },
    'a pause': process.env.ENDLESS === 'command'
      ? { run: 'sleep 600', revert: 'true' }
      : () => new Promise((resolve) => process.env.ENDLESS || resolve()),
  },
  expect: { failedRequests: 0, lostWrites: 0 },
});
`;

describe.concurrent('a drill on deployed regions', () => {
  /** Each test has a directory and a product of its own. */
  async function writeDrill({ onTestFinished }: TestContext): Promise<string> {
    const directory = await mkdtemp(join(tmpdir(), 'atoll-drill-'));
    onTestFinished(() => rm(directory, { recursive: true }));
    await writeFile(join(directory, 'drill.mjs'), deployedDrill);
    return directory;
  }

  const start = (directory: string, more: Readonly<Record<string, string>> = {}) =>
    spawn(process.execPath, [join(repositoryRoot, 'bin', 'atoll.js'), 'drill', 'run', 'drill.mjs'], {
      cwd: directory,
      env: {
        PATH: process.env.PATH,
        ATOLL_TOKEN: adminToken,
        REGIONS: JSON.stringify(urls),
        PRODUCT: basename(directory),
        ...more,
      },
      stdio: ['ignore', 'pipe', 'inherit'],
    });

  /** Starts the drill without an end, and waits until its fault exists. */
  async function startEndless(directory: string, step = 'function'): Promise<ReturnType<typeof start>> {
    const drill = start(directory, { ENDLESS: step });
    for await (const line of createInterface({ input: drill.stdout })) if (line.endsWith('a pause')) break;
    return drill;
  }

  it.for(['function', 'command'])('ends its fault when it is interrupted in a %s', async (step, context) => {
    const directory = await writeDrill(context);
    const interrupted = await startEndless(directory, step);
    interrupted.kill('SIGINT');
    expect(await once(interrupted, 'exit')).toEqual([130, null]);
    expect(await readFile(join(directory, 'log'), 'utf8')).toBe('fault\nend\n');
  });

  it('ends its fault first when it starts again after it was killed', async (context) => {
    const directory = await writeDrill(context);
    (await startEndless(directory)).kill('SIGKILL');
    const again = start(directory);
    let output = '';
    again.stdout.setEncoding('utf8').on('data', (text: string) => (output += text));
    expect(await once(again, 'close'), output).toEqual([0, null]);
    expect(await readFile(join(directory, 'log'), 'utf8')).toBe('fault\nend\nfault\nend\n');
  });
});

/** Without the launcher of the repository, which would get the kill in place of the CLI. */
function atoll(region: string, ...args: string[]) {
  const program = join(repositoryRoot, 'apps', 'cli', 'bin', 'atoll.js');
  const child = spawn(process.execPath, [program, ...args, '--endpoint', `${region}=${urls[region]}`], {
    env: { ATOLL_TOKEN: adminToken, NODE_COMPILE_CACHE: process.env.NODE_COMPILE_CACHE },
  });
  const printed = { out: '', err: '' };
  child.stdout.setEncoding('utf8').on('data', (text: string) => (printed.out += text));
  child.stderr.setEncoding('utf8').on('data', (text: string) => (printed.err += text));
  const ended = once(child, 'close').then(([code]) => ({ code: code as number | null, ...printed }));
  return { child, printed, ended };
}

describe('an import from psql', () => {
  const rows = 10_000;
  const badRows = [17, 5_000, 9_999];
  /** The coupon of row 1 has a line break, so each later row is two lines below its number. */
  const query = `
    select case when n <> 17 then 'cart-' || n end as id,
      json_build_object('tea', case when n = 5000 then 0.5 else n end) as lines,
      case n when 1 then e'"a",\\nb' when 9999 then repeat('x', 65) end as coupon
    from generate_series(1, ${rows}) as n order by n`;

  it('gives all regions each good row once, although it is killed twice', async (context) => {
    const psql = join(dirname(await requiredProgram(context, 'postgres')), 'psql');
    const psqlArgs = ['--no-psqlrc', '--csv', '--command', query, regions.databaseUrl('us')];
    const { stdout: csv } = await promisify(execFile)(psql, psqlArgs);

    const expected = Array.from({ length: rows }, (_, index) => index + 1)
      .filter((row) => !badRows.includes(row))
      .map((row) => ({
        id: `cart-${row}`,
        value: { coupon: row === 1 ? '"a",\nb' : null, lines: { tea: row }, returned: {} },
      }));

    for (const row of [2_501, 6_501]) {
      const { child, printed, ended } = atoll('us', 'import', 'cart');
      context.onTestFinished(() => void child.kill('SIGKILL'));
      child.stdin.end(expected.map((entity) => `${JSON.stringify(entity)}\n`).join(''));
      await until(async () => {
        expect(child.exitCode, printed.err).toBeNull();
        return (await clients.us.read({ type: 'cart', id: `cart-${row}` })).value !== null;
      });
      child.kill('SIGKILL');
      await ended;
      expect(child.signalCode, 'the import ended before the kill').toBe('SIGKILL');
    }
    const last = atoll('us', 'import', 'cart', '--csv');
    last.child.stdin.end(csv);
    const { code, out, err } = await last.ended;
    expect(err.match(/^line \d+/gm), err).toEqual(badRows.map((row) => `line ${row + 2}`));
    expect([code, out]).toEqual([1, expect.stringMatching(/^10000 lines: .* 0 changed, .* 3 rejected/)]);

    await awaitConvergence(Object.values(clients), convergenceMillisMax);
    const unread = atoll('us', 'export', 'cart');
    unread.child.stdout.destroy();
    for (const exported of await Promise.all(names.map((region) => atoll(region, 'export', 'cart').ended))) {
      const lines = exported.out.trimEnd().split('\n');
      expect(lines.length, exported.err).toBe(9_997);
      expect(lines.sort()).toEqual(expected.map((entity) => JSON.stringify(entity)).sort());
    }
    expect(await unread.ended).toMatchObject({ code: 0, err: expect.not.stringContaining('9997') });
  }, 300_000);
});

describe('an undo', () => {
  const ids = Array.from({ length: 1_100 }, (_, index) => `card-${1_000 + index}`);
  const changedLater = ids.filter((_, index) => index % 120 === 5);
  const operationsOf = (text: string, votes: number): readonly FieldOperation[] => [
    { field: 'title', op: 'set', value: text },
    { field: 'tags', op: 'add', element: text },
    { field: 'votes', op: 'increment', by: votes },
    { field: 'body', op: 'splice', index: 0, delete: 0, insert: text },
  ];

  /** Resolves when all regions have the changes. */
  async function writeCards(
    region: string,
    token: string,
    cards: readonly string[],
    changeOf: (id: string, index: number) => Pick<BatchChange, 'kind' | 'operations'>,
  ): Promise<void> {
    const client = createRegionClient({ region, url: urls[region] ?? '', token });
    const open = cards.map((id, index) => ({
      type: 'card',
      id,
      mutationId: newMutationId(region),
      ...changeOf(id, index),
    }));
    while (open.length > 0) {
      const changes = open.splice(0, 500);
      const { outcomes } = await retryCall(() => client.batch(changes), {
        timeoutMillis: convergenceMillisMax,
      });
      expect(outcomes.filter((outcome) => !outcome.ok && !outcome.error.retryable)).toEqual([]);
      open.push(...changes.filter((_, index) => !outcomes[index]?.ok));
    }
    client.close();
    await awaitConvergence(Object.values(clients), convergenceMillisMax);
  }

  async function valuesIn(region: RegionClient): Promise<Readonly<Record<string, unknown>>> {
    const pages = [0, 500, 1_000].map((at) =>
      retryCall(() => region.readMany('card', ids.slice(at, at + 500))),
    );
    const entities = (await Promise.all(pages)).flatMap((page) => page.entities);
    return Object.fromEntries(entities.map(({ id, value }) => [id, value]));
  }

  it('gives 1,090 entities their earlier values and names 10, although it is killed once', async (context) => {
    await writeCards('us', appToken, ids, (id, index) => ({ operations: operationsOf(id, index + 1) }));
    const before = await valuesIn(clients.us);
    expect(before['card-1001']).toEqual({
      title: 'card-1001',
      tags: ['card-1001'],
      votes: 2,
      body: 'card-1001',
    });
    const since = new Date(Date.now() + 2);
    await until(async () => Date.now() > since.getTime());
    await writeCards('eu', cleanupToken, ids, (_, index) =>
      index < 1_000 ? { kind: 'delete' } : { operations: operationsOf('wrong', 7) },
    );
    await writeCards('ap', appToken, changedLater, () => ({ operations: operationsOf('later', 1) }));
    const spoiled = await valuesIn(clients.us);

    const args = ['undo', 'card', '--since', since.toISOString(), '--caller', 'cleanup', '--apply'];
    const killed = atoll('us', ...args);
    context.onTestFinished(() => void killed.child.kill('SIGKILL'));
    await until(async () => {
      const hasEnded = killed.child.exitCode !== null;
      const { value } = await retryCall(() => clients.us.read({ type: 'card', id: 'card-1000' }));
      expect(hasEnded && value === null, killed.printed.err).toBe(false);
      return value !== null;
    });
    killed.child.kill('SIGKILL');
    await killed.ended;
    const { code, out, err } = await atoll('us', ...args).ended;

    const skipped = [...out.matchAll(/^skipped +"(.*)": changed later, by app /gm)].map(([, id]) => id);
    expect(skipped, err).toEqual(changedLater);
    expect([code, out]).toEqual([1, expect.stringMatching(/^1100 entities: .* 0 deleted, .* 10 skipped$/m)]);
    await awaitConvergence(Object.values(clients), convergenceMillisMax);
    const expected = { ...before, ...Object.fromEntries(changedLater.map((id) => [id, spoiled[id]])) };
    for (const region of Object.values(clients)) expect(await valuesIn(region)).toEqual(expected);
  }, 300_000);
});

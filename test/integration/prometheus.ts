import { spawn, spawnSync, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parse } from 'yaml';
import { freePort } from '../api/free-port.js';
import { readText, repositoryRoot } from '../conventions/repository.js';
import { until } from './until.js';

const rulesPath = join(repositoryRoot, 'deploy/prometheus/atoll.rules.yml');

export interface QueryResult {
  readonly metric: Readonly<Record<string, string>>;
}

interface Configuration {
  readonly scrape_configs: readonly { readonly job_name: string; readonly authorization: object }[];
}

/** A Prometheus server with the configuration of docker-compose.yml. It asks once a second. */
export class Prometheus {
  private constructor(
    private readonly url: string,
    private readonly child: ChildProcess,
    private readonly directory: string,
  ) {}

  /**
   * @param program path of `prometheus`
   * @param regions their URLs by name
   */
  static async start(
    program: string,
    regions: Readonly<Record<string, string>>,
    token: string,
  ): Promise<Prometheus> {
    const directory = await mkdtemp(join(tmpdir(), 'atoll-prometheus-'));
    const credentials = join(directory, 'token');
    await writeFile(credentials, token);
    const { scrape_configs: jobs } = parse(readText('deploy/prometheus/prometheus.yml')) as Configuration;
    const configuration = {
      global: { scrape_interval: '1s', evaluation_interval: '1s' },
      rule_files: [rulesPath],
      scrape_configs: jobs.map((job) => ({
        ...job,
        authorization: { ...job.authorization, credentials_file: credentials },
        static_configs: [{ targets: [new URL(regions[job.job_name] ?? '').host] }],
      })),
    };
    const file = join(directory, 'prometheus.yml');
    await writeFile(file, JSON.stringify(configuration));
    const address = `127.0.0.1:${await freePort()}`;
    const child = spawn(
      program,
      [`--config.file=${file}`, `--storage.tsdb.path=${directory}/data`, `--web.listen-address=${address}`],
      { stdio: 'ignore' },
    );
    await once(child, 'spawn');
    const started = new Prometheus(`http://${address}`, child, directory);
    await until(async () => (await fetch(`${started.url}/-/ready`).catch(() => undefined))?.ok === true);
    return started;
  }

  async get<T>(path: string): Promise<T> {
    const response = await fetch(`${this.url}/api/v1/${path}`);
    const { data, error } = (await response.json()) as { readonly data?: T; readonly error?: string };
    if (data === undefined) throw new Error(`Prometheus: ${error}`);
    return data;
  }

  async query(expression: string): Promise<readonly QueryResult[]> {
    const path = `query?query=${encodeURIComponent(expression)}`;
    return (await this.get<{ readonly result: readonly QueryResult[] }>(path)).result;
  }

  async stop(): Promise<void> {
    this.child.kill('SIGKILL');
    if (this.child.exitCode === null && this.child.signalCode === null) await once(this.child, 'exit');
    await rm(this.directory, { recursive: true });
  }
}

/**
 * Evaluates the alert rules on series with one value per minute.
 *
 * @param promtool path of the program
 * @throws Error unless exactly these alerts fire after so many hours
 */
export async function expectFiring(
  promtool: string,
  alerts: readonly string[],
  series: Readonly<Record<string, string>>,
  hours = 1,
): Promise<void> {
  const directory = await mkdtemp(join(tmpdir(), 'atoll-rules-'));
  const firing = {
    expr: 'count by (alertname) (ALERTS{alertstate="firing"})',
    eval_time: `${hours}h`,
    exp_samples: alerts.map((name) => ({ labels: `{alertname="${name}"}`, value: 1 })),
  };
  const inputs = Object.entries(series).map(([name, values]) => ({ series: name, values }));
  const tests = [{ interval: '1m', input_series: inputs, promql_expr_test: [firing] }];
  try {
    const file = join(directory, 'test.yml');
    await writeFile(file, JSON.stringify({ rule_files: [rulesPath], evaluation_interval: '1m', tests }));
    const { status, stdout, stderr } = spawnSync(promtool, ['test', 'rules', file], { encoding: 'utf8' });
    if (status !== 0) throw new Error(`promtool: ${stdout}${stderr}`);
  } finally {
    await rm(directory, { recursive: true });
  }
}

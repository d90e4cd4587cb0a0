import { describe, expect, it } from 'vitest';
import { createJsonLog } from './json-log.js';
import { createPrometheusTelemetry } from './prometheus.js';

const silent = () => undefined;

describe('a problem of the deployment', () => {
  it('is logged once, and counted until its check no longer reports it', async () => {
    const lines: string[] = [];
    const telemetry = createPrometheusTelemetry((level, message) => lines.push(`${level} ${message}`));
    const lateBy = (seconds: number) =>
      ({ subject: 'Postgres', severity: 'error', problem: `${seconds} s late`, remedy: 'set it' }) as const;
    const small = { subject: 'Kafka of eu', severity: 'warning', problem: 'small', remedy: 'grow' } as const;
    telemetry.report('clock', [lateBy(9)]);
    telemetry.report('topics', [small]);
    telemetry.report('clock', [lateBy(10)]);
    expect(telemetry.problems()).toEqual([lateBy(10), small]);
    expect(await telemetry.render()).toContain(
      'atoll_deployment_problems{subject="Postgres",severity="error"} 1',
    );

    telemetry.report('clock', []);
    expect(telemetry.problems()).toEqual([small]);
    expect(await telemetry.render()).not.toContain('subject="Postgres"');
    expect(lines).toEqual(['error 9 s late', 'warn small', 'info a problem is resolved']);
  });
});

describe('metrics', () => {
  it('are rendered with the prefix and their labels', async () => {
    const telemetry = createPrometheusTelemetry(silent);
    telemetry.count('conflicts_total', { type: 'cart', policy: 'last-writer-wins' }, 2);
    telemetry.gauge('owned_shards', 16);
    const text = await telemetry.render();
    expect(text).toContain('atoll_conflicts_total{type="cart",policy="last-writer-wins"} 2');
    expect(text).toContain('atoll_owned_shards 16');
    expect(text).toContain('atoll_process_cpu_seconds_total');
  });

  it('contain the delay of the event loop, sampled rarely, because each sample wakes an idle process', async () => {
    const telemetry = createPrometheusTelemetry(silent);
    const shortestIntervalSeconds = async (): Promise<number> => {
      const [, text] = /^atoll_nodejs_eventloop_lag_min_seconds (.*)$/m.exec(await telemetry.render()) ?? [];
      return Number(text);
    };
    // The value is a huge number before the first sample.
    const isRare = (seconds: number): boolean => seconds > 0.05 && seconds < 60;
    await expect.poll(shortestIntervalSeconds, { interval: 500 }).toSatisfy(isRare);
  });

  it('leave out a label that is not in the catalogue', async () => {
    const telemetry = createPrometheusTelemetry(silent);
    telemetry.count('batches_fenced_total', { entity: 'cart/42' });
    expect(await telemetry.render()).toContain('atoll_batches_fenced_total 1');
  });

  it('have quantiles per label combination', async () => {
    const telemetry = createPrometheusTelemetry(silent);
    for (let at = 1; at <= 1_000; at += 1) {
      const millis = at <= 980 ? 40 : at < 1_000 ? 400 : 9_000;
      telemetry.observe('lag_millis', millis, { from: 'eu', to: 'us' });
    }
    telemetry.observe('lag_millis', 1e9, { from: 'ap', to: 'us' });
    expect(await telemetry.quantiles('lag_millis')).toEqual([
      { labels: { from: 'eu', to: 'us' }, count: 1_000, p50: 40, p99: 400, p999: 400 },
      { labels: { from: 'ap', to: 'us' }, count: 1, p50: null, p99: null, p999: null },
    ]);
  });
});

describe('the log', () => {
  const lines: string[] = [];
  const log = createJsonLog({
    level: 'info',
    common: { region: 'us' },
    write: (line) => lines.push(line),
    now: () => new Date(0),
  });

  it('has one JSON object per line for any details', () => {
    log('warn', 'a\nb', { cursors: new Map([['eu~1', 3n]]), error: new TypeError('no') });
    expect(lines).toHaveLength(1);
    expect(lines[0]).toMatch(/^[^\n]+\n$/);
    expect(JSON.parse(lines[0]!)).toMatchObject({
      time: '1970-01-01T00:00:00.000Z',
      level: 'warn',
      message: 'a\nb',
      region: 'us',
      cursors: { 'eu~1': '3' },
      error: { name: 'TypeError', message: 'no' },
    });
  });

  it('omits lines below its level', () => {
    log('debug', 'nothing');
    expect(lines).toHaveLength(1);
  });
});

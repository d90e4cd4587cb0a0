import { describe, expect, it } from 'vitest';
import { exampleReport, lostWrite, measured } from '@atoll/test/example-drill-report.js';
import type { LostWrite } from '../data-loss.js';
import { renderReport } from './report-html.js';
import type { DrillReport } from './report.js';

const render = (changes: Partial<DrillReport> = {}): string => renderReport({ ...exampleReport, ...changes });
const textOf = (html: string): string =>
  html
    .replace(/^[^]*<h1>/, '')
    .replaceAll(/<[^>]*>/g, ' ')
    .replaceAll('&#34;', '"')
    .replaceAll(/\s+/g, ' ');
const withLost = (lostWrites: readonly LostWrite[]): string =>
  render({ end: { convergedMillis: 1, conflicts: 0, lostWrites } });

describe('the HTML of a report', () => {
  it('escapes names and commands, and needs no other files', () => {
    const steps = exampleReport.steps.map((step) => ({ ...step, name: '<i>', commands: ['a <b'] }));
    const html = render({ name: '<u>eu</u> dies', deployment: '<u>', steps });
    expect(html).toContain('&#60;u&#62;eu&#60;/u&#62; dies');
    expect(html).not.toMatch(/<u>|<i>|a <b|<script|<link|src=|url\(|https?:/);
  });

  it('begins with the deployment, the version, the time, the faults, the RPO, the RTO and the verdict', () => {
    const parts = [
      'Deployment production, in us and eu Version Atoll 0.1.0 Time 2026-01-01 00:00:00 UTC',
      '1. eu dies .* kubectl --context',
      'RPO 5.21 s, 1 write lost',
      'RTO 12.34 s',
      'Verdict: failed',
      'RTO, strong writes 10 s 12.34 s failed',
      'Lost writes',
    ];
    expect(textOf(render())).toMatch(new RegExp(parts.join('.*')));
  });

  it('has one row for the lost writes of an operation, and says what would have saved them', () => {
    const text = textOf(withLost(Array.from({ length: 58 }, () => lostWrite)));
    expect(text).toMatch(/58 lost writes had no acks\..* acks: '1', or a strong type, would have prevented/);
    expect(text.match(/eventual writes eu none \d+ 5\.21 s/g)).toEqual(['eventual writes eu none 58 5.21 s']);
    expect(text).not.toContain('bug');
  });

  it('calls a loss a bug only if a promise was broken', () => {
    expect(withLost([{ ...lostWrite, acks: '1', cause: 'too-few-acks' }])).not.toContain('bug');
    expect(withLost([{ ...lostWrite, acks: '1', cause: 'broken-promise' }])).toContain('bug in Atoll');
  });

  it('shows the latency of each operation before the first step, and in each step', () => {
    const withLatency = (p99Millis: number) => ({ operations: { writes: { ...measured, p99Millis } } });
    const html = render({
      operations: { writes: measured },
      beforeSteps: { ...measured, ...withLatency(7) },
      steps: exampleReport.steps.map((step, index) => ({ ...step, ...withLatency(800 + index) })),
    });
    expect(textOf(html)).toContain('before the first step 7 ms 1. eu dies 800 ms 2. eu returns 801 ms');
  });

  it('leaves out a plot of zeros', () => {
    const region = { responses: [1, 2], errors: [0, 0], slowestMillis: [1, 1], behind: [null, 3] };
    expect(render()).toContain('Failed requests per second');
    expect(render({ timeline: { us: region } })).not.toContain('Failed requests per second');
  });

  it('says what to do next if a number is higher than expected, or if the drill did not finish', () => {
    expect(render({ checks: [] })).not.toContain('What to do next');
    expect(render()).toContain('Compare the latency before the first step');
    expect(render({ end: null })).toContain('did not finish');
  });
});

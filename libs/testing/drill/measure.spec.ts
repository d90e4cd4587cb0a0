import { describe, expect, it } from 'vitest';
import type { Written } from '@atoll/client';
import type { RegionClient } from '@atoll/client/admin';
import { RequestRejected } from '@atoll/client';
import { encodeVersion } from '@atoll/api/etag.js';
import type { Sample } from './load.js';
import { AcknowledgedVersions } from './acknowledged-versions.js';
import { findLostWrites, findWritesAtRisk } from './lost-writes.js';
import { measure, measureOperations, timelineOf } from './measure.js';
import { renderReport } from './report-html.js';
import { compare, describeFailure, type DrillReport } from './report.js';

/** A request per 100 ms that takes 10 ms. */
const steady = (region: string, from: number, until: number): Sample[] =>
  Array.from({ length: (until - from) / 100 }, (_, index) => {
    const dueMillis = from + index * 100;
    return { operation: 'writes', region, dueMillis, endMillis: dueMillis + 10 };
  });

describe('the numbers of a drill', () => {
  const samples: Sample[] = [
    ...steady('us', 0, 3000),
    ...steady('eu', 0, 1000),
    { operation: 'writes', region: 'eu', dueMillis: 1000, endMillis: 1900, error: 'no response' },
    { operation: 'writes', region: 'eu', dueMillis: 1100, endMillis: 2410 },
    ...steady('eu', 2500, 3000),
  ];

  it('contain the longest time in which requests were due in one region and none succeeded', () => {
    const measured = measure(samples, { fromMillis: 0, untilMillis: 3000 });
    expect(measured).toEqual({
      requests: 47,
      failedRequests: 1,
      p50Millis: 10,
      p99Millis: 1310,
      longestPauseMillis: 1410,
      staleReads: 0,
    });
    // The time between two requests is no pause.
    expect(measure(samples, { fromMillis: 2500, untilMillis: 3000 }).longestPauseMillis).toBe(10);
  });

  it('contain the longest wait of a single request, also while others succeed', () => {
    const late = { operation: 'writes', region: 'us', dueMillis: 500, endMillis: 2_700 };
    const { longestPauseMillis } = measure([...samples, late], { fromMillis: 0, untilMillis: 3000 });
    expect(longestPauseMillis).toBe(2_200);
  });

  it('are measured for each operation', () => {
    const read = { operation: 'reads', region: 'eu', dueMillis: 2000, endMillis: 2010, isStale: true };
    const period = { fromMillis: 0, untilMillis: 3000 };
    const operations = measureOperations([...samples, read], period);
    expect(operations.writes).toMatchObject({ requests: 47, failedRequests: 1, longestPauseMillis: 1410 });
    expect(operations.reads).toMatchObject({ requests: 1, staleReads: 1, longestPauseMillis: 10 });
    expect(measure([...samples, read], period).longestPauseMillis).toBe(1410);
  });

  it('contain a pause that lasts until the end, and count one in the step in which it begins', () => {
    const failing = steady('us', 1000, 5000).map((one) => ({ ...one, error: 'no response' }));
    const down = [...steady('us', 0, 1000), ...failing];
    const pauseIn = (all: readonly Sample[], fromMillis: number, untilMillis: number) =>
      measure(all, { fromMillis, untilMillis }).longestPauseMillis;
    expect(pauseIn(down, 0, 5000)).toBe(3910);
    const recovered = [...down, ...steady('us', 5000, 6000)];
    expect([pauseIn(recovered, 0, 3000), pauseIn(recovered, 3000, 6000)]).toEqual([4010, 10]);
  });

  it('are shown per region and second', () => {
    const lags = [
      { region: 'eu', atMillis: 1100, events: 7 },
      { region: 'eu', atMillis: 1900, events: 4 },
    ];
    expect(timelineOf(['eu'], { samples, lags }, { fromMillis: 0, untilMillis: 3000 })).toEqual({
      eu: { responses: [10, 0, 6], errors: [0, 1, 0], behind: [null, 7, null] },
    });
  });

  it('fail a drill if they are higher than expected, or were not measured', () => {
    const checks = compare(
      { failedRequests: 0, p99Millis: 300, lostWrites: 0 },
      { failedRequests: 0, p99Millis: 412 },
    );
    expect(checks.map(({ passed }) => passed)).toEqual([true, false, false]);
    expect(checks.slice(1).map(describeFailure)).toEqual([
      '99% within: expected at most 300 ms, measured 412 ms',
      'lost writes: expected at most 0, not measured',
    ]);
  });

  it('can be expected of one operation', () => {
    const expected = { longestPauseMillis: { 'strong writes': 10_000, reads: 100 } };
    const operations = { 'strong writes': { longestPauseMillis: 10_500 }, reads: { longestPauseMillis: 90 } };
    const failed = compare(expected, {}, operations).filter(({ passed }) => !passed);
    expect(failed.map(describeFailure)).toEqual([
      'time to recover, strong writes: expected at most 10 s, measured 10.5 s',
    ]);
  });
});

function regionWith(region: string, states: Readonly<Record<string, string>>): RegionClient {
  const writeStatus = async (mutationId: string) => {
    const state = states[mutationId];
    if (state !== undefined) return { state };
    throw new RequestRejected({ code: 'write_not_found', status: 404 } as RequestRejected['problem']);
  };
  return { region, writeStatus } as unknown as RegionClient;
}

const writtenInUs = (mutationId: string): Written => ({
  type: 'cart',
  id: '1',
  version: '',
  dot: '',
  mutationId,
  changed: true,
  replayed: false,
  region: 'us',
});

it('an acknowledged write is at risk if no other region has it, also while another region is down', async () => {
  const down = { region: 'ap', writeStatus: () => Promise.reject(new Error('no response')) };
  const others = [regionWith('eu', { a: 'stored' }), down as unknown as RegionClient];
  const writes = ['a', 'b'].map((id) => ({ ...writtenInUs(id), atMillis: -Infinity }));
  const found = await findWritesAtRisk([regionWith('us', {}), ...others], writes);
  expect(found).toEqual([{ type: 'cart', id: '1', mutationId: 'b', acknowledgedBy: 'us' }]);
  expect(await findWritesAtRisk([regionWith('us', {}), others[1]!], writes)).toEqual([]);
});

it('a read is stale if it is missing a write that was acknowledged before it was sent', () => {
  const cart = (...seen: readonly (readonly [string, number])[]) => ({
    type: 'cart',
    id: '1',
    version: encodeVersion(new Map(seen)),
  });
  const versions = new AcknowledgedVersions();
  versions.add(cart(['us~1', 3]), 100);
  versions.add(cart(['eu~1', 1]), 200);
  expect(versions.isStale(cart(['us~1', 3]), 150)).toBe(false);
  expect(versions.isStale(cart(['us~1', 3]), 250)).toBe(true);
  expect(versions.isStale(cart(['us~1', 4], ['eu~1', 1]), 250)).toBe(false);
  expect(versions.isStale({ ...cart(), id: '2' }, 250)).toBe(false);
});

it('an acknowledged write is lost if a region does not know it, or has discarded it', async () => {
  const states: Record<string, string> = { a: 'applied', b: 'discarded', c: 'superseded' };
  const lost = await findLostWrites([regionWith('eu', states)], ['a', 'b', 'c', 'd'].map(writtenInUs));
  expect(lost.map(({ mutationId, missingIn, state }) => [mutationId, missingIn, state])).toEqual([
    ['b', 'eu', 'discarded'],
    ['d', 'eu', 'unknown'],
  ]);
});

describe('the HTML of a report', () => {
  const total = {
    requests: 1,
    failedRequests: 0,
    staleReads: 0,
    p50Millis: 1,
    p99Millis: 1,
    longestPauseMillis: 1,
  };
  const report: DrillReport = {
    name: '<b>eu</b> dies',
    startedAt: '2026-01-01T00:00:00.000Z',
    passed: true,
    failures: [],
    checks: [],
    total: { ...total, acknowledgedWrites: 1 },
    operations: {},
    steps: [
      {
        name: 'eu "dies"',
        atMillis: 1000,
        tookMillis: 5,
        ...total,
        detected: null,
        operations: {},
        writesAtRisk: [],
      },
    ],
    errors: {},
    end: { convergedMillis: 1, conflicts: 0, lostWrites: [] },
    timeline: { us: { responses: [1, 2], errors: [0, 0], behind: [null, 3] } },
  };

  it('escapes names, and needs no other files', () => {
    const html = renderReport(report);
    expect(html).toContain('&#60;b&#62;eu&#60;/b&#62; dies');
    expect(html).toContain('points="1.5,2 1.5,2"');
    expect(html).not.toMatch(/<script|<link|src=|url\(|https?:/);
  });

  it('has every number that can be expected, of all requests and of each operation', () => {
    const numbers = (from: number) => ({
      requests: 1,
      p50Millis: 1,
      longestPauseMillis: from,
      p99Millis: from + 1,
      failedRequests: from + 2,
      staleReads: from + 3,
    });
    const html = renderReport({
      ...report,
      total: { ...numbers(110), acknowledgedWrites: 1 },
      operations: { writes: numbers(120), reads: numbers(130) },
      steps: report.steps.map((step) => ({
        ...step,
        ...numbers(140),
        operations: { writes: numbers(150), reads: numbers(160) },
      })),
    });
    const cells = [...html.matchAll(/<td>([^<]*)<\/td>/g)].map(([, cell]) => cell);
    for (const from of [110, 120, 130, 140, 150, 160])
      expect(cells).toEqual(
        expect.arrayContaining([`${from} ms`, `${from + 1} ms`, `${from + 2}`, `${from + 3}`]),
      );
  });

  it('says what to do next if a number is higher than expected, or if the drill did not reach its end', () => {
    const check = { name: 'lostWrites', expectedAtMost: 0, measured: 3, passed: false } as const;
    expect(renderReport(report)).not.toContain('What to do next');
    expect(renderReport({ ...report, checks: [check] })).toContain('Report this as a bug of Atoll');
    expect(renderReport({ ...report, end: null })).toContain('did not reach its end');
  });
});

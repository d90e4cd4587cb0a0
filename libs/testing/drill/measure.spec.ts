import { describe, expect, it } from 'vitest';
import type { RegionClient } from '@atoll/client/admin';
import { RequestRejected } from '@atoll/client';
import { encodeVersion } from '@atoll/api/etag.js';
import type { AcknowledgedWrite } from './load.js';
import { AcknowledgedVersions } from './acknowledged-versions.js';
import { findMissingWrites, findWritesAtRisk } from './lost-writes.js';
import { measure, measureOperations, timelineOf, type Sample } from './measure.js';
import { compare, describeFailure } from './report/report.js';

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
      acknowledgedWrites: 0,
      unverifiedResults: 0,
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
    expect(timelineOf(['eu'], { samples, lags }, { fromMillis: 0, untilMillis: 6000 })).toEqual({
      eu: {
        responses: [10, 0, 6, 0, 0, 0],
        errors: [0, 1, 0, 0, 0, 0],
        slowestMillis: [10, 1310, 10, 0, 0, 0],
        // A count stays valid between two health requests.
        behind: [null, 7, 7, 7, 7, null],
      },
    });
  });

  it('fail a drill if they are higher than expected, or were not measured', () => {
    const checks = compare(
      { failedRequests: 0, p99Millis: 300, lostWrites: 0 },
      { values: { failedRequests: 0, p99Millis: 412 } },
    );
    expect(checks.map(({ passed }) => passed)).toEqual([true, false, false]);
    expect(checks.slice(1).map(describeFailure)).toEqual([
      '99% within: expected at most 300 ms, measured 412 ms',
      'lost writes: expected at most 0, not measured',
    ]);
  });

  it('can be expected of one operation', () => {
    const expected = { rtoMillis: { 'strong writes': 10_000, reads: 100 } };
    const operations = {
      'strong writes': { values: { rtoMillis: 10_500 } },
      reads: { values: { rtoMillis: 90 } },
    };
    const failed = compare(expected, { values: {} }, operations).filter(({ passed }) => !passed);
    expect(failed.map(describeFailure)).toEqual([
      'RTO, strong writes: expected at most 10 s, measured 10.5 s',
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

const writtenInUs = (mutationId: string): AcknowledgedWrite => ({
  type: 'cart',
  id: '1',
  version: '',
  dot: '',
  mutationId,
  changed: true,
  replayed: false,
  region: 'us',
  operation: 'writes',
  acks: null,
  isStrong: false,
  atMillis: -Infinity,
});

it('an acknowledged write is at risk if no other region has it, also while another region is down', async () => {
  const down = { region: 'ap', writeStatus: () => Promise.reject(new Error('no response')) };
  const others = [regionWith('eu', { a: 'stored' }), down as unknown as RegionClient];
  const writes = ['a', 'b'].map(writtenInUs);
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
  const regions = [regionWith('us', { ...states, b: 'applied' }), regionWith('eu', states)];
  const missing = await findMissingWrites(regions, ['a', 'b', 'c', 'd'].map(writtenInUs));
  expect(missing.map(({ write, missingIn }) => [write.mutationId, missingIn])).toEqual([
    ['b', ['eu']],
    ['d', ['eu', 'us']],
  ]);
});

import { expect, it } from 'vitest';
import { latencyPlot, latencyTable, targetMillis } from './latency-report.js';
import type { LatencyRow } from './measure-latency.js';

const rows: readonly LatencyRow[] = ['us', 'eu'].map((region, index) => ({
  operation: 'read, quorum',
  region,
  roundTripMillis: 80 * (index + 1),
  millis: { count: 10, p50: 85.2, p99: 99.6, max: 120 },
}));

it('shows the median, the 99th percentile and the round trips of each region in one row', () => {
  const [, , row] = latencyTable(rows).split('\n');
  expect(row).toBe('| read, quorum | 85 | 100 | 80 | 85 | 100 | 160 |');
});

it('draws a bar per region', () => {
  const plot = latencyPlot(rows);
  expect(plot).toMatch(/^<svg [\s\S]*<\/svg>\n$/);
  expect(plot.match(/<rect [^>]*height="9"/g)).toHaveLength(2);
});

it('allows a median slightly above the round trips', () => {
  expect(rows.map(targetMillis)).toEqual([119, 223]);
});

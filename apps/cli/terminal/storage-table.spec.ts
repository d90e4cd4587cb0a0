import { expect, it } from 'vitest';
import { storageTable } from './storage-table.js';

it('shows the largest type first, and never shows an unknown size as 0', () => {
  const types = [
    { type: 'rare', bytes: null },
    { type: 'unused', bytes: 0 },
    { type: 'cart', bytes: 1_234e9 },
  ];
  const { rows } = storageTable([
    { region: 'us', storage: { bytes: 2e12, bytesPerDay: -29e9, types } },
    { region: 'eu', storage: { bytes: 500, bytesPerDay: null, types: [] } },
    { region: 'ap', storage: null },
  ]);
  expect(rows).toEqual([
    ['all tables', '2 TB', '500 B', '?'],
    ['growth per day', '-29 GB', '?', '?'],
    ['type cart', '1.23 TB', '?', '?'],
    ['type rare', '?', '?', '?'],
    ['type unused', '0 B', '?', '?'],
  ]);
});

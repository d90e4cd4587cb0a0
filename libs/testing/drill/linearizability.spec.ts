import { expect, it } from 'vitest';
import { encodeVersion } from '@atoll/api/etag.js';
import { findNonLinearizable, type Observation } from './linearizability.js';

const request =
  (isWrite: boolean) =>
  (seen: Readonly<Record<string, number>>, sentMillis: number, endMillis: number): Observation => ({
    operation: 'requests',
    entity: 'payment/1',
    isWrite,
    sentMillis,
    endMillis,
    version: encodeVersion(new Map(Object.entries(seen).map(([region, seq]) => [`${region}~1`, seq]))),
  });
const write = request(true);
const read = request(false);

it('accepts requests that overlap in any order of their versions, also across leaders', () => {
  const history = [
    read({}, 0, 50),
    write({ us: 2 }, 0, 10),
    write({ us: 1 }, 5, 40),
    read({ us: 1 }, 9, 60),
    read({ us: 2 }, 30, 31),
    read({ us: 2 }, 20, 21),
    write({ us: 2, eu: 1 }, 70, 80),
    { ...read({}, 90, 91), entity: 'payment/2' },
  ];
  expect(findNonLinearizable(history)).toEqual([]);
});

it.each([
  ['a read that is missing an acknowledged write', [write({ us: 1 }, 0, 1)], read({}, 2, 3)],
  [
    'a read that does not have what an earlier read showed',
    [write({ us: 1 }, 0, 9), read({ us: 1 }, 1, 2)],
    read({}, 3, 4),
  ],
  ['a write that comes before an acknowledged one', [write({ us: 2 }, 0, 1)], write({ us: 1 }, 2, 3)],
  ['a write whose version was read before it was sent', [read({ us: 1 }, 0, 1)], write({ us: 1 }, 2, 3)],
  ['two writes with one version', [write({ us: 1 }, 0, 9)], write({ us: 1 }, 1, 9)],
  ['writes of two leaders that have not seen each other', [write({ us: 1 }, 0, 9)], write({ eu: 2 }, 0, 9)],
])('finds %s', (_what, others, wrong) => {
  expect(findNonLinearizable([wrong, ...others])).toEqual([wrong]);
});

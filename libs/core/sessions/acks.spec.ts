import { describe, expect, it } from 'vitest';
import { countedRegions, majorityOf, othersNeeded, parseAcks } from './acks.js';

describe('acks', () => {
  it('include the origin in every majority', () => {
    expect([1, 2, 3, 4, 5].map(majorityOf)).toEqual([1, 2, 2, 3, 3]);
    expect([1, 2, 3, 4, 5].map((count) => othersNeeded('majority', count))).toEqual([0, 1, 1, 2, 2]);
    expect([1, 3, 5].map((count) => othersNeeded('all', count))).toEqual([0, 2, 4]);
    expect(othersNeeded('local', 5)).toBe(0);
  });

  it('are impossible without another region', () => {
    expect(othersNeeded('1', 1)).toBeUndefined();
    expect(othersNeeded('1', 2)).toBe(1);
  });

  it('count each region once, except the origin', () => {
    const counted = countedRegions(['eu', 'us', 'eu', 'ap', 'moon'], {
      allRegions: ['us', 'eu', 'ap'],
      except: 'us',
    });
    expect(counted).toEqual(['ap', 'eu']);
  });

  it('have four levels', () => {
    expect(['local', '1', 'majority', 'all', '2', '', 'Local'].map(parseAcks)).toEqual([
      'local',
      '1',
      'majority',
      'all',
      undefined,
      undefined,
      undefined,
    ]);
  });
});

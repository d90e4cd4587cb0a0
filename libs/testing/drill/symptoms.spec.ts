import { expect, it } from 'vitest';
import { measured } from '@atoll/test/example-drill-report.js';
import { Symptoms } from './symptoms.js';

const since = (fromMillis: number) => ({ fromMillis, untilMillis: Infinity });

it('a symptom that continues is no evidence of a later fault, also if its numbers change', () => {
  const symptoms = new Symptoms();
  for (let second = 0; second < 20; second += 1)
    symptoms.note(`${second} shards have no owner: since ${second}s`, second * 1_000);
  expect(symptoms.firstIn(since(0))?.atMillis).toBe(0);
  expect(symptoms.firstIn(since(500))).toBeUndefined();
  symptoms.note('3 shards have no owner', 30_000);
  expect(symptoms.firstIn(since(500))?.atMillis).toBe(30_000);
});

it('a symptom from before the first step is noise, but not in a region with another number', () => {
  const symptoms = new Symptoms();
  symptoms.note('us-east-1 does not respond', 0);
  symptoms.setUsual({});
  symptoms.note('us-east-1 does not respond', 30_000);
  symptoms.note('us-east-2 does not respond', 31_000);
  expect(symptoms.firstIn(since(1))?.atMillis).toBe(31_000);
});

it('clients notice slow responses only if these last', () => {
  const symptoms = new Symptoms();
  symptoms.setUsual({ writes: { ...measured, p99Millis: 20 } });
  const respond = (fromMillis: number, untilMillis: number, latencyMillis: number): void => {
    for (let endMillis = fromMillis; endMillis < untilMillis; endMillis += 100)
      symptoms.noteResponse({
        operation: 'writes',
        region: 'eu',
        dueMillis: endMillis - latencyMillis,
        endMillis,
      });
  };
  respond(0, 2_000, 900);
  respond(2_000, 10_000, 100);
  expect(symptoms.firstIn(since(0))).toBeUndefined();
  respond(10_000, 14_000, 300);
  expect(symptoms.firstIn(since(0))).toEqual({
    atMillis: 13_000,
    text: 'writes of the clients near eu are slow',
  });
});

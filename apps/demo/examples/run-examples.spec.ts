import { expect, it } from 'vitest';
import type { Workload } from '../workload/workload.js';
import type { Example } from './example.js';
import { runExamples } from './run-examples.js';

const context = {
  workload: { regions: new Map() } as unknown as Workload,
  runId: 'run',
  regions: [],
  cutLinks: () => Promise.resolve(),
  healLinks: () => Promise.resolve(),
  converge: () => Promise.resolve(),
};

function exampleThat(whilePartitioned: () => Promise<unknown>): Example {
  return {
    name: '',
    summary: '',
    whilePartitioned,
    entity: () => ({ type: 'post', id: '1' }),
    show: () => '',
    expect: () => [],
  };
}

it('reports the first error after all examples have stopped writing', async () => {
  let isWriting = true;
  const slow = exampleThat(async () => {
    await new Promise((resolve) => setImmediate(resolve));
    isWriting = false;
  });
  const failing = exampleThat(() => Promise.reject(new Error('the cause')));
  await expect(runExamples(context, [failing, slow])).rejects.toThrow('the cause');
  expect(isWriting).toBe(false);
});

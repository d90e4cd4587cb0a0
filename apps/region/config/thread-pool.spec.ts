import { readFileSync } from 'node:fs';
import { expect, it } from 'vitest';
import { threadPoolSizeMin } from './thread-pool.js';

it.each(['Dockerfile', 'libs/devstack/regions/region-environment.ts'])(
  '%s gives a process its threads, so that it need not start itself again',
  (file) => {
    const text = readFileSync(new URL(`../../../${file}`, import.meta.url), 'utf8');
    expect(/UV_THREADPOOL_SIZE\W+(\d+)/.exec(text)?.[1]).toBe(String(threadPoolSizeMin));
  },
);

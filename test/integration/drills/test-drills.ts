import { globSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, expect, it } from 'vitest';
import { rehearse, startAtoll, type Drill } from '@atoll/testing';
import { build } from '../../build.js';
import { repositoryRoot } from '../../paths.js';

const millisMax = 30 * 60_000;

/**
 * Tests every second file of the folder `drills`, because all together take too long for one part.
 *
 * Recovery times and failed requests depend on the machine, so the tests leave out their limits.
 * `atoll drill run` measures them.
 */
export function testDrills(half: 0 | 1): void {
  const files = globSync('drills/*.ts', { cwd: repositoryRoot }).sort();
  beforeAll(() => build(), millisMax);

  it.for(files.filter((_file, index) => index % 2 === half))(
    '%s keeps its guarantees',
    { timeout: millisMax },
    async (file) => {
      const { name, plan } = ((await import(join(repositoryRoot, file))) as { default: Drill }).default;
      const { rtoMillis: _rto, convergedMillis: _converged, failedRequests: _failed, ...kept } = plan.expect;
      const progress: string[] = [];
      const onProgress = (line: string): void => void progress.push(line);
      await using atoll = await startAtoll({ ...plan, servers: true, onProgress });
      const report = await rehearse({ name, plan: { ...plan, expect: kept } }, atoll, onProgress);
      expect(report.failures, progress.slice(-20).join('\n')).toEqual([]);
    },
  );
}

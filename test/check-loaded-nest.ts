/**
 * Runs with each test file if `ATOLL_NEST_FOLDER` is set. It checks that the module and the tests get the
 * Nest of that folder, and records the versions.
 */
import 'reflect-metadata';
import { writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join, sep } from 'node:path';
import { afterAll, expect } from 'vitest';
import { AtollExceptionFilter } from '@atoll/nestjs';
import { installedNestVersions } from './packages/package-versions.js';

const folder = process.env.ATOLL_NEST_FOLDER!;
const require = createRequire(join(folder, 'package.json'));

afterAll(async () => {
  const [injected] = Reflect.getMetadata('design:paramtypes', AtollExceptionFilter) as unknown[];
  expect(injected, `the module imports Nest from ${folder}`).toBe(require('@nestjs/core').HttpAdapterHost);

  const versions = installedNestVersions(folder);
  for (const name of Object.keys(versions)) {
    // Node would also find the packages of the repository, which is above the folder.
    expect(require.resolve(name)).toContain(folder + sep);
    const imported = (await import(name)) as Record<string, unknown>;
    const [key, installed] = Object.entries(require(name) as object).find(
      ([, value]) => typeof value === 'function',
    )!;
    expect(imported[key], `${key} of ${name} is from ${folder}`).toBe(installed);
  }
  writeFileSync(join(folder, 'loaded.json'), JSON.stringify(versions));
});

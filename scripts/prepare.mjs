/**
 * Builds what a project gets when it installs this repository from a Git URL:
 *
 *     dist/packages    the packages, for `bin/add-packages.js`
 *     dist/installed   `@atoll/cli` with all its dependencies, for `bin/atoll.js`
 *
 * The root cannot depend on `@atoll/cli` instead, because npm would ask the registry for that name. This
 * script runs on the machine of the project, so the native modules in `dist/installed` fit that machine.
 */
import { join } from 'node:path';
import { buildIfNeeded } from './build.mjs';
import { npmCommand, root, runChild } from './node.mjs';
import { writePackages } from './release/write-packages.mjs';

const unusedByCli = ['@atoll/nestjs', '@atoll/testing'];

await buildIfNeeded();
const tarballs = writePackages(join(root, 'dist', 'packages'))
  .filter(({ manifest }) => !unusedByCli.includes(manifest.name))
  .map(({ tarball }) => tarball);
const options = ['--prefix', join(root, 'dist', 'installed'), '--ignore-scripts', '--include=optional'];
process.exitCode = await runChild(...npmCommand(['install', ...options, ...tarballs]));

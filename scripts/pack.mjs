/**
 * `npm run pack`: writes all packages that are published to `dist/packages`, to install them elsewhere before there is a release.
 */
import { join } from 'node:path';
import { buildIfNeeded } from './build.mjs';
import { root } from './node.mjs';
import { writePackages } from './release/write-packages.mjs';

const packages = join(root, 'dist', 'packages');

await buildIfNeeded();
writePackages(packages);
console.log(`Install them in your own folder:\n\n  npm install ${join(packages, '*.tgz')}`);

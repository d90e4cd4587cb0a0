/**
 * `npm run pack`: writes all packages that are published to `dist/packages`, to install them elsewhere before
 * there is a release.
 */
import { join } from 'node:path';
import { buildIfNeeded } from './build.mjs';
import { root } from './node.mjs';
import { writePackages } from './release/write-packages.mjs';

const packages = join(root, 'dist', 'packages');

await buildIfNeeded();
writePackages(packages);
/** @type {typeof import('../apps/cli/terminal/spelling.js')} */
const { quoteArgument } = await import(import.meta.resolve('../apps/cli/dist/terminal/spelling.js'));
const add = `node ${quoteArgument(join(root, 'bin', 'add-packages.js'))}`;
console.log(
  `To add the packages to your project, run one of these in its folder:\n\n  ${add} npm\n  ${add} pnpm`,
);

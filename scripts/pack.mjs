/**
 * `npm run pack`: writes all packages that are published to `dist/packages`, to install them elsewhere before there is a release.
 */
import { execFileSync } from 'node:child_process';
import { mkdir, readFile, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { buildIfNeeded, packageFolders } from './build.mjs';
import { root } from './node.mjs';

const packages = join(root, 'dist', 'packages');

async function publishedFolders() {
  const folders = [];
  for (const folder of packageFolders()) {
    const manifest = JSON.parse(await readFile(join(root, folder, 'package.json'), 'utf8'));
    if (manifest.private !== true) folders.push(folder);
  }
  return folders;
}

await buildIfNeeded();
await rm(packages, { recursive: true, force: true });
await mkdir(packages, { recursive: true });
const workspaces = (await publishedFolders()).flatMap((folder) => ['--workspace', folder]);
execFileSync('npm', ['pack', '--silent', '--pack-destination', packages, ...workspaces], {
  cwd: root,
  stdio: ['ignore', 'ignore', 'inherit'],
});
console.log(`Install them in your own folder:\n\n  npm install ${join(packages, '*.tgz')}`);

/**
 * Compiles the packages to their `dist` folders when a source changed since the last build, else does nothing.
 *
 * A stamp (hash over path and content of every source file) decides, not file times: a clone, a checkout
 * and a restored cache all give misleading times. The contents are read only if the file system reports a change since the
 * last comparison.
 */
import { createHash } from 'node:crypto';
import { isBuiltin } from 'node:module';
import { spawn } from 'node:child_process';
import { readdirSync, statSync } from 'node:fs';
import { cp, mkdir, readFile, readdir, rm, writeFile } from 'node:fs/promises';
import { dirname, extname, join, relative, sep } from 'node:path';
import { createInterface } from 'node:readline';
import { withLock } from '../libs/devstack/programs/with-lock.js';
import { buildPages } from './build-pages.mjs';
import { root } from './node.mjs';

const stampFile = join(root, 'dist', '.stamp');
const listingFile = join(root, 'dist', '.listing');
const lockFile = join(root, 'node_modules', '.cache', 'atoll-build.lock');
const settings = ['tsconfig.base.json', 'tsconfig.build.json', 'package-lock.json'];
/** Seven times as fast as TypeScript 6, with the same output. The linter needs the interface of TypeScript 6. */
export const compiler = join(root, 'node_modules', 'typescript-7', 'bin', 'tsc');

const planted = join('test', 'conventions', 'planted');
const isSource = (path) => !path.endsWith('.spec.ts') && !path.startsWith(planted);
/** What the programs read beside their code (pages, Maven projects) is copied to the same place in `dist`. */
const isAsset = (path) =>
  !['.ts', '.tsx', '.js', '.md', '.proto'].includes(extname(path)) && !/(tsconfig|package)\.json$/.test(path);

/** Folders with a package.json of their own: `libs/core`, `apps/region`, `test` … */
async function packageFolders() {
  const found = ['test'];
  for (const group of ['libs', 'apps']) {
    const entries = await readdir(join(root, group), { withFileTypes: true }).catch(() => []);
    found.push(...entries.filter((entry) => entry.isDirectory()).map(({ name }) => join(group, name)));
  }
  return found;
}

const notSources = new Set(['dist', 'node_modules']);

function sourceFiles(folders) {
  const found = [];
  const visit = (folder) => {
    for (const entry of readdirSync(join(root, folder), { withFileTypes: true })) {
      const path = join(folder, entry.name);
      if (entry.isFile()) found.push(path);
      else if (entry.isDirectory() && !notSources.has(entry.name)) visit(path);
    }
  };
  folders.forEach(visit);
  return found.filter(isSource).sort();
}

/** Changes whenever a file is written, replaced or renamed: the kernel sets `ctime`, and no program can set it back. */
function listingOf(paths) {
  const hash = createHash('sha256');
  for (const path of [...settings, ...paths]) {
    const { ino, size, ctimeMs } = statSync(join(root, path));
    hash.update(`${path}\0${ino} ${size} ${ctimeMs}\0`);
  }
  return hash.digest('hex');
}

async function stampOf(paths) {
  const hash = createHash('sha256');
  for (const path of [...settings, ...paths]) {
    hash
      .update(`${path}\0`)
      .update(await readFile(join(root, path)))
      .update('\0');
  }
  return hash.digest('hex');
}

/** Removes compiled files whose source is gone, so that nothing can import them. */
async function removeStale(folder, sources) {
  const dist = join(root, folder, 'dist');
  const entries = await readdir(dist, { recursive: true, withFileTypes: true }).catch(() => []);
  for (const entry of entries) {
    if (!entry.isFile() || entry.name === '.tsbuildinfo') continue;
    const built = join(entry.parentPath, entry.name);
    const path = join(folder, relative(dist, built));
    const sourcesOf = ['.ts', '.tsx', '.js'].map((end) => path.replace(/(\.d\.ts|\.c?js|\.js\.map)$/, end));
    if (![path, ...sourcesOf].some((source) => sources.has(source))) await rm(built);
  }
}

async function copyAssets(folder, sources) {
  for (const path of sources) {
    if (!path.startsWith(folder + sep) || !isAsset(path)) continue;
    const to = join(root, folder, 'dist', relative(folder, path));
    await mkdir(dirname(to), { recursive: true });
    await cp(join(root, path), to);
  }
}

/** Compiles, and names each package that is compiled. */
async function compile(projects) {
  const child = spawn(process.execPath, [compiler, '-b', '--verbose', ...projects], {
    cwd: root,
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  const ended = new Promise((resolve, reject) => {
    child.once('error', reject);
    child.once('close', resolve);
  });
  let count = 0;
  let done = 0;
  for await (const line of createInterface({ input: child.stdout })) {
    const building = /Building project '(.+)'/.exec(line)?.[1];
    if (building !== undefined) {
      done += 1;
      process.stderr.write(
        `building ${relative(root, dirname(building)) || 'the rest'} (${done} of ${count})\n`,
      );
    } else if (/^ +\* /.test(line)) count += 1;
    else if (line !== '' && !/^\[?\d+:\d+:\d+/.test(line)) process.stderr.write(`${line}\n`);
  }
  if ((await ended) !== 0) throw new Error('the sources do not compile');
}

/**
 * Bundles the entry points that have a `require` condition for CommonJS. Jest cannot load ES modules in CommonJS tests, not even
 * with `import()`. Only packages that the user installs as well stay outside of the bundle. The entry points of a package share
 * their modules, so that each error class exists once.
 */
async function bundleForCommonJs(folder) {
  // A folder without a package.json is left over from a package that has moved.
  const manifest = JSON.parse(await readFile(join(root, folder, 'package.json'), 'utf8').catch(() => '{}'));
  const entries = Object.values(manifest.exports ?? {}).filter((entry) => entry.require !== undefined);
  if (entries.length === 0) return;
  const { rolldown } = await import('rolldown');
  const isShared = (id) => id in (manifest.peerDependencies ?? {}) || /^@atoll\/client(\/|$)/.test(id);
  const nameOf = (entry) => relative('dist', entry.require).replace(/\.cjs$/, '');
  const bundle = await rolldown({
    input: Object.fromEntries(entries.map((entry) => [nameOf(entry), join(root, folder, entry.default)])),
    platform: 'node',
    external: (id) => isBuiltin(id) || isShared(id),
  });
  await bundle.write({
    dir: join(root, folder, 'dist'),
    entryFileNames: '[name].cjs',
    chunkFileNames: 'chunks/[name].cjs',
    format: 'cjs',
    exports: 'named',
    dynamicImportInCjs: false,
  });
  await bundle.close();
}

const readText = (path) => readFile(path, 'utf8').catch(() => '');

/** Brings all `dist` folders up to date. Prints its progress if there is something to do; throws when a source does not compile. */
export async function buildIfNeeded(projects) {
  const folders = await packageFolders();
  if ((await readText(listingFile)) === listingOf(sourceFiles(folders))) return;
  await withLock(lockFile, async () => {
    const paths = sourceFiles(folders);
    const listing = listingOf(paths);
    const stamp = await stampOf(paths);
    if ((await readText(stampFile)) === stamp) return writeFile(listingFile, listing);
    await compile(projects ?? ['tsconfig.build.json']);
    const sources = new Set(paths);
    for (const folder of folders) {
      await removeStale(folder, sources);
      await copyAssets(folder, sources);
      if (projects === undefined) await bundleForCommonJs(folder);
    }
    if (projects === undefined) await buildPages();
    await mkdir(dirname(stampFile), { recursive: true });
    await writeFile(stampFile, stamp);
    await writeFile(listingFile, listing);
  });
}

if (process.argv[1] === import.meta.filename) {
  // `--programs`: only what a deployed region runs, for the image.
  const programs = process.argv.includes('--programs') ? ['apps/region', 'apps/demo'] : undefined;
  await buildIfNeeded(programs).catch((error) => {
    process.stderr.write(`build failed: ${error.message}\n`);
    process.exitCode = 1;
  });
}

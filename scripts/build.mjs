/**
 * Compiles the packages to their `dist` folders when a source changed since the last build, else does
 * nothing.
 *
 * A stamp (hash over path and content of every source file) decides, not file times: a clone, a checkout and
 * a restored cache all give misleading times. The contents are read only if the file system reports a change
 * since the last comparison.
 */
import { createHash } from 'node:crypto';
import { isBuiltin } from 'node:module';
import { spawn } from 'node:child_process';
import { existsSync, readdirSync, statSync } from 'node:fs';
import { cp, mkdir, readFile, readdir, rm, writeFile } from 'node:fs/promises';
import { dirname, extname, join, relative, sep } from 'node:path';
import { createInterface } from 'node:readline';
import { withLock } from '../libs/devstack/programs/file-lock.js';
import { buildConsole } from './build-console.mjs';
import { buildRegion, regionBundle } from './build-region.mjs';
import { licences } from './licences.mjs';
import { root, withSlashes } from './node.mjs';

const lockFile = join(root, 'node_modules', '.cache', 'atoll-build.lock');
const settings = [
  'tsconfig.base.json',
  'package-lock.json',
  ...['build', 'build-console', 'build-region', 'licences'].map((name) => join('scripts', `${name}.mjs`)),
];
/** `npm start` and `bin/atoll.js` run nothing from these. */
const notPrograms = [join('libs', 'nestjs'), 'test'];
/**
 * Seven times as fast as TypeScript 6, with the same output. The linter needs the interface of TypeScript 6.
 */
export const compiler = join(root, 'node_modules', 'typescript-7', 'bin', 'tsc');

const planted = join('test', 'conventions', 'planted');
/** @param {string} path */
const isSource = (path) => !path.endsWith('.spec.ts') && !path.startsWith(planted);
/**
 * What the programs read beside their code (HTML, Maven projects) is copied to the same place in `dist`.
 *
 * @param {string} path
 */
const isAsset = (path) =>
  !['.ts', '.tsx', '.js', '.md', '.proto'].includes(extname(path)) &&
  !/(tsconfig(\.\w+)?|package)\.json$/.test(path);

/** Folders with a package.json of their own: `libs/core`, `apps/region`, `test` … */
export function packageFolders() {
  /** @param {string} group */
  const inGroup = (group) => readdirSync(join(root, group)).map((name) => join(group, name));
  const folders = [...inGroup('libs'), ...inGroup('apps'), 'test'];
  return folders.filter((folder) => existsSync(join(root, folder, 'package.json')));
}

const notSources = new Set(['dist', 'node_modules']);

/** @param {readonly string[]} folders */
function sourceFiles(folders) {
  /** @type {string[]} */
  const found = [];
  /** @param {string} folder */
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

/**
 * Changes whenever a file is written, replaced or renamed: the kernel sets `ctime`, and no program can set it
 * back.
 *
 * @param {readonly string[]} paths
 */
function listingOf(paths) {
  const hash = createHash('sha256');
  for (const path of [...settings, ...paths]) {
    const { ino, size, ctimeMs } = statSync(join(root, path));
    hash.update(`${path}\0${ino} ${size} ${ctimeMs}\0`);
  }
  return hash.digest('hex');
}

/** @param {readonly string[]} paths */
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

/**
 * Removes compiled files whose source is gone, so that nothing can import them.
 *
 * @param {string} folder
 * @param {ReadonlySet<string>} sources
 */
async function removeStale(folder, sources) {
  const dist = join(root, folder, 'dist');
  const entries = await readdir(dist, { recursive: true, withFileTypes: true }).catch(() => []);
  for (const entry of entries) {
    if (!entry.isFile() || entry.name === '.tsbuildinfo') continue;
    const built = join(entry.parentPath, entry.name);
    if (built.startsWith(regionBundle + sep)) continue; // `buildRegion` removes its own stale files
    const path = join(folder, relative(dist, built));
    const sourcesOf = ['.ts', '.tsx', '.js'].map((end) => path.replace(/(\.d\.ts|\.c?js|\.js\.map)$/, end));
    if (![path, ...sourcesOf].some((source) => sources.has(source))) await rm(built);
  }
}

/**
 * @param {string} folder
 * @param {ReadonlySet<string>} sources
 */
async function copyAssets(folder, sources) {
  for (const path of sources) {
    if (!path.startsWith(folder + sep) || !isAsset(path)) continue;
    const to = join(root, folder, 'dist', relative(folder, path));
    await mkdir(dirname(to), { recursive: true });
    await cp(join(root, path), to);
  }
}

/**
 * Compiles, and names each package that is compiled.
 *
 * @param {readonly string[]} projects
 */
async function compile(projects) {
  const child = spawn(process.execPath, [compiler, '-b', '--verbose', ...projects], {
    cwd: root,
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  process.once('exit', () => child.kill());
  const ended = new Promise((resolve, reject) => {
    child.once('error', reject);
    child.once('close', resolve);
  });
  for await (const line of createInterface({ input: child.stdout })) {
    const building = /Building project '(.+)'/.exec(line)?.[1];
    if (building !== undefined) process.stderr.write(`building ${relative(root, dirname(building))}\n`);
    else if (line !== '' && !/^(\[?\d+:\d+:\d+| +\* )/.test(line)) process.stderr.write(`${line}\n`);
  }
  if ((await ended) !== 0) throw new Error('the sources do not compile');
}

/**
 * Bundles the entry points that have a `require` condition for CommonJS. Jest cannot load ES modules in
 * CommonJS tests, not even with `import()`. Only packages that the user installs as well stay outside of the
 * bundle. The entry points of a package share their modules, so that each error class exists once.
 *
 * `@opentelemetry/api` must be such a peer: a copy that is newer than that of the application records
 * nothing. It is also a dependency of the client, for package managers that install no peers.
 *
 * @param {string} folder
 */
async function bundleForCommonJs(folder) {
  const manifest = JSON.parse(await readFile(join(root, folder, 'package.json'), 'utf8'));
  const entries = Object.values(manifest.exports ?? {}).filter((entry) => entry.require !== undefined);
  if (entries.length === 0) return;
  const { rolldown } = await import('rolldown');
  /** @param {string} id */
  const isShared = (id) => id in (manifest.peerDependencies ?? {}) || /^@atoll\/client(\/|$)/.test(id);
  /** @param {{ require: string }} entry */
  const nameOf = (entry) => withSlashes(relative('dist', entry.require)).replace(/\.cjs$/, '');
  const bundle = await rolldown({
    input: Object.fromEntries(entries.map((entry) => [nameOf(entry), join(root, folder, entry.default)])),
    platform: 'node',
    external: (id) => isBuiltin(id) || isShared(id),
    plugins: [licences()],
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

/** @param {string} path */
const readText = (path) => readFile(path, 'utf8').catch(() => '');

/** @param {string} name */
const stampFileOf = (name) => join(root, 'dist', `.${name}.stamp`);
/** @param {string} name */
const listingFileOf = (name) => join(root, 'dist', `.${name}.listing`);

/**
 * Makes the next build with this name run, whatever its sources are.
 *
 * @param {string} name
 */
async function invalidate(name) {
  for (const file of [listingFileOf(name), stampFileOf(name)]) await rm(file, { force: true });
}

/**
 * Runs `build` unless the sources in `folders` are those of the last build with this name.
 *
 * @param {string} name
 * @param {readonly string[]} folders
 * @param {(sources: ReadonlySet<string>) => Promise<void>} build
 */
async function ifChanged(name, folders, build) {
  const stampFile = stampFileOf(name);
  const listingFile = listingFileOf(name);
  if ((await readText(listingFile)) === listingOf(sourceFiles(folders))) return;
  await withLock(lockFile, async () => {
    const paths = sourceFiles(folders);
    const listing = listingOf(paths);
    const stamp = await stampOf(paths);
    if ((await readText(stampFile)) !== stamp) {
      await invalidate(name); // a build that fails has changed files too
      await build(new Set(paths));
      await mkdir(dirname(stampFile), { recursive: true });
      await writeFile(stampFile, stamp);
    }
    await writeFile(listingFile, listing);
  });
}

/**
 * @param {readonly string[]} folders
 * @param {ReadonlySet<string>} sources
 */
async function buildPackages(folders, sources) {
  await compile(folders);
  for (const folder of folders) {
    await removeStale(folder, sources);
    await copyAssets(folder, sources);
  }
}

/**
 * Builds what `npm start` and `bin/atoll.js` run. Prints its progress if there is something to do; throws
 * when a source does not compile.
 */
async function buildPrograms() {
  const folders = packageFolders().filter((folder) => !notPrograms.includes(folder));
  // The console contains the runbooks.
  await ifChanged('programs', [...folders, join('docs', 'operating', 'runbooks')], async (sources) => {
    await invalidate('all'); // the next step removes files of the CommonJS bundles
    await buildPackages(folders, sources);
    await Promise.all([buildRegion(), buildConsole()]);
  });
}

/** Builds the programs, and then everything else: for tests, benchmarks and packages. */
export async function buildIfNeeded() {
  await buildPrograms();
  const folders = packageFolders();
  await ifChanged('all', folders, async (sources) => {
    await buildPackages(notPrograms, sources);
    for (const folder of folders) await bundleForCommonJs(folder);
  });
}

if (process.argv[1] === import.meta.filename) {
  await (process.argv[2] === '--programs' ? buildPrograms() : buildIfNeeded()).catch((error) => {
    process.stderr.write(`build failed: ${error.message}\n`);
    process.exitCode = 1;
  });
}

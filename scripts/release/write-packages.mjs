/**
 * Writes the npm packages. Each is packed from a copy of its built folder, because the manifests of the
 * workspace export every module, also as source, for the tests.
 */
import { execFileSync } from 'node:child_process';
import { cpSync, globSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, dirname, join, matchesGlob, relative, toNamespacedPath } from 'node:path';
import { packageFolders } from '../build.mjs';
import { npmCommand, root, withSlashes } from '../node.mjs';
import { writeGuides, writeReadme } from './write-documents.mjs';

/**
 * @template Target
 * @typedef {object} ManifestWith
 * @property {string} name
 * @property {string} version
 * @property {boolean} [private]
 * @property {string[]} files
 * @property {Record<string, Target>} exports
 * @property {Record<string, string>} [dependencies]
 * @property {Record<string, string>} [optionalDependencies]
 * @property {Record<string, string>} [devDependencies]
 */
/** @typedef {string | { 'atoll-source'?: string, require?: string, default: string }} ExportTarget */
/** @typedef {ManifestWith<ExportTarget>} Manifest */
/** @typedef {{ folder: string, manifest: Manifest, copy: string }} PackageCopy */
/** @typedef {{ manifest: ManifestWith<string | object>, tarball: string }} PackedPackage */

/** @param {string[]} path */
const readText = (...path) => readFileSync(join(...path), 'utf8');

/**
 * The packages that are published.
 *
 * @returns {{ folder: string, manifest: Manifest }[]}
 */
export function publishedPackages() {
  return packageFolders()
    .map((folder) => ({ folder, manifest: JSON.parse(readText(root, folder, 'package.json')) }))
    .filter(({ manifest }) => manifest.private !== true);
}

/**
 * Replaces the content of `destination`. Returns the `tarball` and the published `manifest` of each package.
 *
 * @param {string} destination
 * @param {string} [repository] its web address, if it is known
 * @returns {PackedPackage[]}
 */
export function writePackages(destination, repository) {
  rmSync(destination, { recursive: true, force: true });
  mkdirSync(destination, { recursive: true });
  const copies = mkdtempSync(join(tmpdir(), 'atoll-pack-'));
  try {
    const packages = publishedPackages().map((one) => ({ ...one, copy: join(copies, one.folder) }));
    for (const one of packages) copyFiles(one, repository);
    const imported = importedModules(copies);
    // After the search for imports: an example in a guide must not add an export.
    for (const one of packages) writeGuides(one, repository);
    const manifests = packages.map((one) => writeManifest(one, imported, repository));
    const args = ['pack', '--loglevel=error', ...packages.map(({ copy }) => copy)];
    execFileSync(...npmCommand([...args, '--pack-destination', destination]), { cwd: copies });
    return manifests.map((manifest) => ({ manifest, tarball: join(destination, tarballOf(manifest)) }));
  } finally {
    rmSync(copies, { recursive: true });
  }
}

/**
 * The name that `npm pack` gives the file.
 *
 * @param {{ name: string, version: string }} manifest
 */
const tarballOf = ({ name, version }) => `${name.replace('@', '').replace('/', '-')}-${version}.tgz`;

/**
 * @param {PackageCopy} packageCopy
 * @param {string} [repository]
 */
function copyFiles({ folder, manifest, copy }, repository) {
  const from = join(root, folder);
  const included = manifest.files.filter((pattern) => !pattern.startsWith('!'));
  const excluded = manifest.files.filter((pattern) => pattern.startsWith('!'));
  // On Windows, some versions of Node pass a path with the prefix of its namespace.
  /** @param {string} path */
  const inPackage = (path) => relative(toNamespacedPath(from), toNamespacedPath(path));
  /** @param {string} path */
  const filter = (path) => !excluded.some((pattern) => matchesGlob(inPackage(path), pattern.slice(1)));
  for (const path of globSync(included, { cwd: from })) {
    cpSync(join(from, path), join(copy, path), { recursive: true, filter });
  }
  // Because of the condition for sources, the compiler imports an inferred type from
  // `@atoll/core/dist/NAME.d.js`.
  editFiles(copy, '**/*.d.ts', (text) => text.replace(/("@atoll\/\w+)\/dist(\/[^"]+)\.d\.js"/g, '$1$2.js"'));
  editFiles(copy, '**/*.map', (text, file) => withSources(JSON.parse(text), join(from, dirname(file))));
  cpSync(join(root, 'LICENSE'), join(copy, 'LICENSE'));
  writeReadme({ folder, manifest, copy }, repository);
}

/**
 * @param {string} folder
 * @param {string} pattern
 * @param {(text: string, file: string) => string} edit
 */
function editFiles(folder, pattern, edit) {
  for (const file of globSync(pattern, { cwd: folder })) {
    writeFileSync(join(folder, file), edit(readText(folder, file), file));
  }
}

/**
 * A package has no source files. Bundlers warn about a map whose sources are missing, and debuggers show
 * nothing.
 *
 * @param {{ sources: string[] }} map
 * @param {string} folder
 */
function withSources(map, folder) {
  return JSON.stringify({ ...map, sourcesContent: map.sources.map((path) => readText(folder, path)) });
}

/**
 * The modules of our packages that published code, types or READMEs import, such as `@atoll/api/types.js`.
 *
 * @param {string} copies
 */
function importedModules(copies) {
  const names = globSync('**/*.{js,cjs,ts,md}', { cwd: copies }).flatMap(
    (file) => readText(copies, file).match(/(?<=['"])@atoll\/[\w./-]+(?=['"])/g) ?? [],
  );
  return [...new Set(names)].sort();
}

/**
 * @param {PackageCopy} packageCopy
 * @param {string[]} imported
 * @param {string} [repository]
 */
function writeManifest({ folder, manifest, copy }, imported, repository) {
  const { devDependencies: _bundled, ...kept } = manifest;
  const exports = Object.fromEntries(
    intendedExports(manifest, imported).map(([path, target]) => [path, publishTarget(target, copy)]),
  );
  /** @type {PackedPackage['manifest'] & { repository?: object }} */
  const published = { ...kept, exports };
  // npm rejects the provenance of a package that does not name the repository that built it.
  if (repository !== undefined) {
    published.repository = { type: 'git', url: `git+${repository}.git`, directory: withSlashes(folder) };
  }
  writeFileSync(join(copy, 'package.json'), `${JSON.stringify(published, null, 2)}\n`);
  return published;
}

/**
 * Entry points and files stay. Of `./internal` and of patterns such as `./*.js`, only the imported modules
 * stay.
 *
 * @param {Manifest} manifest
 * @param {string[]} imported
 * @returns {[string, ExportTarget][]}
 */
function intendedExports({ name, exports }, imported) {
  /** @param {[string, ExportTarget]} entry */
  const isInternal = ([path]) => path === './internal' || path.endsWith('*.js');
  const internal = Object.entries(exports).filter(isInternal);
  const paths = imported.filter((one) => one.startsWith(`${name}/`)).map((one) => one.replace(name, '.'));
  /** @type {[string, ExportTarget][]} */
  const used = paths.flatMap((path) => {
    for (const [pattern, target] of internal) {
      const match = new RegExp(`^${pattern.replace('*', '(.+)')}$`).exec(path);
      if (match !== null)
        return [[path, JSON.parse(JSON.stringify(target).replaceAll('*', match[1] ?? '*'))]];
    }
    return [];
  });
  return [...Object.entries(exports).filter((entry) => !isInternal(entry)), ...used];
}

/**
 * Removes the condition for sources. A CommonJS bundle gets a `.d.cts` file, because TypeScript reads `.d.ts`
 * as an ES module here.
 *
 * @param {ExportTarget} target
 * @param {string} copy
 */
function publishTarget(target, copy) {
  if (typeof target === 'string') return target;
  const { 'atoll-source': _source, require: bundle, ...conditions } = target;
  if (bundle === undefined) return conditions;
  const types = bundle.replace(/\.cjs$/, '.d.cts');
  writeFileSync(join(copy, types), `export * from './${basename(conditions.default)}';\n`);
  return { require: { types, default: bundle }, ...conditions };
}

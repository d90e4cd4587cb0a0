#!/usr/bin/env node
/**
 * Adds the packages of `npm run pack` to the project in the working directory, while they are not published.
 * `ATOLL_PACKAGES` names another folder of packages, absolute or relative to this repository.
 *
 * The project gets copies. Its lock file has their checksums, so a later `npm run pack` would otherwise break
 * its next install.
 *
 * After an install from a Git URL, this is the command `atoll-add-packages`. The copies then replace the Git
 * dependency, which would build Atoll again in each `npm ci`.
 */
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join, relative, resolve } from 'node:path';
import { parseDocument } from 'yaml';
import { root, withSlashes } from '../scripts/node.mjs';
import { installError, isClone } from './installation.js';

/** @typedef {{ name: string, copy: string }} CopiedPackage */
/** @typedef {{ folder: string, settings: import('yaml').Document }} Workspace */

const packed = resolve(root, process.env.ATOLL_PACKAGES ?? 'dist/packages');
const tarballName = /^atoll-(\w+)-.*\.tgz$/;
const workspaceName = 'pnpm-workspace.yaml';

/** The other packages are only for development. */
const neededByServices = /^@atoll\/(nestjs|client|schema|api|core)$/;

/**
 * @param {string} message
 * @returns {never}
 */
function fail(message) {
  process.stderr.write(`error: ${message}\n`);
  process.exit(2);
}

/** @param {string} path */
const readText = (path) => (existsSync(path) ? readFileSync(path, 'utf8').replace(/^\uFEFF/, '') : '');
/** @param {string} folder */
const readManifest = (folder) => JSON.parse(readText(join(folder, 'package.json')) || '{}');
/** @param {string} folder */
const tarballsIn = (folder) =>
  (existsSync(folder) ? readdirSync(folder) : []).filter((file) => tarballName.test(file));
/** @type {(folder: string, tarball: string) => string} */
const specifier = (folder, tarball) => `file:${withSlashes(relative(folder, tarball))}`;

/**
 * @param {string} folder
 * @returns {string | undefined}
 */
function findWorkspace(folder) {
  if (existsSync(join(folder, workspaceName))) return folder;
  return dirname(folder) === folder ? undefined : findWorkspace(dirname(folder));
}

/**
 * @param {string} folder
 * @returns {Workspace}
 */
function readWorkspace(folder) {
  const path = join(folder, workspaceName);
  const { pnpm, resolutions } = readManifest(folder);
  if (Object.keys({ ...pnpm?.overrides, ...resolutions }).length > 0)
    fail(
      `pnpm takes overrides from one file only. Move "pnpm.overrides" and "resolutions" from package.json to "overrides" in ${path}`,
    );
  const settings = parseDocument(readText(path));
  const [error] = settings.errors;
  if (error !== undefined) fail(`${path}: ${error.message}`);
  return { folder, settings };
}

/**
 * Returns the name and the copy of each package. A copy is named after its content, because its version does
 * not change.
 *
 * @param {string} vendor
 * @returns {CopiedPackage[]}
 */
function copyPackages(vendor) {
  const contents = tarballsIn(packed).map((file) => ({ file, content: readFileSync(join(packed, file)) }));
  mkdirSync(vendor, { recursive: true });
  for (const file of tarballsIn(vendor)) rmSync(join(vendor, file));
  return contents.map(({ file, content }) => {
    const hash = createHash('sha256').update(content).digest('hex');
    const copy = join(vendor, file.replace(/\.tgz$/, `-${hash.slice(0, 8)}.tgz`));
    writeFileSync(copy, content);
    return { name: file.replace(tarballName, '@atoll/$1'), copy };
  });
}

/**
 * @param {string} project
 * @param {CopiedPackage[]} packages
 */
function writeDependencies(project, packages) {
  const manifest = readManifest(project);
  const sections = ['dependencies', 'devDependencies'];
  for (const { name, copy } of packages) {
    const chosen = sections.find((section) => manifest[section]?.[name]);
    const section = chosen ?? (neededByServices.test(name) ? 'dependencies' : 'devDependencies');
    manifest[section] = { ...manifest[section], [name]: specifier(project, copy) };
  }
  // An earlier run can have added a package that is no longer packed. Its copy is deleted.
  for (const section of sections)
    for (const [name, value] of Object.entries(manifest[section] ?? {}))
      if (value.includes('vendor/atoll/atoll-') && !packages.some((one) => one.name === name))
        delete manifest[section][name];
  for (const section of sections) delete manifest[section]?.[readManifest(root).name];
  const path = join(project, 'package.json');
  const indent = /^[ \t]+/m.exec(readText(path))?.[0] ?? 2;
  writeFileSync(path, `${JSON.stringify(manifest, null, indent)}\n`);
}

/**
 * Without overrides, pnpm asks the registry for the packages that our packages need of each other.
 *
 * @param {Workspace} workspace
 * @param {CopiedPackage[]} packages
 */
function writeWorkspace({ folder, settings }, packages) {
  for (const key of ['overrides', 'allowBuilds'])
    if (!settings.get(key)) settings.set(key, settings.createNode({}));
  for (const { name, copy } of packages) settings.setIn(['overrides', name], specifier(folder, copy));
  // pnpm fails for an install script that is neither allowed nor denied. This one only checks a version.
  if (settings.getIn(['allowBuilds', 'protobufjs']) !== true)
    settings.setIn(['allowBuilds', 'protobufjs'], false);
  writeFileSync(join(folder, workspaceName), settings.toString({ lineWidth: 0 }));
}

const project = process.cwd();
const manager = process.argv.slice(2).join(' ');
if (manager !== 'npm' && manager !== 'pnpm')
  fail('name your package manager as the only argument: npm or pnpm');
if (project === root) fail("run this command in your own project, not in Atoll's repository");
if (!existsSync('package.json')) fail(`${project} has no package.json. Run \`npm init -y\` first`);
if (manager === 'npm' && existsSync(join(findWorkspace(project) ?? project, 'pnpm-lock.yaml')))
  fail('this project uses pnpm: it has a pnpm-lock.yaml. Run this command with the argument pnpm');
if (installError !== undefined) fail(installError);
if (tarballsIn(packed).length === 0) fail(`${packed} has no packages. Run \`npm run pack\` in ${root} first`);

const workspace = manager === 'pnpm' ? readWorkspace(findWorkspace(project) ?? project) : undefined;
const vendor = join(workspace?.folder ?? project, 'vendor', 'atoll');
const packages = copyPackages(vendor);
writeDependencies(project, packages);
// npm removes the command `atoll` together with the Git dependency. It links the command of `@atoll/cli`
// again only if it has to install that package.
if (!isClone) rmSync(join(dirname(root), '@atoll', 'cli'), { recursive: true, force: true });
if (workspace !== undefined) writeWorkspace(workspace, packages);
const changed = workspace === undefined ? 'package.json' : `package.json and ${workspaceName}`;
console.log(`Copied ${packages.length} packages to ${vendor}, and added them to ${changed}.`);
console.log(`Commit these files, after you have run: ${manager} install`);

import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { bundledPackages } from '../licences.mjs';
import { npmCommand, root } from '../node.mjs';
import { publishedPackages } from './write-packages.mjs';

/**
 * The part of the output of `npm sbom` that this file reads.
 *
 * @typedef {object} Sbom
 * @property {{ component: { version: string, description: string, licenses: unknown } }} metadata
 * @property {{ 'bom-ref': string }[]} components
 * @property {{ ref: string, dependsOn: string[] }[]} dependencies
 */

/**
 * npm refers to a component as `name@version`.
 *
 * @param {{ name: string, version: string }} manifest
 */
const refOf = ({ name, version }) => `${name}@${version}`;
/** @param {string} ref */
const nameOf = (ref) => ref.slice(0, ref.lastIndexOf('@'));

/** The packages that every installation has. npm marks one as optional also if only another copy of it is. */
function requiredPackages() {
  const { packages } = JSON.parse(readFileSync(join(root, 'package-lock.json'), 'utf8'));
  const required = Object.entries(packages).filter(
    ([, one]) => !(one.dev || one.optional || one.devOptional),
  );
  return new Set(required.map(([path, one]) => refOf({ name: path.split('node_modules/').at(-1), ...one })));
}

/**
 * The software bill of materials of the built packages, in the format CycloneDX: what they install, and what
 * they bundle.
 *
 * `npm sbom --omit dev` misses bundled packages, because they are development dependencies. So this selects
 * from the whole list.
 */
export function createSbom() {
  const args = ['sbom', '--package-lock-only', '--include=dev', '--sbom-format=cyclonedx'];
  /** @type {Sbom} */
  const all = JSON.parse(
    execFileSync(...npmCommand(args), { cwd: root, encoding: 'utf8', maxBuffer: 2 ** 26 }),
  );
  const components = new Map(all.components.map((one) => [one['bom-ref'], one]));
  const installs = new Map(all.dependencies.map(({ ref, dependsOn }) => [ref, dependsOn]));
  /** @param {string} ref */
  function installedBy(ref) {
    const refs = installs.get(ref);
    if (refs === undefined) throw new Error(`${ref} is not in package-lock.json: run npm install`);
    return refs;
  }
  /** @type {Map<string, string[]>} */
  const bundles = new Map();
  const ours = new Map(publishedPackages().map((one) => [refOf(one.manifest), one]));
  for (const [ref, { folder, manifest }] of ours) {
    const needed = { ...manifest.dependencies, ...manifest.optionalDependencies };
    const withoutDevelopment = [...installedBy(ref), ...ours.keys()].filter((one) => nameOf(one) in needed);
    installs.set(ref, withoutDevelopment);
    bundles.set(ref, bundledPackages(join(root, folder, 'dist')));
  }

  const installed = new Set(ours.keys());
  for (const ref of installed) for (const next of installedBy(ref)) installed.add(next);
  const bundled = new Set([...bundles.values()].flat());
  const required = requiredPackages();
  const shipped = [...new Set([...installed, ...bundled])].sort();

  /** @param {string} ref */
  function componentOf(ref) {
    if (!components.has(ref)) throw new Error(`${ref} is bundled, but not in package-lock.json: run npm ci`);
    // npm names a workspace after its folder.
    const component = { ...components.get(ref), name: nameOf(ref), properties: [] };
    const properties = [{ name: 'cdx:npm:package:bundled', value: 'true' }];
    if (bundled.has(ref)) return { ...component, scope: 'required', properties };
    return required.has(ref) ? { ...component, scope: 'required' } : component;
  }
  /** @param {string} ref */
  function dependenciesOf(ref) {
    const used = new Set([...installedBy(ref), ...(bundles.get(ref) ?? [])]);
    return { ref, dependsOn: shipped.filter((one) => used.has(one)) };
  }
  const { version, description, licenses } = all.metadata.component;
  const component = {
    'bom-ref': 'atoll',
    type: 'application',
    name: 'Atoll',
    version,
    description,
    licenses,
  };
  return {
    ...all,
    metadata: { ...all.metadata, lifecycles: [{ phase: 'build' }], component },
    components: shipped.map(componentOf),
    dependencies: [{ ref: 'atoll', dependsOn: [...ours.keys()] }, ...shipped.map(dependenciesOf)],
  };
}

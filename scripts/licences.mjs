import { globSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { withSlashes } from './node.mjs';

const fileName = 'THIRD-PARTY-LICENSES.txt';
const separator = `\n\n${'-'.repeat(80)}\n\n`;

/**
 * A plugin for rolldown. It writes the licences of all npm packages in a bundle to a file beside the bundle.
 *
 * @returns {import('rolldown').Plugin}
 */
export function licences() {
  return {
    name: 'licences',
    generateBundle(_options, files) {
      const modules = Object.values(files)
        .flatMap((file) => (file.type === 'chunk' ? file.moduleIds : []))
        .map(withSlashes);
      const folders = modules.flatMap((id) => /^.*\/node_modules\/(?:@[^/]+\/)?[^/]+/.exec(id) ?? []);
      const texts = new Set([...new Set(folders)].map(licenceOf));
      if (texts.size === 0) return;
      const source = [...texts].sort().join(separator);
      this.emitFile({ type: 'asset', fileName, source: `${source}\n` });
    },
  };
}

/**
 * The npm packages in the bundles below a folder, as `name@version`.
 *
 * @param {string} folder
 */
export function bundledPackages(folder) {
  return globSync(`**/${fileName}`, { cwd: folder })
    .flatMap((file) => readFileSync(join(folder, file), 'utf8').split(separator))
    .map((text) => text.slice(0, text.indexOf('\n')).replace(' ', '@'));
}

/** @param {string} folder */
function licenceOf(folder) {
  /** @param {string} file */
  const read = (file) => readFileSync(join(folder, file), 'utf8').trim();
  const { name, version, license, author } = JSON.parse(read('package.json'));
  const texts = readdirSync(folder)
    .filter((file) => /^(licen[cs]e|notice|copying)/i.test(file))
    .map(read);
  if (texts.length > 0) return [`${name} ${version}`, ...texts].join('\n\n');
  // Some packages have the text at the end of their README, and some only name their licence.
  if (license === undefined) throw new Error(`${name} has no licence, so it must not be bundled`);
  const readme = readdirSync(folder).find((file) => /^readme/i.test(file));
  const section = readme && /^#+ licen[cs]e[^]*/im.exec(read(readme))?.[0];
  return `${name} ${version}\n\n${section ?? `${license}, by ${author?.name ?? author}`}`;
}

/**
 * Writes the documents of a package. Each package has its README. The client also has the guides and
 * `llms.txt`, so that an editor's assistant finds them in `node_modules`.
 */
import { globSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { root, withSlashes } from '../node.mjs';

/** @import { Manifest, PackageCopy } from './write-packages.mjs' */

/**
 * The pages that a package has besides its README. Maps each path in the repository to the path in the
 * package.
 *
 * @param {Manifest} manifest
 * @returns {Map<string, string>}
 */
function pagesOf({ files }) {
  if (!files.includes('llms.txt')) return new Map();
  const forUsers = globSync('docs/**/*.md', { cwd: root })
    .map(withSlashes)
    .filter((path) => path !== 'docs/README.md' && !path.startsWith('docs/internals/'));
  const pages = new Map(['llms.txt', ...forUsers].map((path) => [path, path]));
  return pages.set('libs/nestjs/README.md', 'docs/nestjs.md');
}

/** @type {(manifest: Manifest, repository?: string) => string | undefined} */
const webOf = ({ version }, repository) => repository && `${repository}/blob/v${version}`;

/**
 * @param {PackageCopy} packageCopy
 * @param {string} [repository]
 */
export function writeReadme({ folder, manifest, copy }, repository) {
  // The website of npm shows the README, and cannot open other files of the package.
  const pages = repository === undefined ? pagesOf(manifest) : new Map();
  const text = readWithLinks(join(folder, 'README.md'), 'README.md', pages, webOf(manifest, repository));
  writeFileSync(join(copy, 'README.md'), text);
}

/**
 * @param {PackageCopy} packageCopy
 * @param {string} [repository]
 */
export function writeGuides({ manifest, copy }, repository) {
  const pages = pagesOf(manifest);
  for (const [source, path] of pages) {
    const text = readWithLinks(source, path, pages, webOf(manifest, repository));
    mkdirSync(dirname(join(copy, path)), { recursive: true });
    writeFileSync(join(copy, path), path === 'llms.txt' ? withoutUnlinkedEntries(text) : text);
  }
}

/** Code comes first, because it can contain text that looks like a link. */
const codeOrLink = /```[^]*?```|`[^`\n]*`|!?\[([^\]\n]*)\]\((?!\w+:)([^)#]+)(#[^)]*)?\)/g;

/**
 * Reads the document `source` for its `path` in a package. A link leads to one of the `pages`, or else to the
 * repository on the `web`. If that address is not known, only the text of the link stays.
 *
 * @param {string} source
 * @param {string} path
 * @param {Map<string, string>} pages
 * @param {string} [web]
 */
function readWithLinks(source, path, pages, web) {
  return readFileSync(join(root, source), 'utf8').replace(codeOrLink, (code, text, file, anchor = '') => {
    if (file === undefined) return code;
    const linked = withSlashes(join(dirname(source), file));
    const page = pages.get(linked);
    if (page !== undefined) return `[${text}](${withSlashes(relative(dirname(path), page))}${anchor})`;
    return web === undefined ? text : `[${text}](${web}/${linked}${anchor})`;
  });
}

/**
 * Also removes the heading of a section that becomes empty.
 *
 * @param {string} index
 */
function withoutUnlinkedEntries(index) {
  return index.replace(/^- [^[].*\n/gm, '').replace(/\n## .*\n\n(?!- )/g, '');
}

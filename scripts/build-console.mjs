import { cp, readdir, readFile, writeFile } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { Marked } from 'marked';
import { licences } from './licences.mjs';
import { root } from './node.mjs';

/** Scripts and styles together, as a browser receives them. */
const bytesMax = 72 * 1024;
/** The runbooks, which the console loads when it shows one. */
const runbookBytesMax = 20 * 1024;

/** Bundles the compiled screens of the console to where the `atoll` CLI serves them. */
export async function buildConsole() {
  const { rolldown } = await import('rolldown');
  const from = join(root, 'apps', 'console');
  const to = join(root, 'apps', 'cli', 'dist', 'web');
  const bundle = await rolldown({
    input: join(from, 'dist', 'main.js'),
    platform: 'browser',
    plugins: [licences()],
  });
  await bundle.write({ file: join(to, 'console.js'), codeSplitting: false, minify: true });
  await bundle.close();
  for (const file of ['index.html', 'console.css']) await cp(join(from, file), join(to, file));
  const runbooks = await readRunbooks(await readFile(join(to, 'console.js'), 'utf8'));
  await writeFile(join(to, 'runbooks.json'), JSON.stringify(runbooks));
  await checkSize(to, ['console.js', 'console.css'], bytesMax);
  await checkSize(to, ['runbooks.json'], runbookBytesMax);
}

/**
 * The HTML of each runbook that the script names, or that one of these links to, by the name of its file
 * without `.md`.
 *
 * @param {string} script
 */
async function readRunbooks(script) {
  const folder = join(root, 'docs', 'operating', 'runbooks');
  const all = (await readdir(folder))
    .map((file) => basename(file, '.md'))
    .filter((name) => name !== 'README');
  const needed = new Set(all.sort().filter((name) => script.includes(name)));
  /** @type {Record<string, string>} */
  const texts = {};
  for (const name of needed) {
    const text = await readFile(join(folder, `${name}.md`), 'utf8');
    texts[name] = renderRunbook(text, all);
    for (const other of all) if (text.includes(`(${other}.md`)) needed.add(other);
  }
  return texts;
}

/**
 * Renders a runbook for its place below a problem, without its title. A link to another runbook becomes a
 * button. Any other link becomes its text, because the console has no other pages.
 *
 * @param {string} text
 * @param {readonly string[]} names of all runbooks
 */
function renderRunbook(text, names) {
  const marked = new Marked({
    renderer: {
      heading({ depth, tokens }) {
        return depth === 1 ? '' : `<p><strong>${this.parser.parseInline(tokens)}</strong></p>`;
      },
      link({ href, tokens }) {
        const label = this.parser.parseInline(tokens);
        const name = names.find((one) => href.split('#')[0] === `${one}.md`);
        return name ? `<button type="button" class="as-link" value="${name}">${label}</button>` : label;
      },
    },
  });
  return marked.parse(text, { async: false });
}

/**
 * @param {string} folder
 * @param {readonly string[]} files
 * @param {number} max
 */
async function checkSize(folder, files, max) {
  let bytes = 0;
  for (const file of files) bytes += gzipSync(await readFile(join(folder, file))).length;
  if (bytes <= max) return;
  throw new Error(
    `${files.join(' and ')} of the console have ${bytes} bytes compressed, but the limit is ${max}`,
  );
}

// @needs git
import { existsSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { brokenLinks } from './broken-links.js';
import { readText, repositoryRoot, trackedFiles } from './repository.js';

const files = trackedFiles().filter((path) => existsSync(join(repositoryRoot, path)));
const binary = /\.(png|jpg|gif|ico|woff2?|gz|zip|jar)$/;
const texts = files.filter((path) => !binary.test(path) && path !== 'package-lock.json');

/** `path:line: text` for each line of the files that matches. */
function linesWith(pattern: RegExp, among: readonly string[]): string[] {
  return among.flatMap((path) =>
    readText(path)
      .split('\n')
      .flatMap((line, index) => (pattern.test(line) ? [`${path}:${index + 1}: ${line.trim()}`] : [])),
  );
}

describe('a source file that the linter does not read', () => {
  it('has no comment about unfinished work', () => {
    const sources = files.filter((path) => /\.(css|sql|proto)$/.test(path));
    expect(linesWith(/\b(TODO|FIXME|XXX)\b/, sources)).toEqual([]);
  });

  it('has no comment that is wider than 110 columns', () => {
    const sources = files.filter((path) => /\.(go|proto|sh|sql|ya?ml)$|Dockerfile$|^\.ci\//.test(path));
    expect(linesWith(/^(?=\s*(#|\/\/|--) ).{111}/, sources)).toEqual([]);
  });
});

describe('a name', () => {
  const conventional =
    /^(README|LICENSE|NOTICE|CHANGELOG|CONTRIBUTING|SECURITY|Dockerfile|Chart\.yaml|NOTES\.txt|_helpers\.tpl)/;
  const kebab = /^\.?[a-z0-9]+(-[a-z0-9]+)*(\.[a-z0-9]+(-[a-z0-9]+)*)*$/;

  it('is written in kebab-case', () => {
    const odd = files.filter((path) => {
      if (conventional.test(basename(path))) return false;
      return !path.split('/').every((part) => kebab.test(part) || part === '__snapshots__');
    });
    expect(odd).toEqual([]);
  });

  it('of a folder is not like common or utils', () => {
    const vague = /(^|\/)(common|shared|utils?|helpers?|misc)\//;
    expect(files.filter((path) => vague.test(path))).toEqual([]);
  });
});

describe('the repository', () => {
  it('contains no path of a certain machine', () => {
    const machinePath = /(^|[\s'"`(=:])(\/work\/|\/Users\/|\/home\/[a-z]+\/|\/root\/)/;
    expect(linesWith(machinePath, texts)).toEqual([]);
  });

  it('contains no address of a package registry', () => {
    const registry =
      /https?:\/\/[\w.-]*(registry|artifactory|nexus|mirror|proxy)[\w-]*\.|^\s*(@[\w-]+:)?registry\s*=/i;
    expect(linesWith(registry, texts)).toEqual([]);
  });

  it('has no download addresses in package-lock.json', () => {
    expect(readText('package-lock.json')).not.toContain('"resolved": "http');
  });

  it('contains no built files', () => {
    expect(files.filter((path) => /^(dist|node_modules|coverage|\.cache)\//.test(path))).toEqual([]);
  });

  it('contains no text file above 2 MiB', () => {
    const large = texts.filter((path) => readText(path).length > 2 ** 21);
    expect(large).toEqual([]);
  });
});

describe('a document', () => {
  const documents = files.filter((path) => path.endsWith('.md'));

  it('has no broken links to files or headings', () => {
    expect(brokenLinks(repositoryRoot, [...documents, 'llms.txt'])).toEqual([]);
  });

  it('exists if a comment, a message or an alert names its path', () => {
    const named = texts.flatMap((path) =>
      [...readText(path).matchAll(/(?<![\w/])docs\/[\w-]+\/[\w/-]+\.md/g)].map(([target]) => ({
        path,
        target,
      })),
    );
    expect(named.length).toBeGreaterThan(50);
    expect(named.filter(({ target }) => !files.includes(target))).toEqual([]);
  });

  it('exists if a comment or another document cites it as a decision', () => {
    const numbers = documents.flatMap((path) => /(?<=\/decisions\/)\d{4}/.exec(path) ?? []);
    expect(linesWith(new RegExp(`\\bADR (?!${numbers.join('|')})\\d`), texts)).toEqual([]);
  });

  it('is in the index of the documentation, unless its folder has an index', () => {
    const isIn = (folder: string, path: string): boolean =>
      files.includes(`${folder}/README.md`) &&
      readText(`${folder}/README.md`).includes(`(${path.slice(folder.length + 1)})`);
    const listed = documents.filter((path) => /^docs\/([\w-]+\/)?(?!README)[\w-]+\.md$/.test(path));
    expect(listed.filter((path) => !isIn('docs', path) && !isIn(dirname(path), path))).toEqual([]);
  });
});

it('the architecture lists every folder of test, and no other', () => {
  const [, section = ''] = readText('docs/internals/architecture.md').split('## How it is tested');
  const listed = section.match(/(?<=`test\/)[\w-]+(?=`)/g);
  const folders = files.flatMap((path) => /(?<=^test\/)[\w-]+(?=\/)/.exec(path) ?? []);
  expect(new Set(listed)).toEqual(new Set(folders));
});

describe('the architecture', () => {
  const text = readText('docs/internals/architecture.md');

  it('refers only to files and folders that exist', () => {
    const paths = text.match(/(?<=`)(libs|apps)\/[\w./-]+(?=`)/g) ?? [];
    expect(paths.length).toBeGreaterThan(10);
    expect(paths.filter((path) => !existsSync(join(repositoryRoot, path)))).toEqual([]);
  });

  it('gives a role to every package, and to every folder of the engine', () => {
    const folders = files.flatMap(
      (path) => /^libs\/engine\/([\w-]+)\//.exec(path)?.[1] ?? /^(libs|apps)\/[\w-]+/.exec(path)?.[0] ?? [],
    );
    const withRole = new Set(text.match(/(?<=^\| `)[\w/-]+(?=` +\| (core|operation|optional|tool) )/gm));
    expect([...new Set(folders)].filter((folder) => !withRole.has(folder))).toEqual([]);
  });
});

// @needs git
import { execFileSync } from 'node:child_process';
import { join, resolve } from 'node:path';
import ts from 'typescript';
import { expect, it } from 'vitest';
import { repositoryRoot, trackedFiles } from './repository.js';

const sources = trackedFiles().filter((path) => /\.[cm]?[jt]sx?$/.test(path));

function sourcesMissingFrom(paths: readonly string[]): string[] {
  const present = new Set(paths.map((path) => resolve(repositoryRoot, path)));
  return sources.filter((path) => !present.has(resolve(repositoryRoot, path)));
}

/** The files whose errors `tsc --build` reports for a project and its references. */
function typeCheckedFiles(config: string, visited = new Set<string>()): string[] {
  if (visited.has(config)) return [];
  visited.add(config);
  const project = ts.getParsedCommandLineOfConfigFile(config, undefined, {
    ...ts.sys,
    onUnRecoverableConfigFileDiagnostic: () => expect.fail(`${config} cannot be read`),
  });
  const { options, fileNames, projectReferences = [] } = project!;
  const isChecked = (path: string) =>
    options.strict && !options.noCheck && (options.checkJs || !/\.[cm]?jsx?$/.test(path));
  return [
    ...fileNames.filter(isChecked),
    ...projectReferences.flatMap((reference) =>
      typeCheckedFiles(ts.resolveProjectReferencePath(reference), visited),
    ),
  ];
}

it('checks the types of every source file, in a project that tsconfig.json refers to', () => {
  expect(sourcesMissingFrom(typeCheckedFiles(join(repositoryRoot, 'tsconfig.json')))).toEqual([]);
});

it('lints every source file', () => {
  const oxlint = join(repositoryRoot, 'node_modules', 'oxlint', 'bin', 'oxlint');
  const listed = execFileSync(process.execPath, [oxlint, '--disable-nested-config', '--debug=files'], {
    cwd: repositoryRoot,
    encoding: 'utf8',
  });
  expect(sourcesMissingFrom(listed.split(/\r?\n/))).toEqual([]);
});

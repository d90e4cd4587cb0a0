import { execFileSync } from 'node:child_process';
import { join, relative } from 'node:path';
import { describe, expect, it } from 'vitest';
import { selectSuites } from '../../scripts/test-suites.mjs';
import { summarize } from '../../scripts/test-summary.mjs';
import { skipInShortSize } from '../scenario-size.js';
import { repositoryRoot, trackedFiles } from './repository.js';

describe('the test commands', () => {
  const args = [join('node_modules', 'vitest', 'vitest.mjs'), 'list', '--filesOnly', '--json'];
  const json = execFileSync(process.execPath, args, { cwd: repositoryRoot, encoding: 'utf8' });
  const listed = (JSON.parse(json) as { projectName: string; file: string }[]).map(
    ({ projectName, file }) => ({
      projectName,
      file: relative(repositoryRoot, file),
    }),
  );
  const filesOf = (selection: string): string[] =>
    selectSuites(selection, listed).flatMap(({ files }) => files);

  const skippedFiles = selectSuites('rest', listed).flatMap(({ skippedFiles }) => skippedFiles);

  it('run or skip each test file once in `npm test` and `test:rest`, and run it in `test:all`', () => {
    const all = filesOf('all').sort();
    expect(all).toEqual(expect.arrayContaining(trackedFiles().filter((path) => path.endsWith('.spec.ts'))));
    expect([...filesOf('test'), ...filesOf('rest'), ...skippedFiles].sort()).toEqual([...new Set(all)]);
  });

  it('skip only files that `test:scenarios` runs', () => {
    expect(filesOf('scenarios')).toEqual(expect.arrayContaining(skippedFiles));
  });

  it('keep real servers in `npm test`', () => {
    expect(selectSuites('test', listed).map(({ name }) => name)).toEqual(
      expect.arrayContaining(['adapters', 'integration', 'containers']),
    );
  });
});

describe('the summary', () => {
  const why = 'Chromium is missing';
  const suite = (name: string, ...files: string[]) => ({
    name,
    seconds: 1,
    passed: 5,
    failed: [],
    skipped: files.map((file) => ({ file, why })),
    times: [
      { file: `${name}/fast.spec.ts`, seconds: 1 },
      { file: `${name}/slow.spec.ts`, seconds: name.length },
    ],
  });
  const results = [
    suite('adapters', 'browser.spec.ts'),
    suite('integration', 'console.spec.ts', 'console.spec.ts'),
  ];

  it('lists the slowest files first, and names a missing program once', () => {
    expect(summarize(results, { areAllRequired: false })).toEqual({
      hasPassed: true,
      text: [
        'time per file:',
        '   11 s  integration/slow.spec.ts',
        '    8 s  adapters/slow.spec.ts',
        '    2 s  2 files below 3 s each',
        'adapters: 5 passed, 0 failed, 1 skipped, 1 s',
        'integration: 5 passed, 0 failed, 2 skipped, 1 s',
        'skipped: Chromium is missing',
        '  - browser.spec.ts (1)',
        '  - console.spec.ts (2)',
        '10 passed, 0 failed, 3 skipped\n',
      ].join('\n'),
    });
  });

  it('counts skipped tests as failed if all are required', () => {
    const { hasPassed, text } = summarize(results, { areAllRequired: true });
    expect([hasPassed, text.split('\n').at(-2)]).toEqual([false, '10 passed, 3 failed, 0 skipped']);
  });

  it('counts a test that has only the full size as skipped, also if all are required', () => {
    const skipped: { file: string; why: unknown }[] = [];
    skipInShortSize({ skip: (why) => skipped.push({ file: 'long.spec.ts', why }) as never });
    const { hasPassed, text } = summarize([{ ...suite('integration'), skipped }], { areAllRequired: true });
    expect([hasPassed, text.split('\n').at(-2)]).toEqual([true, '5 passed, 0 failed, 1 skipped']);
  });
});

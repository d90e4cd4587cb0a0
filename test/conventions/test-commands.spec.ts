import { execFileSync } from 'node:child_process';
import { join, relative } from 'node:path';
import { describe, expect, it } from 'vitest';
import { selectSuites } from '../../scripts/test-suites.mjs';
import { summarize } from '../../scripts/test-summary.mjs';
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

  it('run each test file once: `npm test` and `test:rest` together, and `test:all`', () => {
    const all = filesOf('all').sort();
    expect(all).toEqual(expect.arrayContaining(trackedFiles().filter((path) => path.endsWith('.spec.ts'))));
    expect([...filesOf('test'), ...filesOf('rest')].sort()).toEqual([...new Set(all)]);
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
  });
  const results = [
    suite('adapters', 'page.spec.ts'),
    suite('integration', 'console.spec.ts', 'console.spec.ts'),
  ];

  it('names a missing program once', () => {
    expect(summarize(results, { areAllRequired: false })).toEqual({
      hasPassed: true,
      text: [
        'adapters: 5 passed, 0 failed, 1 skipped, 1 s',
        'integration: 5 passed, 0 failed, 2 skipped, 1 s',
        'skipped: Chromium is missing',
        '  - page.spec.ts (1)',
        '  - console.spec.ts (2)',
        '10 passed, 0 failed, 3 skipped\n',
      ].join('\n'),
    });
  });

  it('counts skipped tests as failed if all are required', () => {
    const { hasPassed, text } = summarize(results, { areAllRequired: true });
    expect([hasPassed, text.split('\n').at(-2)]).toEqual([false, '10 passed, 3 failed, 0 skipped']);
  });
});

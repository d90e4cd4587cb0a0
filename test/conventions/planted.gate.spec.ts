import { execFile } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, describe, expect, it } from 'vitest';
import { repositoryRoot } from './repository.js';

const planted = join(repositoryRoot, 'test', 'conventions', 'planted');
const tool = (...path: string[]): string => join(repositoryRoot, 'node_modules', ...path);

/** Runs a tool on the planted files and returns its output. The exit code is ignored. */
function output(script: string, args: readonly string[]): Promise<string> {
  return new Promise((resolve) =>
    execFile(process.execPath, [script, ...args], { cwd: planted }, (_error, stdout, stderr) =>
      resolve(stdout + stderr),
    ),
  );
}

async function cruise(): Promise<string[]> {
  interface Violation {
    readonly from: string;
    readonly rule: { readonly name: string };
  }
  const report = await output(tool('dependency-cruiser', 'bin', 'dependency-cruiser.mjs'), [
    ...['--config', join(repositoryRoot, '.dependency-cruiser.cjs')],
    ...['--output-type', 'json', 'libs', 'apps', 'test'],
  ]);
  const { summary } = JSON.parse(report) as { summary: { violations: Violation[] } };
  return summary.violations.map(({ from, rule }) => `${from}: ${rule.name}`);
}

async function lint(): Promise<string[]> {
  const report = await output(tool('oxlint', 'bin', 'oxlint'), ['--format', 'json', 'libs', 'scripts']);
  const { diagnostics } = JSON.parse(report) as { diagnostics: { filename: string; code?: string }[] };
  // The code is `plugin(rule)`.
  return diagnostics.map(({ filename, code }) => `${filename}: ${code?.replace(/^.*\((.*)\)$/, '$1')}`);
}

async function checkTypes(): Promise<string> {
  const compiler = tool('typescript-7', 'bin', 'tsc');
  const reports = [join('libs', 'core'), 'scripts'].map((project) =>
    output(compiler, ['-p', project, '--pretty', 'false']),
  );
  return (await Promise.all(reports)).join('');
}

let violations: string[];
let typeErrors: string;
let reported: string[];

beforeAll(async () => {
  [violations, typeErrors, reported] = await Promise.all([cruise(), checkTypes(), lint()]);
});

describe('folder rules', () => {
  it.each([
    ['libs/core/imports-engine.ts', 'core-imports-only-itself'],
    ['libs/core/crdt/text/text.ts', 'core-text-imports-only-yjs'],
    ['libs/engine/imports-adapter.ts', 'engine-imports-only-core'],
    ['libs/adapters/imports-app.ts', 'adapters-keeps-to-its-layer'],
    ['libs/adapters/imports-dev-package.ts', 'npm-is-declared'],
    ['libs/adapters/imports-nothing-there.ts', 'resolvable'],
    ['libs/schema/imports-adapter.ts', 'schema-imports-only-core'],
    ['libs/client/imports-adapter.ts', 'client-keeps-to-its-layer'],
    ['libs/client/connection/imports-session.ts', 'client-imports-downwards'],
    ['libs/client/imports-live.ts', 'browsers-are-optional'],
    ['libs/api/imports-adapter.ts', 'api-keeps-to-its-layer'],
    ['apps/region/imports-memory.ts', 'production-stores-its-data'],
    ['apps/region/imports-devstack.ts', 'region-keeps-to-its-layer'],
    ['libs/devstack/imports-processes.ts', 'memory-needs-no-server-code'],
    ['apps/cli/imports-test.ts', 'nothing-imports-tests'],
    ['apps/cli/imports-devstack.ts', 'cli-loads-devstack-on-demand'],
    ['apps/console/imports-devstack.ts', 'console-keeps-to-its-layer'],
    ['libs/engine/circle-a.ts', 'no-circular'],
    ['libs/engine/ports/imports-upwards.ts', 'engine-imports-downwards'],
  ])('reports %s as %s', (file, rule) => {
    expect(violations).toContain(`${file}: ${rule}`);
  });

  it('allow yjs only in text', () => {
    const ofText = violations.filter((violation) => violation.startsWith('libs/core/crdt/text/text.ts'));
    expect(ofText).toEqual(['libs/core/crdt/text/text.ts: core-text-imports-only-yjs']);
  });
});

describe('types', () => {
  it.each(['process', 'Buffer', 'setTimeout'])('exclude %s of Node in core', (name) => {
    expect(typeErrors).toMatch(new RegExp(`libs/core/knows-node.ts.*Cannot find name '${name}'`));
  });

  it('include undefined for an element of an array', () => {
    expect(typeErrors).toMatch(/reads-without-a-check\.ts.*TS2322/);
  });

  it.each([
    ['scripts/passes-a-number.mjs', 'TS2345'],
    ['scripts/has-no-types.mjs', 'TS7006'],
  ])('of JavaScript are checked: %s has the error %s', (file, code) => {
    expect(typeErrors).toMatch(new RegExp(`${file}.*${code}`));
  });
});

describe('lint', () => {
  it.each([
    ['libs/core/reads-the-clock.ts', 'no-restricted-globals'],
    ['libs/client/sets-a-timer.ts', 'no-restricted-globals'],
    ['libs/client/sets-a-timer.ts', 'no-restricted-properties'],
    ['libs/core/knows-the-browser.ts', 'no-console'],
    ['libs/engine/draws-a-number.ts', 'no-restricted-properties'],
    ['libs/engine/forgets-a-promise.ts', 'no-floating-promises'],
    ['libs/engine/forgets-a-case.ts', 'switch-exhaustiveness-check'],
    ['libs/engine/swallows.ts', 'no-empty'],
    ['libs/engine/returns-in-finally.ts', 'no-unsafe-finally'],
    ['libs/engine/sorts-numbers-as-strings.ts', 'require-array-sort-compare'],
    ['libs/engine/spreads-a-promise.ts', 'no-misused-spread'],
    ['libs/engine/forgets-to-throw.ts', 'missing-throw'],
    ['libs/engine/ignores-a-rejection.ts', 'no-restricted-syntax'],
    ['libs/engine/skips-a-test.spec.ts', 'no-restricted-syntax'],
    ['libs/engine/hides-a-test.spec.ts', 'no-restricted-syntax'],
    ['libs/engine/exits.ts', 'no-process-exit'],
    ['libs/engine/names-nothing.ts', 'no-restricted-syntax'],
    ['libs/engine/has-a-hash-member.ts', 'no-restricted-syntax'],
    ['libs/engine/hides-properties.ts', 'no-restricted-syntax'],
    ['libs/engine/passes-a-bare-flag.ts', 'no-restricted-syntax'],
    ['libs/engine/protocol/casts-a-message.ts', 'no-restricted-syntax'],
    ['libs/engine/reads-entity-events.ts', 'no-restricted-syntax'],
    ['libs/engine/reads-a-stream.ts', 'no-restricted-syntax'],
    ['libs/engine/takes-the-event-store.ts', 'no-restricted-syntax'],
    ['scripts/forgets-a-promise.mjs', 'no-floating-promises'],
    ['scripts/turns-off-types.mjs', 'no-warning-comments'],
    ['libs/engine/says-later.ts', 'no-warning-comments'],
    ['libs/engine/has-a-wide-comment.ts', 'max-len'],
  ])('reports %s as %s', (file, rule) => {
    expect(reported).toContain(`${file}: ${rule}`);
  });

  it('reports nothing in files without violations', () => {
    const clean = ['libs/engine/moves.ts', 'libs/adapters/postgres/opens.ts'];
    expect(clean.filter((file) => !existsSync(join(planted, file)))).toEqual([]);
    expect(reported.filter((line) => clean.some((file) => line.startsWith(file)))).toEqual([]);
  });
});

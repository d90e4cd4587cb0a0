// @needs git
import { execFileSync, spawnSync } from 'node:child_process';
import { join, relative } from 'node:path';
import { describe, expect, it } from 'vitest';
import { parse } from 'yaml';
import { programs } from '@atoll/devstack/programs/programs.js';
import { withSlashes } from '../../scripts/node.mjs';
import {
  commandParts,
  longParts,
  needsOf,
  searchParts,
  selectSearches,
  selectTests,
} from '../../scripts/test-suites.mjs';
import { summarize } from '../../scripts/test-summary.mjs';
import { readText, repositoryRoot, trackedFiles } from './repository.js';

describe('the test commands', () => {
  const args = [join('node_modules', 'vitest', 'vitest.mjs'), 'list', '--filesOnly', '--json'];
  const json = execFileSync(process.execPath, args, { cwd: repositoryRoot, encoding: 'utf8' });
  const listed = (JSON.parse(json) as { projectName: string; file: string }[]).map(
    ({ projectName, file }) => ({
      projectName,
      file: withSlashes(relative(repositoryRoot, file)),
    }),
  );
  const filesOf = (selection: string): string[] =>
    selectTests(listed, selection).flatMap(({ files }) => files);
  const [inNpmTest, inGate] = [filesOf('test'), filesOf('gate')];

  it('run each test file in exactly one part of `test:long`', () => {
    const tracked = trackedFiles().filter((path) => /\.(spec|test)\.[cm]?[jt]sx?$/.test(path));
    const inLong = longParts.flatMap(filesOf);
    expect(tracked.filter((path) => !inLong.includes(path))).toEqual([]);
    expect(inLong).toHaveLength(new Set(inLong).size);
  });

  it('have no empty part', () => {
    expect(longParts.filter((part) => !(part in commandParts) && filesOf(part).length === 0)).toEqual([]);
  });

  it('have a part of `test:search` for each file that searches', () => {
    expect(searchParts).toEqual(longParts.filter((part) => selectSearches(listed, part).length > 0));
  });

  it('have no test in `npm test` that can be skipped', () => {
    // A trust store needs Java, which the README names.
    const canSkip = /\b(requiredProgram\((?!context, 'java')|launchChromium\(|startPgBouncer\(|tags: 'long')/;
    const others = inNpmTest.filter((file) => file !== 'test/conventions/test-commands.spec.ts');
    expect(others.filter((file) => canSkip.test(readText(file)))).toEqual([]);
  });

  it.each([
    ['git', /\btrackedFiles\(/],
    ['java', /\brequiredProgram\(/],
    ['shell', /#!\/bin\/|\('(ba)?sh',|'sleep \d/],
  ])('leave out exactly the files of `npm test` that need %s, if it is missing', (need, use) => {
    const leftOut = inNpmTest.filter((file) => needsOf(file).includes(need));
    expect(leftOut).toEqual(inNpmTest.filter((file) => use.test(readText(file))));
  });

  it('leave out exactly the files of `npm test` that need servers, if those cannot run', () => {
    const withServers = selectTests(listed, 'test').filter(({ suite }) => suite !== 'in-memory');
    const leftOut = inNpmTest.filter((file) => needsOf(file).includes('servers'));
    expect(leftOut).toEqual(withServers.flatMap(({ files }) => files));
  });

  it('have only needs that `npm test` checks', () => {
    const needs = new Set(inNpmTest.flatMap(needsOf));
    expect([...needs].sort()).toEqual(['git', 'java', 'servers', 'shell', 'unix']);
  });

  it.each([
    ['with CI', [], 'true'],
    ['in the gate', ['--gate'], ''],
  ])('fail without servers %s', (_where, options, CI) => {
    // A setting also prevents an installation.
    const hidden = Object.keys(programs).map((name) => [`ATOLL_${name.toUpperCase()}`, '/nowhere']);
    const { status, stdout, stderr } = spawnSync(process.execPath, ['scripts/test.mjs', ...options], {
      cwd: repositoryRoot,
      encoding: 'utf8',
      env: { ...Object.fromEntries(hidden), CI },
    });
    expect([status, stdout]).toEqual([1, '']);
    expect(stderr).toMatch(/Postgres 15 or newer|WSL|needs a user with a name/);
  });

  it.each([
    ['real servers', 'test/integration/region-faults.spec.ts'],
    ['merging', 'libs/core/entity/evolve.property.spec.ts'],
    ['conflicts', 'test/api/ordinary-edits.spec.ts'],
    ['texts', 'libs/core/crdt/text/text-integration.property.spec.ts'],
    ['bounded counters', 'libs/engine/escrow/escrow-transfers.spec.ts'],
    ['checkouts', 'libs/client/features/stock/take-units.spec.ts'],
    ['strong types', 'test/api/http/strong.spec.ts'],
    ['transaction functions', 'test/api/transaction-reads.spec.ts'],
    ['unique values', 'libs/client/face/unique-values.spec.ts'],
    ['queries', 'libs/engine/queries/entity-queries.spec.ts'],
    ['point-in-time reads', 'libs/engine/reads/point-in-time-reads.spec.ts'],
    ['the change feed', 'test/api/grpc/feed.spec.ts'],
    ['events on Kafka', 'test/api/events/events.spec.ts'],
    ['retention', 'libs/engine/retention/retention.spec.ts'],
    ['erasure', 'libs/engine/retention/erasures.spec.ts'],
    ['the purge', 'libs/engine/retention/purges.spec.ts'],
    ['verification', 'libs/engine/verification/background-verification.spec.ts'],
    ['a restore', 'libs/engine/lifecycle/restored-database.spec.ts'],
    ['a bootstrap', 'libs/engine/lifecycle/bootstrap/database-bootstrap.spec.ts'],
    ['the removal of a region', 'libs/engine/lifecycle/removals.spec.ts'],
    ['an upgrade', 'test/api/finishing-an-upgrade.spec.ts'],
    ['the frozen formats', 'test/compatibility/records.spec.ts'],
    ['failover', 'test/client-simulation/simulation.spec.ts'],
    ['HTTP', 'test/api/http/entities.spec.ts'],
    ['gRPC', 'test/api/grpc/atoll.spec.ts'],
    ['access', 'test/api/http/access.spec.ts'],
    ['Nest', 'test/api/nestjs.spec.ts'],
    ['several deployments', 'test/api/nestjs-deployments.spec.ts'],
    ['the browser client', 'libs/client/live/entity/round.spec.ts'],
    ['the test kit', 'libs/testing/start-atoll.spec.ts'],
  ])('keep a test of %s in `npm test`', (_feature, file) => {
    expect(inNpmTest).toContain(file);
  });

  it.each([
    ['the default Kafka driver', 'libs/adapters/kafka/platformatic/platformatic-transport.it.gate.spec.ts'],
    ['kafkajs', 'libs/adapters/kafka/kafkajs/kafkajs-transport.it.gate.spec.ts'],
    ['a restore', 'test/integration/lifecycle/new-database.gate.spec.ts'],
    ['a browser', 'test/integration/browsers/live/browsers.gate.spec.ts'],
    ['Testcontainers', 'test/containers/two-regions.gate.spec.ts'],
    ['the packed packages', 'test/packages/install.gate.spec.ts'],
    ['a drill', 'test/integration/lifecycle/drill.gate.spec.ts'],
  ])('test %s in the gate', (_boundary, file) => {
    expect(inGate).toContain(file);
  });

  it('have the same parts as the nightly job, whose machines cannot run a Kubernetes node', () => {
    const { jobs } = parse(readText('.github/workflows/ci.yml'));
    const commands: string[] = jobs.nightly.strategy.matrix.command;
    expect(commands.filter((command) => command.startsWith('npm run test:'))).toEqual([
      ...longParts.filter((part) => part !== 'kubernetes').map((part) => `npm run test:long -- ${part}`),
      ...searchParts.map((part) => `npm run test:search -- ${part}`),
    ]);
  });

  it('have each part in CONTRIBUTING', () => {
    const text = readText('CONTRIBUTING.md');
    expect(longParts.filter((part) => !text.includes(`\`${part}\``))).toEqual([]);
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
    expect(summarize(results).text.split('\n')).toEqual([
      'time per file:',
      '   11 s  integration/slow.spec.ts',
      '    8 s  adapters/slow.spec.ts',
      '    2 s  2 files below 3 s each',
      'adapters: 5 passed, 0 failed, 1 skipped, 1 s',
      'integration: 5 passed, 0 failed, 2 skipped, 1 s',
      'skipped: Chromium is missing',
      '  - browser.spec.ts (1)',
      '  - console.spec.ts (2)',
      '10 passed, 0 failed, 3 skipped',
      '',
    ]);
  });

  it('ends with the files that were not run and what to install, and passes', () => {
    const notRun = ['a.spec.ts', 'b.spec.ts'].map((file) => ({ file, why: 'Install:\nJava' }));
    const { text, hasPassed } = summarize([{ ...suite('adapters'), notRun }]);
    expect(text.split('\n').slice(-7, -1)).toEqual([
      'not run:',
      '  - a.spec.ts',
      '  - b.spec.ts',
      '  Install:',
      '  Java',
      '5 passed, 0 failed, 0 skipped, 2 files not run',
    ]);
    expect(hasPassed).toBe(true);
  });

  it('prints a finding of a search with the command that reproduces it', () => {
    const failed = [{ test: 'a.spec.ts > merges', file: 'a.spec.ts', why: 'differs' }];
    const { text, hasPassed } = summarize([{ ...suite('seeds'), failed }], '1800000000');
    expect(text.split('\n').slice(-4, -2)).toEqual([
      'finding: a.spec.ts > merges (differs)',
      '  to reproduce it: ATOLL_SEARCH=1800000000 ATOLL_SCENARIOS=full npm run test:one -- a.spec.ts',
    ]);
    expect(hasPassed).toBe(false);
  });

  it('passes a run only if no test was skipped', () => {
    expect(summarize([suite('adapters')]).hasPassed).toBe(true);
    expect(summarize(results).hasPassed).toBe(false);
  });
});

/**
 * Which tests each command runs.
 *
 * `npm test` and the gate run their files in the short size, and no file twice. `npm run test:long` runs every file once, in the
 * full size. See `test/scenario-size.ts`.
 */
import { globSync } from 'node:fs';
import { matchesGlob } from 'node:path';
import { root, withSlashes } from './node.mjs';

/** Projects of vitest.config.ts. The suites run one after another: tests with real servers need the machine for themselves. */
const suites = [
  { name: 'in-memory', projects: ['unit', 'properties', 'memory', 'conventions', 'simulation'] },
  { name: 'adapters', projects: ['adapters'], hasServers: true },
  { name: 'integration', projects: ['integration'], hasServers: true },
  { name: 'packages', projects: ['packages', 'examples'], hasServers: true },
  { name: 'containers', projects: ['containers'], hasServers: true, needsDocker: true },
];

/** Tests in memory that take about 10 s or more per file. The gate runs them, and `npm test` runs all others. */
const slowInMemory = [
  '**/*.scenario.spec.ts',
  'libs/core/**/*.property.spec.ts',
  'libs/core/{crdt/text/text-bounds,encoding/parse-json}.*',
  'libs/engine/{batch/large-row,executor/healing,executor/earlier-attempts}.*',
  'libs/engine/{lifecycle/forks,region/rolling-deploy,verification/verification}.*',
  'libs/client/{restore/restore,session/request-steps}.*',
  'apps/cli/{commands/commands.*,init/*,transfer/*}',
  'test/api/{access/jwt,connect-atoll,drill,follow,lists,live-lists,queries,relations,session}.*',
  'test/api/shared-requests.*',
  'test/api/{grpc/strangers.*,http/fairness.*,http/large-responses.*,live/*,nest/request-scope.*}',
  'test/simulation/{malformed-messages,services/sign-ups}.*',
  'test/conventions/npm-scripts.*',
  'test/{conventions/planted.*,docs/microservices.*,docs/recipes.*,docs/snippets.*,memory/*}',
];

/** Tests with real servers in `npm test`. They need only Postgres, Java and Maven. */
const serversInNpmTest = ['test/integration/region-faults.it.spec.ts'];

/** The files of `npm test` that need more than Node. `findUnmetNeeds` checks the machine for each key. */
const needs = {
  servers: serversInNpmTest,
  java: ['libs/devstack/servers/trust-store.*'],
  // File modes and user ids.
  unix: [
    'libs/devstack/{stack-directories,system/directories,processes/file-lock,servers/cache}.*',
    'apps/cli/usage.*',
  ],
  shell: [
    'apps/{console/entities/shell-commands,region/config/deployment}.*',
    'libs/{devstack/programs/programs,testing/drill/pending-reverts}.*',
    'test/conventions/node-version.*',
  ],
  git: [
    'test/conventions/{alert-rules,drills,invariants,node-version,package-names,policies}.*',
    'test/conventions/{repository,required-layout,runbooks,test-commands}.*',
    'test/api/runbooks.*',
  ],
};

/** Tests with real servers that the gate adds: at least one for each boundary. */
const serversInGate = [
  'libs/adapters/{postgres,grpc}/**',
  'libs/adapters/kafka/{kafkajs,platformatic}/*',
  'apps/region/grpc/*',
  'test/compatibility/*',
  'test/integration/{cost-of-a-write.it,drill.scenario,new-database.it,live/browsers.scenario}.*',
  'test/packages/{install,add-packages}.*',
  'test/containers/two-regions.*',
];

/** The drills in two halves. */
function drills(half) {
  const files = globSync('drills/*.ts', { cwd: root }).map(withSlashes).sort();
  const chosen = files.filter((_file, index) => index % 2 === half);
  return ['node', 'bin/atoll.js', 'drill', 'run', ...chosen, '--reports', '.atoll/reports/drills'];
}

/**
 * The parts of `npm run test:long`, each planned for at most 30 minutes on two cores. A part has `files` or a `command`. A test file belongs
 * to the first part that matches it. The nightly job and CONTRIBUTING list the parts.
 *
 * @type {Record<string, { files?: readonly string[], command?: readonly string[] }>}
 */
export const longParts = {
  seeds: { files: ['test/simulation/seeds.scenario.spec.ts'] },
  mutants: { command: ['npm', 'run', 'mutants'] },
  adapters: { files: ['{libs,apps,test/compatibility}/**/*.it.spec.ts'] },
  browsers: { files: ['test/integration/{console*,live/**}', 'test/packages/board.*'] },
  tour: { files: ['test/packages/tour.*'] },
  faults: { files: ['test/integration/{faults,strong}/**'] },
  distance: { files: ['test/integration/distance/**'] },
  histories: { files: ['test/integration/{histories/**,benchmarks.*,document.*}'] },
  lifecycle: {
    files: [
      'test/integration/{cloned-database,new-database,new-region,drill,drills}.*',
      'test/integration/hostile-region/**',
    ],
  },
  retention: { files: ['test/integration/retention/retention.*'] },
  'power-cut': { files: ['test/integration/power-cut/**'] },
  service: { files: ['test/integration/**'] },
  windows: { files: ['test/packages/windows/**'] },
  packages: { files: ['{test/packages,test/containers,examples}/**'] },
  'in-memory': { files: ['{libs,apps,test}/**'] },
  'shared-requests': {
    command: ['env', 'ATOLL_SHARE_ALL_CALLS=1', 'npm', 'run', 'test:one', '--', 'test/api/', 'libs/client/'],
  },
  'drills-1': { command: drills(0) },
  'drills-2': { command: drills(1) },
  upgrade: { command: ['npm', 'run', 'test:upgrade'] },
  // It needs cgroup v1, which the machines of the nightly job do not have.
  kubernetes: { command: ['npm', 'run', 'test:kubernetes'] },
  // The default of 2,000,000 changes takes up to 34 minutes.
  soak: { command: ['npm', 'run', 'bench', '--', '--only', 'soak', '--check', '--changes', '1500000'] },
};

/** All patterns above, for the check that none is outdated. */
export const patterns = [
  ...slowInMemory,
  ...Object.values(needs).flat(),
  ...serversInGate,
  ...Object.values(longParts).flatMap(({ files = [] }) => files),
];

const matches = (file, globs = []) => globs.some((glob) => matchesGlob(file, glob));

/**
 * Why this machine cannot run a file of `npm test`, or undefined if it can.
 *
 * @param {string} file
 * @param {Record<string, string | undefined>} unmet what to install, by need
 */
export function whyNotRun(file, unmet) {
  return Object.entries(unmet).find(([need, why]) => why !== undefined && matches(file, needs[need]))?.[1];
}

/** The command that runs a file in the short size, if any. */
function shortCommandOf(file, { hasServers }) {
  if (!hasServers) return matches(file, slowInMemory) ? 'gate' : 'test';
  if (matches(file, serversInNpmTest)) return 'test';
  return matches(file, serversInGate) ? 'gate' : undefined;
}

const longPartOf = (file) => Object.keys(longParts).find((part) => matches(file, longParts[part].files));

/**
 * The suites of each selection, with the `files` to run. Suites without files are left out.
 *
 * @param {readonly { projectName: string, file: string }[]} listed all test files, as `vitest list` prints them
 * @returns {(selection: string) => { name: string, files: string[] }[]} takes `test`, `gate` for what `.ci/run` adds, or a key of `longParts`
 */
export function assignTests(listed) {
  const assigned = suites.flatMap((suite) =>
    listed
      .filter(({ projectName }) => suite.projects.includes(projectName))
      .map(({ file }) => ({ file, suite, selections: [shortCommandOf(file, suite), longPartOf(file)] })),
  );
  return (selection) => {
    const selected = assigned.filter(({ selections }) => selections.includes(selection));
    const bySuite = Map.groupBy(selected, ({ suite }) => suite);
    return [...bySuite].map(([suite, tests]) => ({ ...suite, files: tests.map(({ file }) => file) }));
  };
}

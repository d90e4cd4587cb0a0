/** Which test files each command runs. */

/**
 * The suites run one after another: tests with real servers need the machine for themselves.
 *
 * `projects` are those of vitest.config.ts. `inNpmTest` matches the paths that `npm test` runs; without it, it runs none.
 */
const suites = [
  { name: 'unit', projects: ['unit', 'properties', 'memory', 'conventions'], inNpmTest: /./ },
  { name: 'simulation', projects: ['simulation'], inNpmTest: /(?<!\.scenario)\.spec\.ts$/ },
  { name: 'adapters', projects: ['adapters'], inNpmTest: /^(libs\/adapters|apps\/region\/grpc)\// },
  { name: 'integration-light', projects: ['integration-light'] },
  {
    name: 'integration',
    projects: ['integration'],
    inNpmTest: /\/(region-faults\.it|drill\.scenario)\.spec\.ts$/,
  },
  { name: 'packages', projects: ['packages', 'examples'] },
  { name: 'containers', projects: ['containers'], inNpmTest: /two-regions/, needsDocker: true },
];

/** Scenarios that take too long for each commit, also in their short size. `rest` skips them, and `scenarios` runs them every night. */
const nightlyFiles = new Set([
  'test/integration/benchmarks.scenario.spec.ts',
  'test/integration/cloned-database.scenario.spec.ts',
  'test/integration/console-limits.scenario.spec.ts',
  'test/integration/drills.scenario.spec.ts',
  'test/integration/histories/program.scenario.spec.ts',
  'test/integration/load-balancer.scenario.spec.ts',
  'test/integration/new-region.scenario.spec.ts',
  'test/integration/retention/retention.scenario.spec.ts',
  'test/packages/install.scenario.spec.ts',
]);

const isInNpmTest = (suite, path) => suite.inNpmTest?.test(path) ?? false;

const selections = {
  test: isInNpmTest,
  rest: (suite, path) => !isInNpmTest(suite, path),
  all: () => true,
  scenarios: (_suite, path) => /\.(scenario|property)\.spec\.ts$/.test(path),
};

export const selectionNames = Object.keys(selections);

/**
 * The suites of a selection, each with the `files` to run and its `skippedFiles`. Suites without files are left out.
 *
 * @param {string} selection one of `selectionNames`
 * @param {readonly { projectName: string, file: string }[]} listed all test files, as `vitest list` prints them
 */
export function selectSuites(selection, listed) {
  const isSkipped = (file) => selection === 'rest' && nightlyFiles.has(file);
  const withFiles = (suite) => {
    const selected = listed
      .filter(
        ({ projectName, file }) => suite.projects.includes(projectName) && selections[selection](suite, file),
      )
      .map(({ file }) => file);
    return {
      ...suite,
      files: selected.filter((file) => !isSkipped(file)),
      skippedFiles: selected.filter(isSkipped),
    };
  };
  return suites.map(withFiles).filter(({ files }) => files.length > 0);
}

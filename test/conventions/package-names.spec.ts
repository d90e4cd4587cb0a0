import { describe, expect, it } from 'vitest';
import { readText, trackedFiles } from './repository.js';

/*
 * Nothing is published, and the project owns no name in a registry. A command that fetches one of our packages or images by its
 * name would run the code of anyone who registers that name.
 */

interface Manifest {
  readonly name: string;
  readonly version: string;
  readonly dependencies?: Readonly<Record<string, string>>;
  readonly devDependencies?: Readonly<Record<string, string>>;
  readonly peerDependencies?: Readonly<Record<string, string>>;
}

const files = trackedFiles();
const texts = files.filter((path) => !/\.(png|gz|spec\.ts)$|^package-lock\.json$/.test(path));
const readManifest = (path: string): Manifest => JSON.parse(readText(path)) as Manifest;
const isOurs = (name: string): boolean => /^@?atoll\b/.test(name);

/** `path:line: text` for each line that matches. */
function linesWith(pattern: RegExp): readonly string[] {
  return texts.flatMap((path) =>
    readText(path)
      .split('\n')
      .flatMap((line, index) => (pattern.test(line) ? [`${path}:${index + 1}: ${line.trim()}`] : [])),
  );
}

describe('no document, message or script', () => {
  it.each([
    {
      what: 'lets npx download a program',
      // Without `--`, npm takes the first options of the CLI for its own.
      pattern: /\b(npx|npm (exec|x)) (?!--no -- )[-@\w]|\b(bunx|pnpx|dlx) /,
      wrong: ['npx atoll dev', "alias atoll='npx @atoll/cli'", 'npx --no atoll', 'pnpm dlx atoll'],
      correct: ['npx --no -- atoll dev'],
    },
    {
      what: 'installs one of our packages by its name',
      pattern: /\b(npm|pnpm|yarn|bun) (i|install|add|create|init)( [^\s`#]+)* @?atoll\b/,
      wrong: ['npm install -D zod @atoll/cli', 'npm i -g atoll', 'yarn add @atoll/client'],
      correct: ['npm install ../atoll/dist/packages/*.tgz'],
    },
    {
      what: 'names one of our images without a registry',
      pattern:
        /(?<![\w/.])atoll[-/](region|postgres|kafka):\w|(\bimage: |FROM |docker (build|run|pull) (\S+ )*)['"]?atoll[-/]/,
      wrong: ['IMAGE:-atoll-region:local', 'image: atoll/region', 'docker run --rm atoll-region'],
      correct: ['image: localhost/atoll-region:local', 'image: registry.example.org/atoll-region:0.1.0'],
    },
  ])('$what', ({ pattern, wrong, correct }) => {
    expect([...wrong, ...correct].filter((line) => pattern.test(line))).toEqual(wrong);
    expect(linesWith(pattern)).toEqual([]);
  });
});

it('all packages, their dependencies on each other, and the chart have one version', () => {
  const manifests = files
    .filter((path) => /^((libs|apps)\/[^/]+|test)\/package\.json$/.test(path))
    .map(readManifest);
  const needed = manifests.flatMap((one) => Object.entries({ ...one.dependencies, ...one.devDependencies }));
  const versions = [
    ...manifests.map(({ version }) => version),
    ...needed.filter(([name]) => isOurs(name)).map(([, version]) => version),
    ...(readText('deploy/helm/Chart.yaml').match(/(?<=^(version|appVersion): ).*/gm) ?? []),
  ];
  expect([...new Set(versions)]).toEqual([readManifest('package.json').version]);
});

it('no example depends on one of our packages by its name', () => {
  const examples = files.filter((path) => /^examples\/.*\/package\.json$/.test(path)).map(readManifest);
  expect(examples).not.toEqual([]);
  const named = examples.flatMap((one) => Object.keys({ ...one.dependencies, ...one.devDependencies }));
  expect(named.filter(isOurs)).toEqual([]);
});

it('a document that installs our packages from files also installs those that they need, which npm would fetch by name', () => {
  const manifests = files
    .filter((path) => /^(libs|apps)\/[^/]+\/package\.json$/.test(path))
    .map(readManifest);
  const needs = new Map(
    manifests.map((one) => [one.name, Object.keys({ ...one.dependencies, ...one.peerDependencies })]),
  );
  const command = /npm install .*\/atoll-\{?([\w,]+)\}?-\S*\.tgz/g;
  const documents = texts.filter((path) => readText(path).match(command) !== null);
  expect(documents).toContain('docs/guides/services.md');
  for (const document of documents) {
    const installed: string[] = [];
    for (const [line, names = ''] of readText(document).matchAll(command)) {
      installed.push(...names.split(',').map((name) => `@atoll/${name}`));
      const needed = installed.flatMap((name) => needs.get(name) ?? []).filter(isOurs);
      const fetched = needed.filter((name) => !installed.includes(name));
      expect(fetched, `${document}: ${line}`).toEqual([]);
    }
  }
});

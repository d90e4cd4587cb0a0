import { existsSync } from 'node:fs';
import { join, posix } from 'node:path';
import { expect, it } from 'vitest';
import { readText, repositoryRoot } from '../conventions/repository.js';

const linksIn = (text: string, folder: string): readonly string[] =>
  (text.match(/(?<=\]\()[^)#]+/g) ?? []).map((link) => posix.join(folder, link));

it.each(['Build a service', 'Run it'])('each page of the path "%s" ends with the next', (title) => {
  const section = readText('docs/README.md')
    .split('\n## ')
    .find((one) => one.startsWith(title));
  const pages = linksIn(section ?? '', 'docs');
  const nextOf = (page: string) =>
    linksIn(/\nNext: .*\n$/.exec(readText(page))?.[0] ?? '', posix.dirname(page))[0];
  expect(pages.length).toBeGreaterThan(1);
  expect(pages.slice(0, -1).map(nextOf)).toEqual(pages.slice(1));
});

/** Alerts, errors and the files of `atoll init` name these pages. Users keep those of earlier releases. */
const namedByReleases = `
  guides/browsers guides/data-residency guides/events guides/queries guides/services
  guides/stock-and-payments guides/unique-values guides/writing operating/access operating/compatibility
  operating/deployment operating/deploys operating/erasure operating/kafka operating/kubernetes
  operating/postgres operating/retention operating/runbooks/README
  operating/runbooks/atoll-conflict-rate-high operating/runbooks/atoll-convergence-slow
  operating/runbooks/atoll-deployment-problem operating/runbooks/atoll-down
  operating/runbooks/atoll-events-quarantined operating/runbooks/atoll-fork
  operating/runbooks/atoll-isolated operating/runbooks/atoll-not-ready operating/runbooks/atoll-overloaded
  operating/runbooks/atoll-records-rejected operating/runbooks/atoll-regions-differ
  operating/runbooks/atoll-slow-commits operating/runbooks/atoll-stream-blocked
  operating/runbooks/network-partition operating/staging reference/api reference/cli reference/consistency
  reference/errors reference/metrics reference/settings
`
  .trim()
  .split(/\s+/);

it('keeps the pages and the heading that releases name', () => {
  expect(namedByReleases.filter((page) => !existsSync(join(repositoryRoot, `docs/${page}.md`)))).toEqual([]);
  expect(readText('docs/guides/writing.md')).toContain('\n## Handlers that are safe to repeat\n');
});

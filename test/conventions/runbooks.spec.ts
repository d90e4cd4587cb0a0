import { basename } from 'node:path';
import { expect, it } from 'vitest';
import { readText, trackedFiles } from './repository.js';

const files = trackedFiles();
const runbooks = files
  .filter((path) => /^docs\/operating\/runbooks\/(?!README).*\.md$/.test(path))
  .map((path) => basename(path, '.md'));

/** `AtollNoLeader` has the runbook atoll-no-leader.md. */
const runbookOf = (alert: string): string => alert.replaceAll(/(?<=[a-z])(?=[A-Z])/g, '-').toLowerCase();

it('every alert rule names its runbook', () => {
  const rules = readText('deploy/prometheus/atoll.rules.yml');
  const expected = [...rules.matchAll(/^ *- alert: (\w+)$/gm)].map(([, alert = '']) => runbookOf(alert));
  expect(expected.length).toBeGreaterThan(10);
  const named = [...rules.matchAll(/^ *runbook: docs\/operating\/runbooks\/([\w-]+)\.md$/gm)].map(
    ([, runbook]) => runbook,
  );
  expect(named).toEqual(expected);
  expect(expected.filter((runbook) => !runbooks.includes(runbook))).toEqual([]);
});

it('every drill has a runbook', () => {
  const drills = files
    .filter((path) => /^drills\/[^/]+\.ts$/.test(path))
    .map((path) => basename(path, '.ts'));
  expect(drills.length).toBeGreaterThan(0);
  expect(drills.filter((name) => !runbooks.includes(name))).toEqual([]);
});

it('every runbook says what to look at, what to do and how long it takes, and is in the list', () => {
  const list = readText('docs/operating/runbooks/README.md');
  for (const name of runbooks) {
    const headings = [...readText(`docs/operating/runbooks/${name}.md`).matchAll(/^## (.*)$/gm)].map(
      ([, heading]) => heading,
    );
    expect(headings, name).toEqual(['Look at', 'Do', 'How long it takes']);
    expect(list).toContain(`(${name}.md)`);
  }
});

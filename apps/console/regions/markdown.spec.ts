import { existsSync } from 'node:fs';
import { expect, it } from 'vitest';
import { diagnose, problemsOf, type LinkInfo, type Topology } from '@atoll/client/admin';
import { parseMarkdown } from './markdown.js';

it('reads the blocks of a runbook', () => {
  const text = `# AtollDown

It does
not respond.

## Do

1. Start it.
2. Wait:

   \`\`\`sh
   atoll wait
     --converged
   \`\`\`

Later.
`;
  expect(parseMarkdown(text)).toEqual([
    { kind: 'paragraph', text: 'It does not respond.' },
    { kind: 'heading', text: 'Do' },
    {
      kind: 'numbered',
      items: [
        [{ kind: 'paragraph', text: 'Start it.' }],
        [
          { kind: 'paragraph', text: 'Wait:' },
          { kind: 'code', text: 'atoll wait\n  --converged' },
        ],
      ],
    },
    { kind: 'paragraph', text: 'Later.' },
  ]);
});

it('keeps the items of a bulleted list apart, and reads a subheading', () => {
  const items = ['One', 'Two'].map((text) => [{ kind: 'paragraph', text }]);
  expect(parseMarkdown('### Causes\n\n- One\n- Two\n\n1. One\n2. Two\n')).toEqual([
    { kind: 'heading', text: 'Causes' },
    { kind: 'bulleted', items },
    { kind: 'numbered', items },
  ]);
});

it('has a runbook for each problem of a region', () => {
  const topology = {
    region: 'us',
    problem: 'the disk is full',
    isolated: true,
    servedShards: 1,
    forks: [],
    problems: [],
    stoppedStreams: [{ dot: 'eu~1:0:1', advice: 'look' }],
    operations: [{ operation: 'move-type', harmful: true, forward: [], back: [] }],
  } as unknown as Topology;
  const link = {
    region: 'eu',
    lastHeartbeatMillisAgo: null,
    incompatibleVersion: '1, 3',
  };
  const problems = [
    ...diagnose([{ region: 'ap', up: false, state: 'unreachable', error: 'timeout' }]).causes,
    ...problemsOf(topology, [link as unknown as LinkInfo]),
  ];
  expect(problems).toHaveLength(7);
  for (const { runbook } of problems)
    expect(
      existsSync(new URL(`../../../docs/operating/runbooks/${runbook}.md`, import.meta.url)),
      runbook,
    ).toBe(true);
});

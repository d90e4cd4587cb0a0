import { fileURLToPath } from 'node:url';
import { describe, expect, it } from 'vitest';
import { applyUpdate, Doc, encodeStateAsUpdate } from 'yjs';
import { text } from '@atoll/core/crdt/policies.js';
import { encodeBase64 } from '@atoll/core/encoding/base64.js';
import { scenario } from '@atoll/test/properties/scenario.js';
import { parseDocument, readDocumentFile } from './document-file.js';
import { longestChain, replayBare, runsOf } from './document-plan.js';
import { InputError } from './input-file.js';

const file = fileURLToPath(new URL('../../../data/friendsforever.json.gz', import.meta.url));
const trace = await readDocumentFile(file);

const twoWriters = (txns: readonly unknown[]): string => JSON.stringify({ numAgents: 2, txns });

describe('the editing trace of two writers', () => {
  it('is read whole', () => {
    expect(trace.transactions).toHaveLength(26_078);
    expect(trace.transactions.at(-1)?.seen).toEqual([12_124, 13_954]);
  });

  it("ends in a bare yjs replay with the text that its writers had, when agent 0's client id is the smaller", () => {
    const replay = replayBare(trace, trace.transactions.length);
    expect(replay.text).toBe(trace.endContent);
    expect(replay.updates.every((update) => update !== undefined)).toBe(true);
  });

  it('is within the bounds of a text, keystroke by keystroke and as one update', () => {
    const updates = replayBare(trace, trace.transactions.length).updates as Uint8Array[];
    const operationOf = (bytes: Uint8Array) => ({ op: 'update', update: encodeBase64(bytes) });
    const regions = scenario(text());
    for (let at = 0; at < updates.length; at += 50)
      regions.write('eu', updates.slice(at, at + 50).map(operationOf));
    const whole = new Doc();
    for (const update of updates) applyUpdate(whole, update);
    regions.write('us', operationOf(encodeStateAsUpdate(whole)));
    regions.thenAt('eu', trace.endContent).thenAt('us', trace.endContent);
  }, 60_000);

  it('has a chain of 882 alternating runs, and of 255 in its first 6,000 transactions', () => {
    const whole = runsOf(trace, trace.transactions.length, 500);
    expect(longestChain(whole)).toBe(882);
    expect(whole.flatMap((run) => run.transactions).toSorted((a, b) => a - b)).toEqual(
      trace.transactions.map((_, index) => index),
    );
    const first = runsOf(trace, 6000, 500);
    expect(longestChain(first)).toBe(255);
    expect(Math.max(...first.map((run) => run.transactions.length))).toBeLessThanOrEqual(500);
  });

  it("makes every run wait for the other writer's run that it had seen", () => {
    const runs = runsOf(trace, 6000, 500);
    const arrived: [Set<number>, Set<number>] = [new Set(), new Set()];
    for (const run of runs) {
      const other = run.agent === 0 ? 1 : 0;
      if (run.after !== undefined) {
        expect(runs[run.after]?.agent).toBe(other);
        arrived[run.agent].add(run.after);
      }
      const reached = Math.max(-1, ...arrived[run.agent]);
      const known = runs
        .filter((each, index) => each.agent === other && index <= reached)
        .reduce((count, each) => count + each.transactions.length, 0);
      for (const index of run.transactions) {
        expect(trace.transactions[index]?.seen[other]).toBeLessThanOrEqual(known);
      }
    }
  });

  it.each([
    ['text that is not JSON', 'hello', 'not JSON'],
    ['another object', '{"a":1}', 'a list "txns"'],
    ['three writers', '{"numAgents":3,"txns":[]}', '"numAgents": 2'],
    ['no transaction', twoWriters([]), 'is empty'],
    ['an unknown agent', twoWriters([{ agent: 2, parents: [], patches: [] }]), 'transaction 0: "agent"'],
    ['a parent that comes later', twoWriters([{ agent: 0, parents: [1], patches: [] }]), 'parent 1'],
    [
      'a patch of another shape',
      twoWriters([{ agent: 0, parents: [], patches: [[0, -1, '']] }]),
      'a patch must be',
    ],
    [
      'a writer who forgot',
      twoWriters([
        { agent: 0, parents: [], patches: [] },
        { agent: 0, parents: [], patches: [] },
      ]),
      'transaction 1: agent 0 has not seen its own',
    ],
  ])('is rejected when it is %s', (_, text, message) => {
    expect(() => parseDocument(text, 'FILE')).toThrow(InputError);
    expect(() => parseDocument(text, 'FILE')).toThrow(message);
  });

  it('is rejected when a patch reaches beyond the text', () => {
    const odd = parseDocument(twoWriters([{ agent: 0, parents: [], patches: [[5, 0, 'a']] }]), 'FILE');
    expect(() => replayBare(odd, 1)).toThrow('reaches beyond the text');
  });
});

import { afterAll, beforeAll, expect, it } from 'vitest';
import { createRegionClient, type RegionClient } from '@atoll/client';
import { documentFileDefault } from '@atoll/demo/tour/tour-files.js';
import { openRecorder } from '@atoll/checkers/history/history-recorder.js';
import { readDocumentFile } from '@atoll/checkers/workload/document-file.js';
import { longestChain, replayBare, runsOf } from '@atoll/checkers/workload/document-plan.js';
import { replayDocument } from '@atoll/checkers/workload/document-replay.js';
import { createWorkload } from '@atoll/checkers/workload/workload.js';
import { startAtoll, type TestAtoll } from '@atoll/testing';
import { build } from '../build.js';
import { compiledModule } from '../paths.js';
import { sized } from '../scenario-size.js';

const minute = 60_000;

let atoll: TestAtoll;
let clients: readonly RegionClient[];
beforeAll(async () => {
  await build();
  atoll = await startAtoll({ config: compiledModule('integration/faults/declaration.js') });
  clients = Object.entries(atoll.regions).map(([region, url]) => createRegionClient({ region, url }));
}, 3 * minute);
afterAll(async () => {
  for (const client of clients ?? []) client.close();
  await atoll?.stop();
}, minute);

it(
  'merges the edits of two writers in two regions to the text that Yjs alone produces',
  async () => {
    const trace = await readDocumentFile(documentFileDefault);
    const count = sized({ short: 2_000, full: trace.transactions.length });
    const bare = replayBare(trace, count);
    const runs = runsOf(trace, count, 500);
    // The writers take turns: each run of edits needs the ones before it from the other region.
    expect(longestChain(runs)).toBe(sized({ short: 84, full: 882 }));
    const recorder = await openRecorder('document', undefined);
    const entity = { type: 'note', id: 'document' };
    const workload = createWorkload(recorder, clients);
    await replayDocument({ workload, entity, regions: ['us', 'eu'], runs, bare });
    await atoll.converged({ withinMillis: minute });
    expect(recorder.operations.filter(({ outcome }) => outcome === 'ok')).toHaveLength(count);
    if (count === trace.transactions.length) expect(bare.text).toBe(trace.endContent);
    for (const client of clients) {
      const { value } = await client.read(entity);
      expect(value?.['body'] === bare.text).toBe(true);
    }
  },
  4 * minute,
);

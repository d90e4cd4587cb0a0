import * as Y from 'yjs';
import { documentFileDefault } from '@atoll/demo/tour/tour-files.js';
import { readDocumentFile } from '@atoll/checkers/workload/document-file.js';
import { replayBare } from '@atoll/checkers/workload/document-plan.js';
import { alternate, atLeast, atMost, measure, ratesOf, type Benchmark, type Slice } from '../benchmark.js';
import { barsOf } from '../plot.js';
import { regionSettings, startRegion } from '../region/regions.js';
import { rateRow } from '../report.js';
import { pairedRatios, spreadOf } from '../statistics.js';

const plans = { full: { rounds: 5, edits: 26_078 }, smoke: { rounds: 1, edits: 300 } };
const targets = { ratio: 0.25, walBytes: 2048 };
const inFlight = 256;

/**
 * A recorded document of two writers: every edit is one event in a region, or one update of a plain yjs
 * document.
 */
export const textBenchmark: Benchmark = {
  name: 'text',
  async run(context) {
    const plan = plans[context.scale];
    context.progress('reading the recorded edits');
    const replay = replayBare(await readDocumentFile(documentFileDefault), plan.edits);
    const updates = replay.updates.filter((update) => update !== undefined);
    const check = <Result extends { readonly text: string }>(result: Result): Result => {
      if (result.text !== replay.text) throw new Error('the edits resulted in another text than recorded');
      return result;
    };
    const [settings] = await regionSettings(context, [context.servers.near]);
    const region = await startRegion(context, settings);
    const { atoll, yjs } = await alternate<{ atoll: Slice; yjs: Pick<Slice, 'perSecond'> }>(
      context,
      plan.rounds,
      {
        atoll: (round) =>
          measure(context, [region], async () =>
            check(await region.edit({ id: `note-${round}`, inFlight, updates })),
          ),
        yjs() {
          const began = performance.now();
          const document = new Y.Doc();
          for (const update of updates) Y.applyUpdate(document, update);
          check({ text: document.getText('text').toJSON() });
          return Promise.resolve({ perSecond: (updates.length * 1000) / (performance.now() - began) });
        },
      },
    );
    const ratio = pairedRatios(ratesOf(atoll), ratesOf(yjs));
    const walBytes = spreadOf(atoll.map(({ costs }) => costs.walBytes ?? NaN));
    const [atollName, yjsName] = ['Atoll in process', 'the same updates in a plain yjs document'];
    return {
      title: `edits/s of a document by two writers, ${plan.edits} edits, ${inFlight} in flight, ${plan.rounds} rounds`,
      rows: [rateRow(atollName, atoll), rateRow(yjsName, yjs, ratio)],
      targets: [
        atLeast(`${atollName} / ${yjsName}`, ratio, targets.ratio),
        atMost('write-ahead log per event', walBytes, targets.walBytes, 'B'),
      ],
      plot: {
        title: 'Edits of a shared document per second',
        unit: '/s',
        bars: barsOf({ [atollName]: ratesOf(atoll), [yjsName]: ratesOf(yjs) }),
      },
      figures: { plan, atoll, yjs },
    };
  },
};

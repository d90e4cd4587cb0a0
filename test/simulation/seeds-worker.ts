import { once } from 'node:events';
import { parentPort, Worker, workerData } from 'node:worker_threads';
import { compiledModule } from '../paths.js';
import { runSeeds, type SeedsReport } from './seeds.js';

const role = 'seeds worker';

export interface SeedsWorker extends AsyncDisposable {
  /** One seed at a time. */
  run(seed: number): Promise<SeedsReport>;
}

/** Starts a thread that runs the compiled simulation. */
export function startSeedsWorker(): SeedsWorker {
  const worker = new Worker(compiledModule('simulation/seeds-worker.js'), { workerData: role, execArgv: [] });
  return {
    async run(seed) {
      worker.postMessage(seed);
      const [report] = (await once(worker, 'message')) as [SeedsReport];
      return report;
    },
    [Symbol.asyncDispose]: async () => void (await worker.terminate()),
  };
}

if (workerData === role) {
  // Stack traces of rejected commands take 8% of the run time.
  Error.stackTraceLimit = 0;
  parentPort?.on(
    'message',
    (seed: number) => void runSeeds([seed]).then((report) => parentPort?.postMessage(report)),
  );
}

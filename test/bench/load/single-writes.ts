import { randomBytes, randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { percentilesOf, type Percentiles } from '../statistics.js';
import { documentId } from './documents.js';
import { generateLoad, type Load, type Outcome } from './generator.js';

/** A database in two regions. */
export interface ReplicatedStore {
  /** One durable write in the first region. */
  write(id: string, body: string): Promise<Outcome>;
  /** Whether the second region has the document. */
  hasArrived(id: string): Promise<boolean>;
}

const documents = 10_000;
const bodyBytes = 100;
export const singleWritesText = `single writes of ${bodyBytes} bytes to ${documents} documents`;

const lagProbesPerSecond = 13;
const lagPollMillis = 4;
/** A longer lag counts as this long. */
const lagMillisMax = 10_000;

export type SingleWrites = ReturnType<typeof singleWritesTo>;

/** The same load for Atoll and its peers. */
export function singleWritesTo(store: ReplicatedStore) {
  const bodies = Array.from({ length: 1024 }, () => randomBytes(bodyBytes / 2).toString('hex'));
  const write = (id: string, index: number) => store.write(id, bodies[index % bodies.length] ?? '');
  return {
    run: (load: Load) =>
      generateLoad(load, (index) => write(documentId(Math.floor(Math.random() * documents)), index)),

    /** From the start of a write until a read in the second region has found it. */
    async measureLag(seconds: number): Promise<Percentiles> {
      const lags: number[] = [];
      await generateLoad({ perSecond: lagProbesPerSecond, seconds }, async (index) => {
        const [id, began] = [randomUUID(), performance.now()];
        const elapsed = (): number => performance.now() - began;
        if ((await write(id, index)).count === 0) return;
        // Frequent reads would keep a region that is behind from catching up.
        while (!(await store.hasArrived(id)) && elapsed() < lagMillisMax)
          await sleep(Math.max(lagPollMillis, elapsed() / 10));
        lags.push(elapsed());
      });
      return percentilesOf(lags);
    },
  };
}

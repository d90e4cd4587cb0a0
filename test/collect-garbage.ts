import { setImmediate as nextTurn } from 'node:timers/promises';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';

setFlagsFromString('--expose-gc');
const gc = runInNewContext('gc') as () => void;

/** Runs a full garbage collection. It waits for the next turn first: a `WeakRef` keeps its target until then. */
export async function collectGarbage(): Promise<void> {
  await nextTurn();
  gc();
}

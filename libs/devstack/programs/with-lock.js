import { mkdir, open, readFile, rm, stat } from 'node:fs/promises';
import { dirname } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { hasProcess } from './has-process.js';

const pollMillis = 100;

/**
 * Runs work that only one process may do at a time. A lock whose process has ended is removed.
 *
 * @template T
 * @param {string} lockFile
 * @param {() => Promise<T>} work
 * @returns {Promise<T>}
 */
export async function withLock(lockFile, work) {
  await mkdir(dirname(lockFile), { recursive: true });
  for (;;) {
    const handle = await open(lockFile, 'wx').catch((error) => {
      if (error.code === 'EEXIST') return undefined;
      throw error;
    });
    if (handle !== undefined) {
      await handle.writeFile(String(process.pid));
      await handle.close();
      break;
    }
    const owner = Number(await readFile(lockFile, 'utf8').catch(() => '0'));
    const age = await stat(lockFile).then(
      (found) => Date.now() - found.mtimeMs,
      () => 0,
    );
    const isAbandoned = owner > 0 ? !hasProcess(owner) : age > 1000;
    if (isAbandoned) await rm(lockFile, { force: true });
    else await sleep(pollMillis);
  }
  try {
    return await work();
  } finally {
    await rm(lockFile, { force: true });
  }
}

import { chmodSync, mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { otherUser, reachableTmpdir } from '../programs/cache-directory.js';
import { makeTemporaryDirectory } from './directories.js';

/** Creates the temporary directory of a stack, and one for its logs in it. */
export function makeRunDirectory(): { readonly runDirectory: string; readonly logDirectory: string } {
  const runDirectory = makeTemporaryDirectory('atoll-', reachableTmpdir(otherUser));
  chmodSync(runDirectory, 0o711); // the user of Postgres may pass through, only the owner may read
  const logDirectory = join(runDirectory, 'logs');
  mkdirSync(logDirectory, { mode: 0o700 });
  return { runDirectory, logDirectory };
}

/** Runs a function once. Later calls return the same promise. */
export function runOnce(work: () => Promise<void>): () => Promise<void> {
  let running: Promise<void> | undefined;
  return () => (running ??= work());
}

/**
 * Installs signal handlers that stop the stack, and then send the signal to this process again, without a handler. Returns
 * a function that removes them.
 */
export function stopAtSignals(stop: () => Promise<void>): () => void {
  const names = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const;
  const removeHandlers = (): void => names.forEach((name) => process.off(name, onSignal));
  const onSignal = (name: NodeJS.Signals): void => {
    void stop().finally(() => {
      removeHandlers();
      process.kill(process.pid, name);
    });
  };
  for (const name of names) process.on(name, onSignal);
  return removeHandlers;
}

import { setTimeout as sleep } from 'node:timers/promises';
import { messageOf } from '@atoll/core/errors.js';
import type { Output } from '../terminal/output.js';
import type { DevSnapshot } from './dev-snapshot.js';
import { loadSchema, namesOf, type Schema } from './schema.js';
import { SourceFiles } from './source-files.js';
import type { StartedStack } from './start-dev-stack.js';

export interface WatchOptions {
  readonly path: string;
  readonly forDebugger: boolean;
  /** The schema with which the regions have started. */
  readonly first: { readonly schema: Schema; readonly files: SourceFiles };
  readonly dev: StartedStack;
  readonly snapshot: DevSnapshot;
  /** Watched too: without a terminal, an update of this file accepts a change. */
  readonly committedPath: string;
  readonly output: Output;
  /** Called when the regions are ready with a changed schema. */
  readonly onRestarted: () => void;
}

const pollMillis = 400;
/** Editors and formatters save in several steps. */
const settleMillis = 100;

/**
 * Restarts the regions whenever the schema changes, until they stop. The promise never rejects.
 *
 * One loop does everything, so restarts cannot overlap. Saves during a restart cause one further restart.
 */
export async function watchSchema(options: WatchOptions): Promise<void> {
  const { path, forDebugger, output } = options;
  const regions = options.dev.running;
  let { schema: inUse, files } = options.first;
  let reported: string | undefined;
  output.say(`\nWatching ${path}: a change restarts the regions, and keeps the data.`);
  while (!regions.stopping.aborted) {
    await sleep(pollMillis);
    const isSaved = files.haveChanged();
    if (!isSaved && !files.hasMissingImport) continue;
    await sleep(settleMillis);
    files = new SourceFiles();
    files.add(options.committedPath);
    try {
      const found = await loadSchema(path, { files, forDebugger });
      if (found.module !== inUse.module) await replace(inUse, found, files, options);
      else if (reported !== undefined) output.say('The schema matches the running regions again.');
      inUse = found;
      reported = undefined;
    } catch (error) {
      const problem = messageOf(error);
      if (regions.stopping.aborted || (!isSaved && problem === reported)) continue;
      output.warn(`\nerror: ${problem}\nThe regions keep the earlier schema until you save a correct one.`);
      reported = problem;
    }
  }
}

async function replace(
  earlier: Schema,
  changed: Schema,
  files: SourceFiles,
  options: WatchOptions,
): Promise<void> {
  const { snapshot, output } = options;
  const regions = options.dev.running;
  // A further save ends the question in the terminal.
  const saved = new AbortController();
  const timer = setInterval(() => files.haveChanged() && saved.abort(), pollMillis);
  const next = await snapshot.check(changed.types, saved.signal).finally(() => clearInterval(timer));
  await requireCompatible(changed, options);
  output.say('\nThe schema has changed. Restarting the regions.');
  try {
    await regions.restartWith(changed.module);
  } catch (error) {
    await regions.restartWith(earlier.module).catch((again: unknown) => {
      const advice = 'Start it with the command `region start`.';
      throw new Error(`the restart with the earlier schema also failed: ${messageOf(again)}\n${advice}`, {
        cause: again,
      });
    });
    throw error;
  }
  snapshot.keep(next);
  options.onRestarted();
  output.say(`The regions are ready with the changed schema: ${namesOf(changed)}`);
}

/**
 * Checks all databases first. Otherwise a partitioned region would accept a schema that the others reject.
 */
async function requireCompatible(schema: Schema, { path, dev, snapshot }: WatchOptions): Promise<void> {
  const details = [...new Set(await dev.findUnreadable(schema))];
  if (details.length === 0) return;
  throw new Error(
    `the schema ${path} cannot read events that the regions store:\n  ${details.join('\n  ')}\n${snapshot.advice}`,
  );
}

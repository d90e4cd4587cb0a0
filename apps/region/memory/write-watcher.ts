import { OperatingError } from '@atoll/core/errors.js';
import type { LaterWrites, WatchedWrite, WriteChoice } from '@atoll/devstack/regions/region-controls.js';
import type { Command, WriteOutcome } from '@atoll/engine/ports/commands.js';

/** The writes of one attempt of a request. */
interface Watch {
  readonly toLose: WriteChoice | undefined;
  readonly later: LaterWrites;
  /** In the order of their first arrival. A command without a mutation id is its own key. */
  readonly writes: Map<string | Command, WatchedWrite>;
  /** Settles when the chosen write has been accepted or rejected. */
  chosen?: Promise<unknown>;
  isLost: boolean;
}

/**
 * Lists the writes that clients send to any region, and can lose the response to one of them. The test kit
 * checks retries with it.
 *
 * It sits before the engine, where each change of a batch is a command of its own, whatever protocol has
 * carried it.
 */
export class WriteWatcher {
  private watch: Watch | undefined;

  start(toLose?: WriteChoice, later: LaterWrites = 'fail'): void {
    this.watch = { toLose, later, writes: new Map(), isLost: false };
  }

  stop(): readonly WatchedWrite[] {
    const writes = [...(this.watch?.writes.values() ?? [])];
    this.watch = undefined;
    return writes;
  }

  handle(command: Command, execute: () => Promise<WriteOutcome>): Promise<WriteOutcome> {
    return this.watch && !command.isDryRun ? handleWatched(this.watch, command, execute) : execute();
  }
}

async function handleWatched(
  watch: Watch,
  command: Command,
  execute: () => Promise<WriteOutcome>,
): Promise<WriteOutcome> {
  // A region can reject the chosen write, for example for missing units. The attempt then continues, until
  // another accepts it.
  while (watch.chosen) await watch.chosen;
  const { writes, toLose } = watch;
  const key = command.mutationId ?? command;
  const write = writes.get(key) ?? describe(command, writes.size);
  if (write.outcome === 'lost') throw noResponse();
  if (watch.isLost && watch.later === 'fail') {
    if (!writes.has(key)) writes.set(key, { ...write, outcome: 'blocked' });
    throw noResponse();
  }
  writes.set(key, write);
  const isChosen = toLose === write.mutationId || toLose === write.position;
  const accepted = execute().then((outcome) => {
    // The commands of a transaction function share their id, and the last one counts.
    writes.set(key, { ...describe(command, write.position), outcome: isChosen ? 'lost' : 'accepted' });
    if (!isChosen) return outcome;
    watch.isLost = true;
    throw noResponse();
  });
  if (isChosen) watch.chosen = accepted.catch(() => undefined).then(() => delete watch.chosen);
  return accepted;
}

function describe(command: Command, position: number): WatchedWrite {
  // The last command of a transaction function can be only a check.
  const parts = [command, ...(command.also ?? [])].filter(
    ({ kind, operations, domainEvent }) =>
      kind !== 'update' || operations.length > 0 || domainEvent !== undefined,
  );
  const changes = parts.map(({ entity: { type, id }, kind, operations }) => ({
    type,
    id,
    kind,
    fields: [...new Set(operations.map(({ field }) => field))],
  }));
  return { position, mutationId: command.mutationId ?? null, changes, outcome: 'rejected' };
}

/**
 * Unlike after `unavailable`, a client does not avoid the region afterwards. So each run of the check uses
 * the same one.
 */
function noResponse(): OperatingError {
  return new OperatingError('deadline_exceeded', 'checkRetries fails this attempt. The write may be stored.');
}

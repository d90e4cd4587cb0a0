import type { Command } from 'commander';
import { NoResponse, RequestRejected } from '@atoll/client';
import {
  changeVoters,
  joinRegion,
  removeRegion,
  type Membership,
  type RegionJoin,
  type RegionRemoval,
} from '@atoll/client/admin';
import { exitCodes, usage } from '../terminal/exit.js';
import { dryRunNote, type Output } from '../terminal/output.js';
import {
  addEndpointOptions,
  chooseRegion,
  connectRegions,
  requireStack,
  type EndpointFlags,
} from './endpoints.js';
import { readCount, type Invocation } from './invocation.js';

interface RegionFlags extends EndpointFlags {
  readonly voter?: boolean;
  readonly witness?: boolean;
  readonly stopped?: boolean;
  readonly notRestored?: boolean;
  readonly apply?: boolean;
  readonly maxWait: number;
}

export function addRegionCommands(cli: Command, invocation: Invocation): void {
  const region = cli
    .command('region')
    .description('stop and start regions of the development stack; change the voters of strong shards');
  addControl(region, invocation, 'kill', 'killed').description(
    'kill the processes of a region of `atoll dev`; its Postgres and Kafka keep running',
  );
  addControl(region, invocation, 'pause', 'paused').description(
    'suspend the service processes of a region: connections stay open, and nothing responds; needs `dev --servers`',
  );
  addControl(region, invocation, 'start', 'started').description(
    'start the service processes of a region that was killed, or resume those of a paused region',
  );
  addEndpointOptions(region.command('join').argument('<region>'), { withRegion: false })
    .description(
      'let a region continue after its database was lost, restored, or replaced by a standby that lags behind, or after it was removed',
    )
    .option(
      '--not-restored',
      'for a region that waits for evidence: confirms that its database was not restored. If that is wrong, the regions fork',
    )
    .option('--apply', 'make the change; without it, only show what the database is missing')
    .action((name: string, flags: RegionFlags) =>
      invocation.run(async (output) => {
        const target = chooseRegion(await connectRegions(flags), name);
        const notRestored = flags.notRestored === true;
        const request = { dryRun: flags.apply !== true, ...(notRestored && { notRestored }) };
        const join = await joinRegion(target, request, (reason) => output.warn(`waiting: ${reason}`));
        output.answer(join, () => describeJoin(join, notRestored, output));
        return exitCodes.ok;
      }),
    );
  addChange(region, invocation, 'add')
    .description('make a configured region a voter of strong shards')
    .option('--witness', 'it votes and stores entries, but never becomes a leader');
  addChange(region, invocation, 'remove')
    .description(
      'remove a region that will not return with its data; with --voter, remove it only from the voters',
    )
    .option(
      '--stopped',
      'with two voters: confirms that the removed one never runs again. If it does, acknowledged writes are lost',
    );
}

function addControl(
  parent: Command,
  invocation: Invocation,
  control: 'kill' | 'pause' | 'start',
  done: string,
): Command {
  return addEndpointOptions(parent.command(control).argument('<region>'), { withRegion: false }).action(
    (region: string, flags: EndpointFlags) =>
      invocation.run(async (output) => {
        const stack = await requireStack(flags);
        const { attachRegions } = await import('@atoll/devstack/regions/region-controls.js');
        await attachRegions(stack)[control](region);
        output.answer({ region, done }, () => output.say(`${done} ${region}`));
        if (control === 'start') {
          const { needsJoin } = await import('@atoll/devstack/regions/needs-join.js');
          const port = stack.regions.find((one) => one.region === region)?.ports.http;
          if (await needsJoin(`http://127.0.0.1:${port}`))
            output.hint(
              `${region} has lost data or was removed. It serves only after: atoll region join ${region}`,
            );
        }
        return exitCodes.ok;
      }),
  );
}

function addChange(parent: Command, invocation: Invocation, change: 'add' | 'remove'): Command {
  return addEndpointOptions(parent.command(change).argument('<region>'))
    .option(
      '--voter',
      change === 'add'
        ? 'required: the only property of a region that this command changes'
        : 'only remove it from the voters of strong shards; it still replicates',
    )
    .option('--apply', 'make the change; without it, only show what would change')
    .option('--max-wait <millis>', 'how long to wait for a majority', readCount, 20_000)
    .action((region: string, flags: RegionFlags) =>
      invocation.run(async (output) => {
        if (flags.voter !== true && change === 'remove') return removeFromOthers(output, region, flags);
        if (flags.voter !== true)
          throw usage('add --voter to confirm that the voters of strong shards change');
        const regions = await connectRegions(flags);
        // A region that is removed may not respond: by default another region gets the request.
        const others = regions.filter((one) => change === 'add' || one.region !== region);
        const target = chooseRegion(flags.region === undefined ? others : regions, flags.region);
        const wanted = {
          change,
          region,
          dryRun: flags.apply !== true,
          ...(flags.witness === true && { witness: true }),
          ...(flags.stopped === true && { stopped: true }),
        };
        const done = await changeVoters(target, wanted, flags.maxWait);
        output.answer(done, () => {
          output.say(`before: ${describeMembership(done.before)}`);
          output.say(`after:  ${describeMembership(done.after)}`);
          if (!done.applied) output.say(isSame(done) ? 'nothing to change' : dryRunNote);
        });
        return exitCodes.ok;
      }),
    );
}

/** A region that does not respond in this time is taken as stopped. */
const silentMillis = 3_000;

/**
 * Removes a region in all others, because none can do that for another region. A region that does not respond
 * takes part when it joins, or when the command is retried.
 */
async function removeFromOthers(output: Output, name: string, flags: RegionFlags): Promise<number> {
  const all = await connectRegions(flags);
  const others = all.filter(({ region }) => region !== name);
  if (others.length === 0) throw usage(`only the other regions can remove ${name}: give their endpoints`);
  // It may be partitioned from the others, and still serve its clients.
  const removed = all.find(({ region }) => region === name);
  if (removed && flags.apply === true && (await removed.isReady(silentMillis)) !== undefined) {
    output.warn(`${name} is still running, so it was not removed: stop all of its processes first`);
    return exitCodes.rejected;
  }
  const remove = async (
    one: (typeof others)[number],
    dryRun: boolean,
  ): Promise<RegionRemoval | RemovalFailure> => {
    try {
      return await removeRegion(one, { region: name, dryRun });
    } catch (error) {
      const isUnavailable =
        error instanceof NoResponse || (error instanceof RequestRejected && error.retryable);
      if (!isUnavailable) throw error;
      return { region: one.region, reason: error.message };
    }
  };
  // None begins if one of them still receives heartbeats.
  let results = await Promise.all(others.map((one) => remove(one, true)));
  const isRunning = results.some((one) => 'state' in one && one.state === 'running');
  if (flags.apply === true && !isRunning)
    results = await Promise.all(others.map((one) => remove(one, false)));
  const isDone = results.every((one) => 'state' in one && one.state === 'removed');
  output.answer({ removed: name, regions: results }, () => {
    for (const one of results)
      output.hint(
        'state' in one ? `${one.region}: ${describeRemoval(name, one)}` : `${one.region}: ${one.reason}`,
      );
    if (isRunning)
      output.say(`${name} is still running, so it was not removed: stop all of its processes first`);
    else if (flags.apply !== true) output.say(dryRunNote);
    else if (!isDone)
      output.hint(
        'The regions are waiting for each other. Run the command again to see whether they have finished. atoll status shows what is left.',
      );
    else output.say(`Next, replace ${name}, or take it out of the settings: see the runbook close-region.`);
  });
  if (flags.apply !== true || isDone) return exitCodes.ok;
  return isRunning ? exitCodes.rejected : exitCodes.notConverged;
}

interface RemovalFailure {
  readonly region: string;
  readonly reason: string;
}

function describeRemoval(name: string, { state }: RegionRemoval): string {
  if (state === 'running') return `receives heartbeats from ${name}`;
  if (state === 'not_removed') return `has not removed ${name}`;
  return state === 'removing' ? `has begun to remove ${name}` : `continues without ${name}`;
}

function describeJoin(
  { region, state, applied, reason, missingEvents, eventsOnlyHere }: RegionJoin,
  notRestored: boolean,
  output: Output,
): void {
  if (notRestored && applied) return output.say(`${region} continues with its database`);
  if (state === 'joined') return output.say(`${region} needs no new identity: nothing to change`);
  if (reason !== null) output.hint(reason);
  if (!notRestored && (state !== 'joining' || applied))
    output.say(
      `its database is missing ${missingEvents} of its events, and has ${eventsOnlyHere} that no other region has`,
    );
  if (applied)
    output.say(`${region} joins with a new identity; it serves when it has fetched the missing events`);
  else if (state !== 'joining') output.say(dryRunNote);
  if (applied || state === 'joining')
    output.hint('to follow its progress: atoll wait --converged --max-wait 86400000');
}

function isSame({ before, after }: { readonly before: Membership; readonly after: Membership }): boolean {
  return before.number === after.number;
}

/** Number of the membership and its voters: `2: us, eu, ap (witness)`. */
export function describeMembership({ number, voters }: Membership): string {
  const names = voters.map(({ region, witness }) => (witness ? `${region} (witness)` : region));
  return `${number}: ${names.join(', ')}`;
}

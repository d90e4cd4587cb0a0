import { Option, type Command } from 'commander';
import { moveType, readTypes, type Consistency, type ShardMode } from '@atoll/client/admin';
import { exitCodes } from '../terminal/exit.js';
import { dryRunNote } from '../terminal/output.js';
import { withProgress } from '../terminal/progress.js';
import { addEndpointOptions, connectRegion, type EndpointFlags } from './endpoints.js';
import { readCount, type Invocation } from './invocation.js';

interface MoveFlags extends EndpointFlags {
  readonly to: Consistency;
  readonly abort?: boolean;
  readonly apply?: boolean;
  readonly maxWait: number;
}

export function addTypeCommands(cli: Command, invocation: Invocation): void {
  const type = cli.command('type').description('consistency of entity types: eventual or strong');
  addEndpointOptions(
    type.command('status').description('consistency of each type, and the changes in progress'),
  ).action((flags: EndpointFlags) =>
    invocation.run(async (output) => {
      const standing = await readTypes(await connectRegion(flags));
      output.answer(standing, () => {
        for (const { type: name, declared, shards } of standing.types)
          output.say(`${name}: ${describeShards(shards)} (declared ${declared})`);
      });
      return exitCodes.ok;
    }),
  );
  addEndpointOptions(
    type
      .command('move')
      .description('change the consistency of a type while it is in use')
      .argument('<type>'),
  )
    .addOption(
      new Option('--to <consistency>', 'the new consistency')
        .choices(['strong', 'eventual'])
        .makeOptionMandatory(),
    )
    .option('--abort', 'undo a change that has not finished')
    .option('--apply', 'make the change; without it, only show the current consistency')
    .option('--max-wait <millis>', 'how long to wait until it has finished', readCount, 20_000)
    .action((name: string, flags: MoveFlags) =>
      invocation.run(async (output) => {
        const { to, abort = false, apply = false } = flags;
        const change = { type: name, to, abort, dryRun: !apply };
        const region = await connectRegion(flags);
        const moved = await withProgress(
          output,
          () => `waiting for the shards of ${name}; atoll type status shows them`,
          () => moveType(region, change, flags.maxWait),
        );
        output.answer(moved, () => {
          output.say(`${name}: ${describeShards(moved.shards)}`);
          if (moved.done) output.say(`${name} is ${moved.goal} in all shards`);
          else if (!moved.applied) output.say(dryRunNote);
          else
            output.say(
              `${name} is not ${moved.goal} in all shards yet; the regions finish the change by themselves`,
            );
        });
        return moved.done || !moved.applied ? exitCodes.ok : exitCodes.notConverged;
      }),
    );
}

/** `eventual in 15 shards, closing in 1 shard (3: closed by eu, us)` */
function describeShards(shards: readonly ShardMode[]): string {
  const byMode = Map.groupBy(shards, ({ mode }) => mode);
  return [...byMode]
    .map(([mode, of]) => {
      const count = `${mode} in ${of.length} ${of.length === 1 ? 'shard' : 'shards'}`;
      if (mode !== 'closing') return count;
      return `${count} (${of.map(({ shard, closed }) => `${shard}: closed by ${closed.join(', ') || 'no region'}`).join('; ')})`;
    })
    .join(', ');
}

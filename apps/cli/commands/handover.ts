import { InvalidArgumentError, type Command } from 'commander';
import { handOver, handOverAll } from '@atoll/client/admin';
import { exitCodes, usage, type ExitCode } from '../terminal/exit.js';
import { dryRunNote, type Output } from '../terminal/output.js';
import { withProgress, type Progress } from '../terminal/progress.js';
import {
  addEndpointOptions,
  chooseRegion,
  connectRegion,
  connectRegions,
  type EndpointFlags,
} from './endpoints.js';
import type { Invocation } from './invocation.js';

interface HandoverFlags extends EndpointFlags {
  readonly to: string;
  readonly all?: boolean;
  readonly force?: boolean;
  readonly apply?: boolean;
}

function readShard(text: string): number {
  if (!/^\d{1,4}$/.test(text)) throw new InvalidArgumentError('It must be a shard number.');
  return Number(text);
}

export function addHandoverCommand(cli: Command, invocation: Invocation): void {
  addEndpointOptions(
    cli
      .command('handover')
      .description('make another region the leader of a strong shard, or of all')
      .argument('[shard]', 'shard number', readShard),
  )
    .requiredOption('--to <region>', 'the region that becomes the leader')
    .option('--all', 'all strong shards, one after another; rejected while a region is out of contact')
    .option('--force', 'do not wait for the current leader; for a leader that does not respond')
    .option('--apply', 'make the change; without it, only show the current leader')
    .action((shard: number | undefined, flags: HandoverFlags) =>
      invocation.run((output) => {
        if (flags.all !== true) {
          if (shard === undefined) throw usage('name a shard, or add --all for all strong shards');
          return handOverShard(shard, flags, output);
        }
        if (shard !== undefined) throw usage('--all takes no shard number');
        if (flags.force === true) throw usage('--all does not take --force: it needs the current leaders');
        return handOverAllShards(flags, output);
      }),
    );
}

async function handOverShard(shard: number, flags: HandoverFlags, output: Output): Promise<ExitCode> {
  const region = await connectRegion({ ...flags, region: flags.region ?? flags.to });
  const { to, force = false, apply = false } = flags;
  const done = await handOver(region, { shard, to, force, dryRun: !apply });
  output.answer(done, () => {
    output.say(`shard ${done.shard}: leader ${done.leader ?? 'none'}, epoch ${done.epoch || 'none'}`);
    if (!done.applied) output.say(done.leader === to ? 'nothing to change' : dryRunNote);
  });
  return exitCodes.ok;
}

async function handOverAllShards({ to, apply = false, ...flags }: HandoverFlags, output: Output) {
  const regions = await connectRegions(flags);
  let progress: string | Progress = 'checking the regions';
  const onProgress = (done: number, total: number): void => {
    progress = { text: `${done} of ${total} shards`, done, total };
  };
  const shards = await withProgress(
    output,
    () => progress,
    () => handOverAll(chooseRegion(regions, to), regions, { dryRun: !apply, onProgress }),
  );
  output.answer({ to, applied: apply, shards }, () => {
    if (shards.length === 0) output.say(`${to} leads all strong shards already`);
    else if (apply) output.say(`${to} is now the leader of ${shards.length} more strong shards`);
    else {
      for (const { shard, leader } of shards) output.say(`shard ${shard}: leader ${leader ?? 'none'}`);
      output.say(dryRunNote);
    }
  });
  return exitCodes.ok;
}

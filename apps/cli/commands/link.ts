import { Argument, type Command } from 'commander';
import type { LinkStatus } from '@atoll/devstack/faults/region-link.js';
import type * as devstackLinks from '@atoll/devstack/links.js';
import type { RunningStack } from '@atoll/devstack/dev-stack.js';
import { exitCodes } from '../terminal/exit.js';
import type { Output } from '../terminal/output.js';
import type { Table } from '../terminal/table.js';
import { addEndpointOptions, requireStack, type EndpointFlags } from './endpoints.js';
import { readCount, type Invocation } from './invocation.js';

interface LinkFlags extends EndpointFlags {
  readonly oneWay?: boolean;
  readonly jitter?: number;
}

/** `atoll link`: the links of the development stack that runs on this machine. */
export function addLinkCommands(cli: Command, invocation: Invocation): void {
  const link = cli
    .command('link')
    .description('cut, heal and delay the links between the regions of the development stack');
  const ofLink = (name: string, description: string): Command =>
    addEndpointOptions(link.command(name).description(description), { withRegion: false });
  const oneWay = ['--one-way', 'only the traffic from the first region to the second'] as const;

  ofLink(
    'cut',
    'cause a network partition between two regions, or between one region and all others; the traffic waits until the link is healed',
  )
    .argument('<from>', 'region')
    .argument('[to]', 'region; default: all others')
    .option(...oneWay)
    .action((from: string, to: string | undefined, flags: LinkFlags) =>
      invocation.run(async (output) => {
        const { stack, links } = await openLinks(flags);
        await links.cutBetween(stack, from, to, flags.oneWay);
        return report(output, `cut ${from}${arrow(flags)}${to ?? allOthers}`);
      }),
    );
  ofLink('heal', 'heal the link between two regions, all links of one region, or all links')
    .argument('[from]', 'region')
    .argument('[to]', 'region')
    .action((from: string | undefined, to: string | undefined, flags: LinkFlags) =>
      invocation.run(async (output) => {
        const { stack, links } = await openLinks(flags);
        if (from === undefined) {
          await links.healAll(stack);
          return report(output, 'healed all links');
        }
        await links.healBetween(stack, from, to);
        return report(output, `healed ${from}<->${to ?? allOthers}`);
      }),
    );
  ofLink('delay', 'set the delay between two regions')
    .argument('<from>', 'region')
    .argument('<to>', 'region')
    .option(...oneWay)
    .addArgument(new Argument('<millis>', 'delay in each direction, in milliseconds').argParser(readCount))
    .option('--jitter <millis>', 'maximum additional random delay', readCount)
    .action((from: string, to: string, millis: number, flags: LinkFlags) =>
      invocation.run(async (output) => {
        const { stack, links } = await openLinks(flags);
        const delay = { oneWayMillis: millis, jitterMillis: flags.jitter ?? 0 };
        for (const { link: one, direction } of links.linksBetween(stack, from, to, flags)) {
          await one.setDelay(direction === 'both' ? delay : { ...delay, direction });
        }
        return report(output, `${from}${arrow(flags)}${to} has a delay of ${millis} ms`);
      }),
    );
  ofLink('list', 'state of the links').action((flags: LinkFlags) =>
    invocation.run(async (output) => {
      const { stack, links } = await openLinks(flags);
      const statuses = await Promise.all(links.pairsOf(stack).map((pair) => stack.link(...pair).status()));
      output.answer(statuses, () => output.table(linkTable(statuses, stack.descriptor.hasServers)));
      return exitCodes.ok;
    }),
  );
}

const allOthers = 'all others';

interface OpenLinks {
  readonly stack: RunningStack;
  readonly links: typeof devstackLinks;
}

async function openLinks(flags: LinkFlags): Promise<OpenLinks> {
  return { stack: await requireStack(flags), links: await import('@atoll/devstack/links.js') };
}

function arrow({ oneWay }: LinkFlags): string {
  return oneWay === true ? '->' : '<->';
}

function report(output: Output, done: string): number {
  output.answer({ done }, () => output.say(done));
  return exitCodes.ok;
}

/** @param hasTraffic false for regions in memory, which have no connections to count */
function linkTable(links: readonly LinkStatus[], hasTraffic: boolean): Table {
  const traffic = hasTraffic ? ['connections', 'queued bytes', 'bytes sent', 'bytes received'] : [];
  return {
    columns: ['link', 'state', 'delay ms', ...traffic],
    rows: links.map(({ from, to, cut, delayMillis, connections, queuedBytes, bytes }) => [
      `${from}->${to}`,
      cut === undefined ? 'up' : `cut (${cut.direction}, ${cut.mode})`,
      `${delayMillis['from-to'].oneWayMillis}`,
      ...(hasTraffic ? [connections, queuedBytes, bytes.forward, bytes.back].map(String) : []),
    ]),
  };
}

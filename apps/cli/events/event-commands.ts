import type { Command } from 'commander';
import { publishType, type RegionClient } from '@atoll/client/admin';
import { addEndpointOptions, connectRegion, type EndpointFlags } from '../commands/endpoints.js';
import type { Invocation } from '../commands/invocation.js';
import { exitCodes, usage } from '../terminal/exit.js';
import type { Output } from '../terminal/output.js';
import { formatEntity } from '../terminal/printable.js';
import { withProgress } from '../terminal/progress.js';

interface PublishFlags extends EndpointFlags {
  readonly withoutPurged?: boolean;
}

export function addEventCommands(cli: Command, invocation: Invocation): void {
  addEndpointOptions(
    cli
      .command('publish')
      .description('send the current state of all entities of a type to its public topic, in one region')
      .argument('<type>'),
  )
    .option('--without-purged', 'accept that the deletes of purged entities are not sent again')
    .action((type: string, flags: PublishFlags) =>
      invocation.run(async (output) => publish(await connectRegion(flags), type, flags, output)),
    );

  cli
    .command('asyncapi')
    .description('print the AsyncAPI document of the public topics of a schema')
    .argument('[schema]', 'TypeScript or JavaScript; default: atoll.config.ts in this directory')
    .option('--deployment <name>', 'ATOLL_DEPLOYMENT of the regions, which is part of the names of topics')
    .action((given: string | undefined, { deployment }: { readonly deployment?: string }) =>
      invocation.run(async (output) => {
        const { loadSchema, requireSchema } = await import('../dev/schema.js');
        const { describeTopics } = await import('./describe-topics.js');
        const types = (await loadSchema(requireSchema(given))).types.filter((type) => type.publish);
        if (types.length === 0)
          throw usage('the schema publishes no type; add publish: { fields: […] } to one');
        const document = describeTopics(types, deployment);
        output.answer(document, () => output.say(JSON.stringify(document, null, 2)));
        return exitCodes.ok;
      }),
    );
}

async function publish(
  client: RegionClient,
  type: string,
  flags: PublishFlags,
  output: Output,
): Promise<number> {
  const { region } = client;
  const damaged: string[] = [];
  let entities = 0;
  let actor: string | undefined;
  const progress = (): string => `${entities} entities were added to the outbox`;
  const hasOneActor = await withProgress(output, progress, async () => {
    for await (const page of publishType(client, type, flags)) {
      if (page.actor !== (actor ??= page.actor)) return false;
      entities += page.entities;
      damaged.push(...page.damaged);
    }
    return true;
  });
  // The records of a new database must be complete by themselves.
  if (!hasOneActor) return publish(client, type, flags, output);
  output.answer({ region, type, actor, entities, damaged }, () => {
    output.say(`${region}: ${entities} entities of ${type} were added to the outbox, as actor ${actor}`);
    for (const id of damaged)
      output.say(
        `${formatEntity({ type, id })} is damaged, and will be published when it is repaired: follow the runbook atoll-regions-differ`,
      );
  });
  return damaged.length === 0 ? exitCodes.ok : exitCodes.failedCheck;
}

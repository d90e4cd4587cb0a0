import type { Command } from 'commander';
import { portBaseDefault } from './commands/running-stack.js';
import { exitCodes } from './terminal/exit.js';

const intro = `# Command line

\`atoll\` runs regions on your machine, reads and changes data, and operates deployed regions. In a project that has [installed](../install.md#in-your-project) \`@atoll/cli\`, start it with \`pnpm exec atoll\` or \`npx --no -- atoll\`. Keep the \`--no\`: without it, an unrelated package of that name could be downloaded. In this repository, use \`node bin/atoll.js\`. Hints show commands in the form that you used, except in JSON results.

## Which regions

By default, commands go to the regions that \`atoll dev\` runs on this machine. For deployed regions, pass the file that [\`atoll init\`](../operating/deployment.md) wrote, or the URL of each region:

\`\`\`
atoll status --settings deployment/operator.yaml
atoll status --endpoint us=https://us.example.org eu=https://eu.example.org --token TOKEN
\`\`\`

| option | meaning | environment variable |
| --- | --- | --- |
| \`--settings <file>\` | YAML with \`endpoints\`, \`deployment\`, \`tokenFile\` and \`ca\`. The other options override it | \`ATOLL_OPERATOR_SETTINGS\` |
| \`--endpoint <region=url...>\` | The regions and their URLs | \`ATOLL_ENDPOINTS\`, separated by semicolons |
| \`--deployment <name>\` | The intended deployment. Any other deployment rejects the command | \`ATOLL_DEPLOYMENT\` |
| \`--token <token>\` | The access token. \`-\` reads it from standard input | \`ATOLL_TOKEN\` |
| \`--region <name>\` | The region that gets the request. Default: the first | |
| \`--port-base <port>\` | The first port of \`atoll dev\`. Default: ${portBaseDefault} | |

With \`--endpoint\`, the file in \`ATOLL_OPERATOR_SETTINGS\` is not used, so its token reaches no other address. Pass it as \`--settings\` instead.

Set \`ATOLL_DEPLOYMENT\` wherever you set \`ATOLL_ENDPOINTS\`. Otherwise a wrong URL can send a command that was meant for staging to production.

Use the [admin address](../operating/load-balancers.md#two-addresses) of each region, which responds even while the region is not ready.

## In the image

The image contains the operator commands, so you can run them without a network route to the regions. Pass the token on standard input, where process lists and audit logs do not show it:

\`\`\`
kubectl exec -i deployment/atoll -- atoll status --token - < deployment/secrets/admin-token
docker exec -i CONTAINER atoll status --token - < deployment/secrets/admin-token
\`\`\`

The command finds the regions in the settings of the container. If they do not use the default ports, list them with \`--endpoint\`. It shares the container's memory and CPU with the region, so run a large \`import\`, \`export\` or \`undo\` elsewhere.

## While you develop

\`atoll dev\` runs all regions in memory. With \`--servers\`, each region has its own process, Postgres and Kafka. When you edit the schema, it restarts the regions and keeps their data. When it stops, it deletes the data, unless you run \`atoll dev --servers --persist DIRECTORY\`.

\`--latency\` sets the delay between regions. The default, \`global\`, adds the round trips between Virginia (us), Ireland (eu) and Singapore (ap). \`none\` adds no delay. For your own delays, pass a JSON file, in which \`us->eu\` would set only one direction:

\`\`\`json
{ "default": { "oneWayMillis": 60, "jitterMillis": 3 }, "links": { "us<->eu": { "oneWayMillis": 40 } } }
\`\`\`

With \`--inspect eu\`, you can attach a Node debugger at \`127.0.0.1:${portBaseDefault + 70}\`. So can every other user of the machine, who can then run code as you.

## Output

With \`--output json\`, a command prints one JSON document, or one line of JSON per result if it streams. Progress and errors go to standard error. In text output, an id is a JSON string if it has a line break or unusual spaces.

| exit code | meaning |
| --- | --- |
| ${exitCodes.ok} | Success |
| ${exitCodes.failedCheck} | A check failed, the command skipped a part of its work, or an unexpected error occurred |
| ${exitCodes.usage} | Wrong arguments |
| ${exitCodes.unreachable} | A region or process does not respond or serve, or is partitioned from others |
| ${exitCodes.rejected} | A precondition does not hold |
| ${exitCodes.notConverged} | Not complete yet: run the command again later |

## Commands

\`--help\` after a command lists all its options. A command that is shown with \`[--apply]\` only reports what it would change, unless you add that option. The exception is \`import\`, which needs it only with \`--mirror\`.

<!-- Generated from the CLI. \`npm run test:one -- apps/cli/cli.spec.ts -u\` updates it. -->
`;

/** The text of docs/reference/cli.md: all commands with their arguments and mandatory options. */
export function renderCliReference(cli: Command): string {
  return [intro, ...itemsOf(cli, 'atoll'), ''].join('\n');
}

function itemsOf(command: Command, path: string): readonly string[] {
  return command.commands.flatMap((one) => {
    const name = `${path} ${one.name()}`;
    // A command with subcommands, and neither arguments nor options, does nothing itself.
    const isGroup = one.commands.length > 0 && one.registeredArguments.length + one.options.length === 0;
    return [...(isGroup ? [] : [itemOf(one, name)]), ...itemsOf(one, name)];
  });
}

function itemOf(command: Command, name: string): string {
  const usage = [
    name,
    ...command.registeredArguments.map((one) => (one.required ? `<${one.name()}>` : `[${one.name()}]`)),
    ...command.options.filter(({ mandatory }) => mandatory).map(({ flags }) => flags.replace(/^-\w, /, '')),
    ...(command.options.some(({ long }) => long === '--apply') ? ['[--apply]'] : []),
  ];
  return `- \`${usage.join(' ')}\`: ${command.description()}.`;
}

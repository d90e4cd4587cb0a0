import type { Argument, Command, Option } from 'commander';
import { portBaseDefault } from './commands/running-stack.js';
import { exitCodes } from './terminal/exit.js';

const intro = `# Command line

In a project that has [installed](../../README.md#install) \`@atoll/cli\`, start the CLI with \`npx --no -- atoll\`. Without \`--no\`, a missing program is downloaded, and that package is not ours. In this repository, start it with \`node bin/atoll.js\`; without \`--config\`, its \`dev\` uses the schema of the tour. [The image of a region](../operating/deployment.md#atoll-in-the-image) has it too. This reference calls the CLI \`atoll\`.

## Which regions

Commands send their requests to the development stack that runs on this machine (\`atoll dev\`). For deployed regions, name the file of [\`atoll init\`](../operating/deployment.md), or each region with its URL:

\`\`\`
atoll status --settings deployment/operator.yaml
atoll status --endpoint us=https://us.example.org eu=https://eu.example.org --token TOKEN
\`\`\`

| option | what | default |
| --- | --- | --- |
| \`--settings <file>\` | YAML with \`endpoints\` (a URL or a list of them per region), \`deployment\`, \`tokenFile\` and \`ca\`. The options below override it | \`ATOLL_OPERATOR_SETTINGS\`, unless \`--endpoint\` or \`ATOLL_ENDPOINTS\` names the regions |
| \`--endpoint <region=url...>\` | regions and their URLs. Of several URLs for one region, a command uses the first that responds | \`ATOLL_ENDPOINTS\`, separated by semicolons |
| \`--deployment <name>\` | the deployment of the regions | \`ATOLL_DEPLOYMENT\`, else the deployment that responds first |
| \`--token <token>\` | bearer token; \`-\` reads it from standard input | the \`tokenFile\` of \`--settings\`, else \`ATOLL_TOKEN\`, else the \`tokenFile\` of \`ATOLL_OPERATOR_SETTINGS\` |
| \`--region <name>\` | the region that gets the request | the first region |
| \`--port-base <port>\` | first port of the development stack | \`${portBaseDefault}\` |

Each request names its region and deployment. If a URL leads to another region or deployment, the request is rejected, and the command ends with exit code 2. Set \`ATOLL_DEPLOYMENT\` wherever you set \`ATOLL_ENDPOINTS\`: without it, a command notices another deployment only if it asks two regions. With \`--port-base\` or \`--settings\`, a command ignores both variables.

## While you develop

\`atoll dev\` runs all regions in the memory of one process, so their data is lost when it stops. With \`--servers\`, each region has its own process, Postgres and Kafka.

It watches the schema, and the files that it imports from outside \`node_modules\`. After a change it restarts the regions, and keeps the data and the state of the links. A killed region gets the change when it is started. If the schema does not load, or [cannot read the stored events](../operating/deploys.md), the CLI says why, and the regions keep the earlier one.

With \`--inspect eu\`, a debugger for Node can attach to eu at \`127.0.0.1:${portBaseDefault + 70}\`, also after a restart. Further processes of eu have the next ports. In memory, a breakpoint stops all regions. Breakpoints work in the sources of the schema, such as a value schema or a \`merge\` function. Every user of the machine can attach, and can then run code as you.

## Values

A value on the command line has the type that its field declares. For a string, \`--set title=2024\` sends "2024"; for a number, \`--set price=12.5\` sends 12.5. A field without a value schema takes JSON, and anything else as a string. Elements of sets are strings unless the set declares their type: \`addWinsSet(z.int())\`. A value in double quotes is always a string: \`--set 'note="36"'\`.

## Output

With \`--output json\`, standard output contains one JSON document, or one line of JSON per result for \`export\`, \`undo\`, \`watch\` and \`--watch\`. Progress and errors go to standard error.

| exit code | meaning |
| --- | --- |
| ${exitCodes.ok} | success |
| ${exitCodes.failedCheck} | a check failed, or an unexpected error |
| ${exitCodes.usage} | wrong arguments |
| ${exitCodes.unreachable} | a region does not respond or is partitioned from others, or too few regions respond |
| ${exitCodes.rejected} | rejected: a precondition does not hold |
| ${exitCodes.notConverged} | not complete yet: run the command again later |

\`import\` ends with ${exitCodes.failedCheck} if [lines were rejected](../guides/moving-in-and-out.md), and \`undo\` if [something was skipped or left](../guides/point-in-time.md#undo).

\`status\` ends with ${exitCodes.failedCheck} if the regions have [forked](../operating/runbooks/atoll-fork.md), or one that serves reports a problem. It ends with ${exitCodes.unreachable} also if a region or one of its processes does not serve. It ends with ${exitCodes.notConverged} if an [unfinished operation](../operating/runbooks/unfinished-operation.md) does harm, or a region still joins or starts.

\`handover\`, \`region\`, \`type move\` and \`escrow\` change how the regions work together. Without \`--apply\` they only show what would change.

This reference is generated from the CLI. To update it, run \`npm run test:one -- apps/cli/cli.spec.ts -u\`.

## Commands

\`--help\` after a command explains its options, and shows their defaults.
`;

/** Options that the introduction explains. */
const common: ReadonlySet<string> = new Set(['--port-base', '--endpoint', '--token', '--region']);

/** In a command without endpoints, `--settings` and `--deployment` have another meaning. */
function isCommon({ long = '' }: Option, { options }: Command): boolean {
  const hasEndpoints = options.some((one) => one.long === '--endpoint');
  return common.has(long) || (hasEndpoints && ['--settings', '--deployment'].includes(long));
}

/** The text of docs/reference/cli.md: all commands with their options. */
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
  const usage = [name, ...command.registeredArguments.map(argumentText)].join(' ');
  const options = command.options.filter((option) => !isCommon(option, command)).map(optionText);
  return [`- **\`${usage}\`**: ${command.description()}.`, ...options].join(' ');
}

function argumentText(argument: Argument): string {
  return argument.required ? `<${argument.name()}>` : `[${argument.name()}]`;
}

function optionText({ flags, mandatory }: Option): string {
  return mandatory ? `\`${flags}\`` : `\`[${flags}]\``;
}

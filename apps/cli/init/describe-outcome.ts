import { join } from 'node:path';
import { quoteArgument } from '../terminal/spelling.js';
import type { InitRequest } from './init-request.js';
import { grpcPort } from './templates.js';
import type { InitOutcome } from './write-deployment.js';

/** A sentence, and the lines below it. */
type Step = readonly string[];

/** Describes the files that `atoll init` has written, and the steps that are left, in their order. */
export function describeOutcome(request: InitRequest, outcome: InitOutcome): string {
  const { deployment, regions, created, changed } = outcome;
  const steps = [...fillSteps(request, outcome), ...deploySteps(request, outcome)];
  return [
    `${request.dir} has the deployment ${deployment}, with the regions ${regions.join(', ')}.`,
    ...(created.length > 0 ? [`New files: ${created.length}.`] : []),
    ...(changed.length > 0 ? ['Changed:', ...changed.map((path) => `  ${path}`)] : []),
    ...(created.length + changed.length === 0 ? ['Nothing was changed.'] : []),
    ...(steps.length > 0 ? ['', 'Left to do, in this order:'] : []),
    ...steps.flatMap(([sentence, ...lines], index) => [
      '',
      `${index + 1}. ${sentence}`,
      ...lines.map((line) => `     ${line}`),
    ]),
  ].join('\n');
}

function fillSteps({ dir }: InitRequest, { unfilled, withoutDatabase }: InitOutcome): readonly Step[] {
  const files = Object.entries(unfilled).map(([path, values]) => `${path}: ${values.join(', ')}`);
  const [region] = Object.values(unfilled)
    .flat()
    .map((value) => value.split('.')[1]);
  const addresses = [
    'Fill in these addresses:',
    ...files,
    'This command does it for a region, and adds the host to its certificate. After editing by hand, run it without addresses.',
    `atoll init --dir ${quoteArgument(dir)} --kafka ${region}=HOST:9092 --admin-host ${region}=HOST`,
  ];
  const databases = [
    'Create an empty database and a role that owns it. Write postgres://ROLE:PASSWORD@HOST/DATABASE?sslmode=verify-full into:',
    ...withoutDatabase.map((one) => join(dir, one, 'secrets', 'postgres-url')),
  ];
  return [...(files.length > 0 ? [addresses] : []), ...(withoutDatabase.length > 0 ? [databases] : [])];
}

function deploySteps(request: InitRequest, outcome: InitOutcome): readonly Step[] {
  const { dir, named, adds } = request;
  const operator = `--settings ${quoteArgument(join(dir, 'operator.yaml'))}`;
  const status = `atoll status ${operator}`;
  const isBeforeStart = !adds && (named.length > 0 || outcome.withoutDatabase.length > 0);
  if (!adds && !isBeforeStart) {
    const deploy = [
      'Deploy the changed files. A process reloads its certificate automatically; addresses need a restart.',
    ];
    return outcome.changed.length > 0 ? [deploy] : [];
  }
  const starting = adds ? named : outcome.regions;
  const running = outcome.regions.filter((region) => !starting.includes(region));
  const settingsOf = (region: string): string =>
    `--settings ${quoteArgument(join(dir, region, 'settings.yaml'))}`;
  const build = [
    'Write the snapshot of your schema, which you commit, and build the schema:',
    'atoll schema update',
    ...starting.map((region) => `atoll build --out ${quoteArgument(join(dir, region, 'atoll.config.js'))}`),
  ];
  const check = [
    'Set kafkaTls in the settings, and kafkaSasl if Kafka needs a login. Then check the deployment, on a machine that reaches its servers:',
    ...starting.map((region) => `atoll doctor ${settingsOf(region)}`),
  ];
  const start = [
    `Start ${starting.join(' and ')}${adds ? ' only now' : ', in any order'}. Use the Helm chart or the image, or start each process with:`,
    ...starting.map(
      (region) =>
        `ATOLL_ADVERTISE=ITS_HOST:${grpcPort} node node_modules/@atoll/region/dist/bundle/main.js ${settingsOf(region)}`,
    ),
  ];
  const confirm = ['Wait until every region is ready:', status];
  const keep = [
    `Keep a copy of each folder "secrets" in a safe place. Git ignores them. Services use ${join(dir, 'secrets', 'service-token')}.`,
  ];
  if (!adds) return [build, check, start, confirm, keep];
  return [
    [
      `Start the Kafka cluster of ${starting.join(' and ')}. Every region must reach it, and may need a login for it.`,
    ],
    build,
    ...running.map((region) => [
      `Deploy ${join(dir, region)} with its secrets, and restart the processes of ${region} one after another.`,
    ]),
    check,
    start,
    confirm,
    [
      'If it should vote on strong writes, make it a voter:',
      ...starting.map((region) => `atoll region add ${region} --voter --apply ${operator}`),
    ],
    keep,
  ];
}

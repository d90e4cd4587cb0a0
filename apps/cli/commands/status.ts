import type { Command } from 'commander';
import { NoResponse, RequestRefused } from '@atoll/client';
import {
  deploymentProblemOf,
  incompatibilitiesOf,
  isCutOff,
  readLinks,
  readMembers,
  readTopology,
  unfinishedOperations,
  withSettingsCompared,
  type LinkInfo,
  type RegionClient,
  type StrongMembers,
  type Topology,
  type UnfinishedOperation,
} from '@atoll/client/admin';
import { exitCodes } from '../terminal/exit.js';
import { pause, type Output } from '../terminal/output.js';
import { describeMembership } from './region.js';
import { addEndpointOptions, connectRegions, type EndpointFlags } from './endpoints.js';
import type { Invocation } from './invocation.js';

interface StatusFlags extends EndpointFlags {
  readonly watch?: boolean;
}

const watchIntervalMillis = 1_000;

export function addStatusCommand(program: Command, invocation: Invocation): void {
  addEndpointOptions(
    program.command('status').description('state of the regions and of the replication between them'),
    {
      withRegion: false,
    },
  )
    .option('--watch', 'repeat every second until Ctrl-C')
    .action((flags: StatusFlags) =>
      invocation.run(async (output) => {
        const regions = await connectRegions(flags);
        while (!output.readerGone.aborted) {
          const answers = withContacts(withAllOperations(await Promise.all(regions.map(statusOf))));
          const asText = (): void => show(answers, output);
          if (flags.watch !== true) {
            output.answer(answers, asText);
            if (answers.some(hasForked)) return exitCodes.failedCheck;
            const areConnected = answers.every(
              (answer) => answer.up && !isDown(answer) && answer.cutOffFrom.length === 0,
            );
            if (!areConnected) return exitCodes.unreachable;
            const problems = topologiesOf(answers).flatMap((topology) => topology.problems);
            if (problems.some(({ severity }) => severity === 'error')) return exitCodes.failedCheck;
            return operationsOf(answers).some(({ harmful }) => harmful)
              ? exitCodes.notConverged
              : exitCodes.ok;
          }
          output.each(answers, asText);
          await pause(output, watchIntervalMillis);
        }
        return exitCodes.ok;
      }),
    );
}

interface RunningStatus {
  readonly region: string;
  readonly up: true;
  readonly topology: Topology;
  readonly links: readonly LinkInfo[];
  /** `undefined` while the database of the region does not respond. */
  readonly strong: StrongMembers | undefined;
}
interface DownStatus {
  readonly region: string;
  readonly up: false;
  readonly error: string;
}
type RegionStatus =
  | DownStatus
  | (RunningStatus & {
      /** Regions that respond, but exchange no heartbeats with this one, in at least one direction. */
      readonly cutOffFrom: readonly string[];
    });

function hasForked(answer: RegionStatus): boolean {
  if (!answer.up) return false;
  const { forks, stoppedStreams } = answer.topology;
  return forks.length > 0 || stoppedStreams.some(({ reason }) => reason === 'fork');
}

/** Without a database that it may use, a region sends no heartbeats. */
function isDown(answer: RunningStatus | DownStatus): boolean {
  return !answer.up || answer.strong === undefined || ['checking', 'stopped'].includes(answer.topology.state);
}

function topologiesOf(answers: readonly (RunningStatus | DownStatus)[]): readonly Topology[] {
  return answers.flatMap((answer) => (answer.up ? [answer.topology] : []));
}

function operationsOf(answers: readonly (RunningStatus | DownStatus)[]): readonly UnfinishedOperation[] {
  return unfinishedOperations(topologiesOf(answers));
}

function withAllOperations(
  answers: readonly (RunningStatus | DownStatus)[],
): readonly (RunningStatus | DownStatus)[] {
  const all = topologiesOf(answers);
  return answers.map((answer) =>
    answer.up ? { ...answer, topology: withSettingsCompared(answer.topology, all) } : answer,
  );
}

function withContacts(answers: readonly (RunningStatus | DownStatus)[]): readonly RegionStatus[] {
  const operations = operationsOf(answers);
  const down = new Set(answers.filter(isDown).map(({ region }) => region));
  const silent = new Set(
    answers.flatMap((answer) => {
      // A process without shards receives no heartbeats.
      if (!answer.up || answer.topology.owned.length === 0) return [];
      return answer.links
        .filter((link) => link.incompatibleVersion === null && isCutOff(answer.region, link, operations))
        .map((link) => pair(link, answer));
    }),
  );
  return answers.map((answer) => {
    if (!answer.up) return answer;
    const others = isDown(answer) ? [] : answer.links.filter((link) => !down.has(link.region));
    const cutOff = others.filter((link) => silent.has(pair(link, answer)) || silent.has(pair(answer, link)));
    return { ...answer, cutOffFrom: cutOff.map(({ region }) => region) };
  });
}

interface Named {
  readonly region: string;
}
function pair(from: Named, to: Named): string {
  return `${from.region}->${to.region}`;
}

async function statusOf(client: RegionClient): Promise<RunningStatus | DownStatus> {
  const { region } = client;
  try {
    const [topology, links, strong] = await Promise.all([
      readTopology(client),
      readLinks(client),
      readMembers(client).catch((error: unknown) => {
        if (error instanceof RequestRefused && error.code === 'unavailable') return undefined;
        throw error;
      }),
    ]);
    return { region, up: true, topology, links, strong };
  } catch (error) {
    if (error instanceof NoResponse) return { region, up: false, error: error.message };
    throw error;
  }
}

function show(answers: readonly RegionStatus[], output: Output): void {
  output.table({
    columns: ['region', 'state', 'actor', 'shards owned', 'pending', 'quarantined'],
    rows: answers.map((answer) => {
      if (!answer.up) return [answer.region, 'unreachable'];
      const { isolated, clock, actor, owned, shards, pending, quarantined } = answer.topology;
      const state = [
        describeState(answer.topology),
        ...(answer.strong === undefined && answer.topology.state === 'serving'
          ? ['its database does not respond']
          : []),
        ...(isolated ? ['cannot reach its Kafka'] : []),
        ...(answer.cutOffFrom.length > 0 ? [`cut off from ${answer.cutOffFrom.join(', ')}`] : []),
        ...(clock.isTrusted ? [] : [`refuses writes: its clock is ${describeOffset(clock.disagreements)}`]),
      ].join(', ');
      return [
        answer.region,
        state,
        actor,
        `${owned.length} of ${shards}`,
        String(pending),
        String(quarantined),
      ];
    }),
  });
  for (const answer of answers) {
    const problem = answer.up ? answer.topology.problem : null;
    if (problem !== null) output.say(`\n${answer.region} is not ready: ${problem}`);
    for (const found of answer.up ? answer.topology.problems : []) {
      const { text, detail } = deploymentProblemOf(answer.region, found);
      output.say(`\n${found.severity}: ${text}\n  to repair it: ${detail}`);
    }
    for (const { detail } of answer.up ? answer.topology.forks : [])
      output.say(`\nThe regions have forked: ${detail}. Follow the runbook atoll-fork.`);
    for (const { dot, advice } of answer.up ? answer.topology.stoppedStreams : [])
      output.say(`\n${answer.region} stores nothing more of this stream, from ${dot} on: ${advice}`);
    for (const { type, name, ready, done, total } of answer.up ? answer.topology.indexes : [])
      if (!ready)
        output.say(`\n${answer.region} builds the index ${name} of ${type}: ${done} of ${total} entities`);
    for (const link of answer.up ? answer.links : [])
      for (const { text } of incompatibilitiesOf(answer.region, link)) output.say(`\n${text}`);
  }
  for (const operation of operationsOf(answers)) showOperation(operation, output);
  const members = answers.flatMap((answer) =>
    answer.up && answer.strong !== undefined ? [{ region: answer.region, strong: answer.strong }] : [],
  );
  if (members.some(({ strong }) => strong.shards.some(({ promised }) => promised !== ''))) {
    output.say();
    output.table({
      columns: ['region', 'members of strong shards', 'leader of', 'epochs', 'leaving members'],
      rows: members.map(({ region, strong }) => strongRow(strong, region)),
    });
  }
  const rows = linkRows(answers);
  if (rows.length === 0) return;
  output.say();
  output.table({
    columns: ['from', 'to', 'events not published', 'events not received', 'last heartbeat'],
    rows,
  });
  output.say();
}

function showOperation(operation: UnfinishedOperation, output: Output): void {
  const { summary, effect, doneIn, pendingIn, pendingShards, forward, back } = operation;
  const showList = (label: string, list: readonly (string | number)[]): void => {
    if (list.length > 0) output.say(`  ${label}: ${list.join(', ')}`);
  };
  const showSteps = (label: string, steps: UnfinishedOperation['forward'], without: string): void => {
    output.say(steps.length > 0 ? `  ${label}:` : `  ${without}`);
    for (const [index, { text, command }] of steps.entries())
      output.say(`    ${index + 1}. ${text}${command === null ? '' : `: ${command}`}`);
  };
  output.say(`\n${summary}. ${effect}`);
  showList('done in', doneIn);
  showList('not done in', pendingIn);
  showList('not ended in shards', pendingShards);
  showSteps('to finish it', forward, 'the regions finish it by themselves');
  showSteps('to undo it', back, 'it cannot be undone');
}

/**
 * A row per direction. The sender knows what it has not published, the receiver what it has not received. `?` if that region
 * does not respond.
 */
function linkRows(answers: readonly RegionStatus[]): readonly (readonly string[])[] {
  const linkOf = (at: string, other: string): LinkInfo | undefined => {
    const answer = answers.find(({ region }) => region === at);
    return answer?.up ? answer.links.find(({ region }) => region === other) : undefined;
  };
  const regions = new Set(
    answers.flatMap((answer) => [
      answer.region,
      ...(answer.up ? answer.links.map(({ region }) => region) : []),
    ]),
  );
  const directions = [...regions].flatMap((to) => [...regions].map((from) => ({ from, to })));
  return directions.flatMap(({ from, to }) => {
    const [sent, received] = [linkOf(from, to), linkOf(to, from)];
    if (sent === undefined && received === undefined) return [];
    const counts = [sent?.publishBacklog ?? '?', received?.behindHere ?? '?'].map(String);
    return [[from, to, ...counts, received === undefined ? '?' : describeHeartbeat(received)]];
  });
}

/** `ready`, `stopped`, `joining at step accept, waits for us` */
function describeState({ state, step, waitsFor, problem }: Topology): string {
  if (state === 'serving') return problem === null ? 'ready' : 'not ready';
  const waits = waitsFor.length > 0 ? `, waits for ${waitsFor.join(', ')}` : '';
  return `${state}${step === null ? '' : ` at step ${step}`}${waits}`;
}

function describeHeartbeat({ lastHeartbeatMillisAgo: ago }: LinkInfo): string {
  return ago === null ? 'never' : `${Math.round(ago)} ms ago`;
}

/** Epochs are shown with the number of shards in each: `2.1 × 3`. */
function strongRow({ shards, former, ...membership }: StrongMembers, region: string): readonly string[] {
  const epochs = new Map<string, number>();
  for (const { decided } of shards) epochs.set(decided, (epochs.get(decided) ?? 0) + 1);
  const leaders = shards.filter(({ leader }) => leader === region).length;
  const shown = [...epochs].sort().map(([epoch, count]) => `${epoch === '' ? 'none' : epoch} × ${count}`);
  const leaving = former.filter(({ retired }) => !retired);
  return [
    region,
    describeMembership(membership),
    `${leaders} of ${shards.length}`,
    shown.join(', '),
    leaving.map((one) => one.region).join(', '),
  ];
}

/** `12 s ahead of eu, 12 s ahead of ap` */
function describeOffset(disagreements: Topology['clock']['disagreements']): string {
  return disagreements
    .map(({ source, aheadMillis }) => {
      const seconds = Math.round(Math.abs(aheadMillis) / 1_000);
      return `${seconds} s ${aheadMillis > 0 ? 'ahead of' : 'behind'} ${source}`;
    })
    .join(', ');
}

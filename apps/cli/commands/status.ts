import type { Command } from 'commander';
import { AtollError, NoResponse, RequestRejected } from '@atoll/client';
import {
  deploymentProblemOf,
  describeProcesses,
  describeState,
  eventsNotReceived,
  incompatibilitiesOf,
  isConnecting,
  isPartitioned,
  isReplicating,
  problemsOf,
  processProblemsOf,
  readLinks,
  readVoters,
  readShards,
  readTopology,
  unexplainedFailure,
  unfinishedOperations,
  warningsOf,
  withSettingsCompared,
  type HealthProblem,
  type LinkInfo,
  type RegionClient,
  type ShardInfo,
  type VoterStatus,
  type Topology,
  type UnfinishedOperation,
} from '@atoll/client/admin';
import { exitCodeOf, exitCodes } from '../terminal/exit.js';
import { pause, type Output } from '../terminal/output.js';
import { storageTable } from '../terminal/storage-table.js';
import { describeMembership } from './region.js';
import { addEndpointOptions, connectRegions, type EndpointFlags } from './endpoints.js';
import type { Invocation } from './invocation.js';

interface StatusFlags extends EndpointFlags {
  readonly watch?: boolean;
}

const watchIntervalMillis = 1_000;

export function addStatusCommand(cli: Command, invocation: Invocation): void {
  addEndpointOptions(
    cli.command('status').description('state of the regions and of the replication between them'),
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
            return exitCodeFor(answers);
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
  readonly strong: VoterStatus | undefined;
  /** `undefined` likewise. */
  readonly shards: readonly ShardInfo[] | undefined;
}
interface DownStatus {
  readonly region: string;
  readonly up: false;
  /** `rejected`: it responds with an error, for example to a wrong token. */
  readonly state: 'unreachable' | 'rejected';
  readonly error: string;
  readonly exitCode: number;
}
type RegionStatus =
  | DownStatus
  | (RunningStatus & {
      /** Regions that respond, but exchange no heartbeats with this region, in at least one direction. */
      readonly partitionedFrom: readonly string[];
    });

/** 0 only if everything is known, and works. Warnings do not count. */
function exitCodeFor(answers: readonly RegionStatus[]): number {
  if (answers.some(hasForked)) return exitCodes.failedCheck;
  const running = answers.filter((answer) => answer.up);
  const failed = answers.find((answer) => !answer.up);
  if (failed) return failed.exitCode;
  if (running.some((answer) => isDown(answer) || answer.partitionedFrom.length > 0))
    return exitCodes.unreachable;
  const isUnfinished =
    operationsOf(answers).some(({ harmful }) => harmful) ||
    running.some(({ topology }) => topology.state === 'joining');
  if (isUnfinished) return exitCodes.notConverged;
  if (running.some(({ topology }) => !topology.ready || processProblemsOf(topology).length > 0))
    return exitCodes.unreachable;
  if (running.some(({ topology }) => isConnecting(topology))) return exitCodes.notConverged;
  const hasProblems = running.some(({ topology, links }) => problemsOf(topology, links).length > 0);
  return hasProblems ? exitCodes.failedCheck : exitCodes.ok;
}

function hasForked(answer: RegionStatus): boolean {
  if (!answer.up) return false;
  const { forks, stoppedStreams } = answer.topology;
  return forks.length > 0 || stoppedStreams.some(({ reason }) => reason === 'fork');
}

/** Whether a region is down for the other regions. Without a database that it may use, a region sends no heartbeats. */
function isDown(answer: RunningStatus | DownStatus): boolean {
  return !answer.up || answer.strong === undefined || !isReplicating(answer.topology);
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
      // A region without shards receives no heartbeats.
      if (!answer.up || answer.topology.servedShards === 0) return [];
      return answer.links
        .filter((link) => link.incompatibleVersion === null && isPartitioned(answer.region, link, operations))
        .map((link) => pair(link, answer));
    }),
  );
  return answers.map((answer) => {
    if (!answer.up) return answer;
    const others = isDown(answer) ? [] : answer.links.filter((link) => !down.has(link.region));
    const partitioned = others.filter(
      (link) => silent.has(pair(link, answer)) || silent.has(pair(answer, link)),
    );
    return { ...answer, partitionedFrom: partitioned.map(({ region }) => region) };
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
    const [topology, links, strong, shards] = await Promise.all([
      readTopology(client),
      readLinks(client),
      readVoters(client).catch(ignoreUnavailable),
      readShards(client).catch(ignoreUnavailable),
    ]);
    return { region, up: true, topology, links, strong, shards };
  } catch (error) {
    if (!(error instanceof AtollError) || error.code === 'wrong_region') throw error;
    const state = error instanceof NoResponse ? 'unreachable' : 'rejected';
    return { region, up: false, state, error: error.message, exitCode: exitCodeOf(error) };
  }
}

function ignoreUnavailable(error: unknown): undefined {
  if (error instanceof RequestRejected && error.code === 'unavailable') return undefined;
  throw error;
}

/** The placeholder for a number that is not known. */
const unknown = '?';

function regionRow(answer: RegionStatus): readonly string[] {
  if (!answer.up) return [answer.region, answer.state];
  const { topology, strong, partitionedFrom } = answer;
  const { isolated, clock, actor, servedShards, shards, processes, pending, quarantined } = topology;
  const state = [
    describeState(topology),
    ...(strong === undefined && topology.state === 'serving' ? ['its database does not respond'] : []),
    ...(isolated ? ['cannot reach its Kafka'] : []),
    ...(isConnecting(topology) ? ['still connects to its Kafka'] : []),
    ...(partitionedFrom.length > 0 ? [`partitioned from ${partitionedFrom.join(', ')}`] : []),
    ...(clock.isTrusted ? [] : [`rejects writes: its clock is ${describeOffset(clock.disagreements)}`]),
  ].join(', ');
  const counts = [pending ?? unknown, quarantined ?? unknown].map(String);
  return [
    answer.region,
    state,
    actor,
    describeProcesses(processes) ?? unknown,
    `${servedShards} of ${shards}`,
    ...counts,
  ];
}

/** Younger records are on their way. */
const outboxAgeMillisMin = 1_000;

/** The notes for which the row of a region has no room. */
function notesOf(answer: RegionStatus): readonly string[] {
  if (!answer.up)
    return [
      `${answer.region} ${answer.state === 'rejected' ? 'rejects the request' : 'is unreachable'}: ${answer.error}`,
    ];
  const { region, topology, links, partitionedFrom } = answer;
  const { problem, problems, forks, stoppedStreams, indexes, outbox } = topology;
  const sentence = ({ text, detail }: HealthProblem): string =>
    detail === undefined ? text : `${text}: ${detail}`;
  const building = isReplicating(topology) ? indexes.filter(({ ready }) => !ready) : [];
  // A region that is checking waits for calls too.
  const failed = links.filter(
    (link) =>
      unexplainedFailure(topology, link) !== null &&
      [...partitionedFrom, ...topology.waitsFor].includes(link.region),
  );
  return [
    ...(problem === null ? [] : [`${region} is not ready: ${problem}`]),
    ...processProblemsOf(topology).map(sentence),
    ...failed.map(({ failure }) => `${region} cannot call ${failure}`),
    ...problems
      .filter(({ severity }) => severity === 'error')
      .map((one) => `error: ${sentence(deploymentProblemOf(region, one))}`),
    ...warningsOf(topology).map((one) => `warning: ${sentence(one)}`),
    ...forks.map(({ detail }) => `The regions have forked: ${detail}. Follow the runbook atoll-fork.`),
    ...stoppedStreams.map(
      ({ dot, advice }) => `${region} stores nothing more of this stream, from ${dot} on: ${advice}`,
    ),
    ...(outbox && outbox.ageMillis >= outboxAgeMillisMin
      ? [
          `${region} has at least ${outbox.records} records in its outbox; the oldest has waited ${Math.round(outbox.ageMillis / 1_000)} s for Kafka`,
        ]
      : []),
    ...building.map(
      ({ type, name, done, total }) =>
        `${region} builds the index ${name} of ${type}: ${done} of ${total} entities`,
    ),
    ...links.flatMap((link) => incompatibilitiesOf(link).map(sentence)),
  ];
}

function showLargeEntities(answers: readonly RegionStatus[], output: Output): void {
  const rows = answers.flatMap((answer) =>
    (answer.up ? answer.topology.largeEntities : []).map(({ type, id, bytes, batchesPerMinute }) => [
      answer.region,
      `${type}/${id}`,
      String(Math.round(bytes / 1024)),
      String(batchesPerMinute),
    ]),
  );
  if (rows.length === 0) return;
  output.say('');
  output.table({ columns: ['region', 'costliest entities', 'KiB', 'batches per minute'], rows });
}

const inMemoryNote =
  'The data is in memory, and is lost when `atoll dev` stops. `atoll dev --servers` starts Postgres and Kafka.';

function show(answers: readonly RegionStatus[], output: Output): void {
  const topologies = topologiesOf(answers);
  if (topologies.some(({ inMemory }) => inMemory)) output.hint(`${inMemoryNote}\n`);
  output.table({
    columns: ['region', 'state', 'actor', 'processes', 'shards served', 'pending', 'quarantined'],
    rows: answers.map(regionRow),
  });
  for (const note of answers.flatMap(notesOf)) output.hint(`\n${note}`);
  for (const operation of operationsOf(answers)) showOperation(operation, output);
  showLargeEntities(answers, output);
  const voters = answers.flatMap((answer) =>
    answer.up && answer.strong !== undefined ? [{ topology: answer.topology, strong: answer.strong }] : [],
  );
  if (voters.some(({ strong }) => strong.shards.some(({ promised }) => promised !== ''))) {
    output.say();
    output.table({
      columns: ['region', 'voters of strong shards', 'leader of', 'epochs', 'leaving voters'],
      rows: voters.map(({ topology, strong }) => strongRow(strong, topology)),
    });
  }
  if (topologies.some(({ storage }) => storage)) {
    output.say();
    output.table(storageTable(topologies));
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
      output.hint(`    ${index + 1}. ${text}${command === null ? '' : `: ${command}`}`);
  };
  output.hint(`\n${summary}. ${effect}`);
  showList('done in', doneIn);
  showList('not done in', pendingIn);
  showList('not ended in shards', pendingShards);
  showSteps('to finish it', forward, 'the regions finish it by themselves');
  showSteps('to undo it', back, 'it cannot be undone');
}

/**
 * A row per direction. The sender knows what it has not published, and the receiver what it has not received, as long as heartbeats
 * arrive. Without them, the databases of both are compared.
 */
function linkRows(answers: readonly RegionStatus[]): readonly (readonly string[])[] {
  const running = new Map(answers.filter((answer) => answer.up).map((answer) => [answer.region, answer]));
  const linkOf = (at: string, other: string): LinkInfo | undefined =>
    running.get(at)?.links.find(({ region }) => region === other);
  const compared = (origin: string, receiver: string): number | undefined => {
    const [from, to] = [running.get(origin)?.shards, running.get(receiver)?.shards];
    return from && to && eventsNotReceived(origin, { from, to });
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
    const counts = [
      sent?.publishBacklog ?? unknown,
      received?.behindHere ?? compared(from, to) ?? unknown,
    ].map(String);
    return [[from, to, ...counts, received === undefined ? unknown : describeHeartbeat(received)]];
  });
}

function describeHeartbeat({ lastHeartbeatMillisAgo: ago }: LinkInfo): string {
  return ago === null ? 'never' : `${Math.round(ago)} ms ago`;
}

/** Epochs are shown with the number of shards in each: `2.1 × 3`. */
function strongRow(
  { shards, former, ...membership }: VoterStatus,
  { region, shards: all }: Topology,
): readonly string[] {
  const epochs = new Map<string, number>();
  for (const { decided } of shards) epochs.set(decided, (epochs.get(decided) ?? 0) + 1);
  const leaders = shards.filter(({ leader }) => leader === region).length;
  const shown = [...epochs].sort().map(([epoch, count]) => `${epoch === '' ? 'none' : epoch} × ${count}`);
  const leaving = former.filter(({ retired }) => !retired);
  return [
    region,
    describeMembership(membership),
    `${shards.length < all ? unknown : leaders} of ${all}`,
    [...shown, ...(shards.length < all ? [`${unknown} × ${all - shards.length}`] : [])].join(', '),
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

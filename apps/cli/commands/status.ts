import type { Command } from 'commander';
import { AtollError, NoResponse, RequestRejected } from '@atoll/client';
import {
  countLedShards,
  describeProcesses,
  describeState,
  describeVersions,
  diagnose,
  eventsNotReceived,
  hasMixedVersions,
  isConnecting,
  isReplicating,
  processProblemsOf,
  readLinks,
  readVoters,
  readShards,
  readTopology,
  unexplainedFailure,
  type Diagnosis,
  type Effect,
  type FailedRegion,
  type HealthProblem,
  type LinkInfo,
  type RegionClient,
  type RunningRegion,
  type ShardInfo,
  type VoterStatus,
  type Topology,
  type UnfinishedOperation,
} from '@atoll/client/admin';
import { exitCodeOf, exitCodes } from '../terminal/exit.js';
import { pause, type Output } from '../terminal/output.js';
import { formatEntity } from '../terminal/printable.js';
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
    cli
      .command('status')
      .description('what fails for users and why, and the state of the regions and their replication'),
    {
      withRegion: false,
    },
  )
    .option('--watch', 'repeat every second until Ctrl-C')
    .action((flags: StatusFlags) =>
      invocation.run(async (output) => {
        const regions = await connectRegions(flags);
        while (!output.readerGone.aborted) {
          const read = await Promise.all(regions.map(statusOf));
          const diagnosis = diagnose(read);
          const answers = read.map((answer) => withDiagnosis(answer, diagnosis));
          const asText = (): void => show(answers, diagnosis, output);
          if (flags.watch !== true) {
            output.answer(answers, asText);
            return exitCodeFor(answers, diagnosis);
          }
          output.each(answers, asText);
          await pause(output, watchIntervalMillis);
        }
        return exitCodes.ok;
      }),
    );
}

interface RunningStatus extends RunningRegion {
  /** `undefined` while the database of the region does not respond. */
  readonly shards: readonly ShardInfo[] | undefined;
}
interface DownStatus extends FailedRegion {
  readonly exitCode: number;
}
type RegionStatus = { readonly effects: readonly Effect[] } & (
  | DownStatus
  | (RunningStatus & {
      /** Regions that respond, but exchange no heartbeats with this region, in at least one direction. */
      readonly partitionedFrom: readonly string[];
    })
);

function withDiagnosis(answer: RunningStatus | DownStatus, diagnosis: Diagnosis): RegionStatus {
  const { region } = answer;
  const { reports } = diagnosis;
  const effects = diagnosis.effects.get(region) ?? [];
  if (!answer.up) return { ...answer, effects };
  const compared = reports.running.find((one) => one.region === region);
  return { ...answer, ...compared, effects, partitionedFrom: reports.partitionedFrom(region) };
}

/** 0 only if everything is known, and works. Warnings do not count. */
function exitCodeFor(answers: readonly RegionStatus[], { reports, causes, isElecting }: Diagnosis): number {
  if (causes.some(({ runbook }) => runbook === 'atoll-fork')) return exitCodes.failedCheck;
  const running = answers.filter((answer) => answer.up);
  const failed = answers.find((answer) => !answer.up);
  if (failed) return failed.exitCode;
  const isDown = running.some(({ strong, topology }) => strong === undefined || !isReplicating(topology));
  if (isDown || reports.silentLinks.length > 0) return exitCodes.unreachable;
  const isUnfinished =
    reports.operations.some(({ harmful }) => harmful) ||
    running.some(({ topology }) => topology.state === 'joining');
  if (isUnfinished) return exitCodes.notConverged;
  if (running.some(({ topology }) => !topology.ready || processProblemsOf(topology).length > 0))
    return exitCodes.unreachable;
  if (isElecting || running.some(({ topology }) => isConnecting(topology))) return exitCodes.notConverged;
  return causes.length > 0 ? exitCodes.failedCheck : exitCodes.ok;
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
  const { topology, strong, partitionedFrom, effects } = answer;
  const { isolated, clock, actor, servedShards, shards, processes, pending, quarantined } = topology;
  const state = [
    describeState(topology),
    ...(strong === undefined && topology.state === 'serving' ? ['its database does not respond'] : []),
    ...(isolated ? ['cannot reach its Kafka'] : []),
    ...(isConnecting(topology) ? ['is still connecting to its Kafka'] : []),
    ...(partitionedFrom.length > 0 ? [`partitioned from ${partitionedFrom.join(', ')}`] : []),
    ...(effects.includes('no-majority') ? ['no majority'] : []),
    ...(effects.includes('slow-writes') ? ['slow commits'] : []),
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
    describeVersions(topology),
  ];
}

/** Younger records are on their way. */
const outboxAgeMillisMin = 1_000;

/** The work in progress for which the row of a region has no room. */
function notesOf(answer: RegionStatus): readonly string[] {
  if (!answer.up) return [];
  const { region, topology, links } = answer;
  const { indexes, outbox, waitsFor } = topology;
  const building = isReplicating(topology) ? indexes.filter(({ ready }) => !ready) : [];
  const awaited = links.filter(
    (link) => waitsFor.includes(link.region) && unexplainedFailure(topology, link) !== null,
  );
  return [
    ...awaited.map(({ failure }) => `${region} cannot call ${failure}`),
    ...(outbox && outbox.ageMillis >= outboxAgeMillisMin
      ? [
          `${region} has at least ${outbox.records} records in its outbox; the oldest has waited ${Math.round(outbox.ageMillis / 1_000)} s for Kafka`,
        ]
      : []),
    ...building.map(({ type, name, done, total, waitsForSwitch }) =>
      waitsForSwitch
        ? `${region} builds the index ${name} of ${type} when the upgrade is finished, because it has totals`
        : `${region} is building the index ${name} of ${type}: ${done} of ${total} entities`,
    ),
  ];
}

/** The effect on users, and then each cause with its runbook. */
function showDiagnosis(
  { headline, furtherEffects, causes, warnings, reports }: Diagnosis,
  output: Output,
): void {
  output.say(headline);
  if (furtherEffects !== '') output.say(furtherEffects);
  const sentence = ({ text, detail }: HealthProblem): string => {
    if (detail === undefined) return text;
    return detail.includes('\n') ? `${text}:\n  ${detail.replaceAll('\n', '\n  ')}` : `${text}: ${detail}`;
  };
  // `showOperation` says more about an operation.
  const shown = causes.filter(({ runbook }) => runbook !== 'unfinished-operation');
  for (const [index, cause] of shown.entries()) {
    output.hint(`\n${index === 0 ? 'Cause' : 'Also'}: ${sentence(cause)}`);
    output.say(`Next: follow the runbook ${cause.runbook}`);
  }
  for (const operation of reports.operations) showOperation(operation, output);
  for (const warning of warnings) output.hint(`\nwarning: ${sentence(warning)}`);
}

/** During an upgrade, a row for each process. */
function showVersions(topologies: readonly Topology[], output: Output): void {
  if (!hasMixedVersions(topologies)) return;
  const rows = topologies.flatMap(({ region, process, version, processes }) =>
    processes === null
      ? [[region, process, unknown, version]]
      : processes.map((one) => [region, one.id, one.address, one.version ?? unknown]),
  );
  output.say();
  output.table({ columns: ['region', 'process', 'address', 'version'], rows });
}

function showLargeEntities(answers: readonly RegionStatus[], output: Output): void {
  const rows = answers.flatMap((answer) =>
    (answer.up ? answer.topology.largeEntities : []).map(({ type, id, bytes, batchesPerMinute }) => [
      answer.region,
      formatEntity({ type, id }),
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

function show(answers: readonly RegionStatus[], diagnosis: Diagnosis, output: Output): void {
  const topologies = diagnosis.reports.running.map(({ topology }) => topology);
  showDiagnosis(diagnosis, output);
  output.say();
  // The clients reject a response of a second deployment.
  if (topologies[0]) output.say(`Deployment: ${topologies[0].deployment}`);
  if (topologies.some(({ inMemory }) => inMemory)) output.hint(`${inMemoryNote}\n`);
  output.table({
    columns: ['region', 'state', 'actor', 'processes', 'shards served', 'pending', 'quarantined', 'version'],
    rows: answers.map(regionRow),
  });
  for (const note of answers.flatMap(notesOf)) output.hint(`\n${note}`);
  showVersions(topologies, output);
  showLargeEntities(answers, output);
  const voters = answers.flatMap((answer) =>
    answer.up && answer.strong !== undefined ? [{ topology: answer.topology, strong: answer.strong }] : [],
  );
  if (voters.some(({ strong }) => strong.shards.some(({ promised }) => promised !== ''))) {
    output.say();
    output.table({
      columns: [
        'region',
        'voters of strong shards',
        'leader of',
        'without a leader',
        'epochs',
        'leaving voters',
      ],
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
  showList('not done in shards', pendingShards);
  showSteps('to finish it', forward, 'the regions finish it by themselves');
  showSteps('to undo it', back, 'it cannot be undone');
}

/**
 * A row per direction. The sender knows what it has not published, and the receiver what it has not received,
 * as long as heartbeats arrive. Without them, the databases of both are compared.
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
function strongRow(strong: VoterStatus, { region, shards: all }: Topology): readonly string[] {
  const { shards, former, ...membership } = strong;
  const epochs = new Map<string, number>();
  for (const { decided } of shards) epochs.set(decided, (epochs.get(decided) ?? 0) + 1);
  const leaderless = shards.filter((shard) => shard.leaderless).length;
  const shown = [...epochs]
    .sort(([one], [other]) => one.localeCompare(other, 'en', { numeric: true }))
    .map(([epoch, count]) => `${epoch === '' ? 'none' : epoch} × ${count}`);
  const leaving = former.filter(({ retired }) => !retired);
  return [
    region,
    describeMembership(membership),
    `${countLedShards(strong, all) ?? unknown} of ${all}`,
    String(leaderless),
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

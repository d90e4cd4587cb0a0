import {
  readLinks,
  readTopology,
  type AdminClient,
  type LinkInfo,
  type ShardInfo,
  type Topology,
} from './operations.js';
import { describeSteps, explainsSilence, type UnfinishedOperation } from './unfinished-operations.js';
import { NoResponse } from '../base/errors.js';

/** A region that has sent no heartbeat for this time is out of contact. Heartbeats are sent every 250 ms. */
const silenceMillisMax = 3_000;

/** True if no recent heartbeat has arrived from the other region. */
export function isSilent({ lastHeartbeatMillisAgo }: LinkInfo): boolean {
  return lastHeartbeatMillisAgo === null || lastHeartbeatMillisAgo > silenceMillisMax;
}

/**
 * Whether a region receives no heartbeats of another region, and neither a removal nor another operation is
 * the reason.
 */
export function isPartitioned(
  region: string,
  link: LinkInfo,
  operations: readonly UnfinishedOperation[],
): boolean {
  const direction = { from: link.region, to: region };
  return isSilent(link) && !link.removed && !operations.some((one) => explainsSilence(one, direction));
}

/**
 * Why calls to another region fail; `null` if they do not, or if a check of that region names the cause with
 * its remedy.
 */
export function unexplainedFailure({ problems }: Topology, { region, failure }: LinkInfo): string | null {
  return problems.some(({ subject }) => subject === `region ${region}`) ? null : failure;
}

/**
 * How many events of a region another region is missing, by the databases of both. It needs no heartbeats, so
 * it is also known for a region that is stopped or partitioned.
 */
export function eventsNotReceived(
  origin: string,
  { from, to }: { readonly from: readonly ShardInfo[]; readonly to: readonly ShardInfo[] },
): number {
  const received = new Map(to.map(({ shard, cursors }) => [shard, cursors]));
  let events = 0;
  for (const { shard, cursors } of from)
    for (const [actor, { stored }] of Object.entries(cursors))
      if (actor.startsWith(`${origin}~`))
        events += Math.max(0, stored - (received.get(shard)?.[actor]?.stored ?? 0));
  return events;
}

/**
 * Whether the region exchanges events with the others. If not, it knows nothing of them, of its Kafka, and of
 * its clock.
 */
export function isReplicating({ state, step }: Topology): boolean {
  return state === 'serving' || (state === 'joining' && step !== 'bootstrap');
}

/**
 * True if the region replicates, but a process has just started and still connects to the local Kafka
 * cluster.
 */
export function isConnecting(topology: Topology): boolean {
  return topology.isolated === null && isReplicating(topology);
}

/** `ready`, `stopped`, `joining at step accept, waits for us` */
export function describeState(topology: Topology): string {
  const { state, step, waitsFor, problem } = topology;
  if (state === 'serving' && problem !== null) return 'not ready';
  if (state === 'serving') return processProblemsOf(topology).length > 0 ? 'partly ready' : 'ready';
  const waits = waitsFor.length > 0 ? `, waits for ${waitsFor.join(', ')}` : '';
  return `${state}${step === null ? '' : ` at step ${step}`}${waits}`;
}

/** `2`, or `1 of 2` if one does not run; `undefined` if they are unknown. */
export function describeProcesses(processes: Topology['processes']): string | undefined {
  const running = processes?.filter(({ state }) => state === 'running').length;
  return running === processes?.length ? running?.toString() : `${running} of ${processes?.length}`;
}

/** The problems of the regions, with one sentence for each. */
export interface HealthProblems {
  /** Regions that do not respond, or exchange no heartbeats. */
  readonly contact: readonly string[];
  /** Problems of regions that respond. */
  readonly state: readonly string[];
}

/** Reads the health of all given regions, and collects their problems. */
export async function findProblems(regions: readonly AdminClient[]): Promise<HealthProblems> {
  const found = await Promise.all(regions.map(readHealth));
  return {
    contact: found.flatMap(({ contact }) => contact),
    state: found.flatMap(({ state }) => state),
  };
}

/** The problems that one region reports, with its status and its links to the others if it responds. */
export async function readHealth(
  client: AdminClient,
): Promise<HealthProblems & { readonly topology?: Topology; readonly links: readonly LinkInfo[] }> {
  const { region } = client;
  try {
    const [topology, links] = await Promise.all([readTopology(client), readLinks(client)]);
    return { topology, links, ...textsOf(problemsOf(topology, links)) };
  } catch (error) {
    if (error instanceof NoResponse) return { ...textsOf([noResponseOf(region, error.message)]), links: [] };
    throw error;
  }
}

/** A problem, and the runbook that says what to do: the name of a file in docs/operating/runbooks. */
export interface HealthProblem {
  readonly text: string;
  /** The reason or the advice, in the words of the region. */
  readonly detail?: string;
  readonly runbook: string;
  /** The regions that have the problem. Empty if they are not known. */
  readonly regions: readonly string[];
  /** The region at the other end, if the problem concerns one link. */
  readonly peer?: string;
  /** Whether a region does not respond, or exchanges no heartbeats. */
  readonly isContact: boolean;
}

/** Creates the problem for a region that does not respond. */
const noResponseOf = (region: string, cause: string): HealthProblem => ({
  text: `${region} does not respond`,
  detail: cause,
  runbook: 'atoll-down',
  regions: [region],
  isContact: true,
});

/** Lists the problems of a region and its links, as that region reports them. */
export function problemsOf(topology: Topology, links: readonly LinkInfo[]): readonly HealthProblem[] {
  const { region, problem, isolated, servedShards, forks, stoppedStreams, operations } = topology;
  // A region without shards receives no heartbeats.
  const silent = servedShards === 0 ? [] : links.filter((link) => isPartitioned(region, link, operations));
  // A join and a deploy have problems of their own below, with more details.
  const halfDone = operations.filter(
    ({ harmful, operation }) => harmful && operation !== 'join-region' && operation !== 'deploy',
  );
  return [
    ...halfDone.map((one) =>
      stateOf(
        one.operation.endsWith('-region') ? [one.subject] : [],
        one.summary,
        'unfinished-operation',
        adviceFor(one),
      ),
    ),
    ...silent.map((link) => ({
      text: `${region} receives no heartbeats from ${link.region}`,
      ...(unexplainedFailure(topology, link) !== null && { detail: `calls fail: ${link.failure}` }),
      runbook: 'network-partition',
      regions: [region],
      isContact: true,
    })),
    ...(problem === null ? [] : [stateOf([region], `${region} is not ready`, 'atoll-not-ready', problem)]),
    ...processProblemsOf(topology),
    ...topology.problems
      .filter(({ severity }) => severity === 'error')
      .map((one) => deploymentProblemOf([region], one)),
    ...(isolated ? [stateOf([region], `${region} cannot reach its Kafka`, 'atoll-isolated')] : []),
    ...(isConnecting(topology)
      ? [stateOf([region], `${region} is still connecting to its Kafka`, 'atoll-isolated')]
      : []),
    ...forks.map(({ detail }) => stateOf([], 'the regions have forked', 'atoll-fork', detail)),
    ...stoppedStreams.map(({ dot, reason, advice }) =>
      stateOf(
        reason === 'fork' ? [] : [region],
        `${region} has stopped storing events at ${dot}`,
        reason === 'fork' ? 'atoll-fork' : 'atoll-stream-blocked',
        advice,
      ),
    ),
    ...links.flatMap((link) => incompatibilitiesOf(link)),
  ];
}

/**
 * Lists the problems that keep other processes of a region from serving, although the responding process is
 * ready.
 */
export function processProblemsOf(topology: Topology): readonly HealthProblem[] {
  const { region, problem, processes, servedShards, shards, clock } = topology;
  if (problem !== null) return [];
  const faulty = (processes ?? []).flatMap(({ id, state, problem: reason }) => {
    if (state === 'lost' || reason === null) return [];
    return state === 'silent'
      ? [stateOf([region], `process ${id} of ${region} does not respond`, 'atoll-down', reason)]
      : [stateOf([region], `process ${id} of ${region} is not ready`, 'atoll-not-ready', reason)];
  });
  // The problem of a process is the cause of a wrong clock, or of shards without an owner.
  if (faulty.length > 0) return faulty;
  const unserved = `${shards - servedShards} of ${shards} shards of ${region} have no owner that responds`;
  return [
    ...(clock.isTrusted
      ? []
      : [stateOf([region], `a process of ${region} has a wrong clock`, 'atoll-not-ready')]),
    ...(servedShards < shards ? [stateOf([region], unserved, 'atoll-down')] : []),
  ];
}

/** Lists the problems that need an operator, although the region works. */
export function warningsOf({ region, processes, problems, quarantined }: Topology): readonly HealthProblem[] {
  const lost = (processes ?? []).filter(({ state }) => state === 'lost');
  return [
    ...lost.map(({ id, address, problem }) =>
      stateOf(
        [region],
        `${region} has lost its process ${id} at ${address}`,
        'atoll-down',
        problem ?? undefined,
      ),
    ),
    ...(quarantined
      ? [stateOf([region], `${region} has events in quarantine`, 'atoll-events-quarantined')]
      : []),
    ...problems
      .filter(({ severity }) => severity === 'warning')
      .map((one) => deploymentProblemOf([region], one)),
  ];
}

const runbookBySubject: Readonly<Record<string, string>> = {
  log: 'atoll-regions-differ',
  escrow: 'planned-switch-over',
  'slow commits': 'atoll-slow-commits',
};

/** `us, eu and ap` */
export function formatList(names: Iterable<string>): string {
  return new Intl.ListFormat('en-GB').format(names);
}

/** A problem that a check has found in each of these regions. */
export function deploymentProblemOf(
  regions: readonly string[],
  { subject, problem, remedy }: Topology['problems'][number],
): HealthProblem {
  const [, peer] = /^link from (.+)$/.exec(subject) ?? [];
  const [, named] = /^(?:Kafka of|join of|removal of|region) (.+)$/.exec(subject) ?? [];
  const runbook =
    peer === undefined ? (runbookBySubject[subject] ?? 'atoll-deployment-problem') : 'atoll-convergence-slow';
  const text = `${formatList(regions)} ${regions.length === 1 ? 'reports' : 'report'} for ${subject}: ${problem}`;
  return {
    ...stateOf(named === undefined ? regions : [named], text, runbook, remedy),
    ...(peer !== undefined && { peer }),
  };
}

/**
 * Returns a problem if the region cannot apply the events of this link, because the versions of Atoll are
 * incompatible.
 */
export function incompatibilitiesOf({ incompatibleVersion }: LinkInfo): readonly HealthProblem[] {
  return incompatibleVersion ? [stateOf([], incompatibleVersion, 'network-partition')] : [];
}

function adviceFor({ effect, forward, back }: UnfinishedOperation): string {
  const undo = back.length > 0 ? ` To undo it: ${describeSteps(back)}.` : '';
  return `${effect} To finish it: ${describeSteps(forward)}.${undo}`;
}

function stateOf(regions: readonly string[], text: string, runbook: string, detail?: string): HealthProblem {
  return { text, runbook, regions, isContact: false, ...(detail !== undefined && { detail }) };
}

function textsOf(problems: readonly HealthProblem[]): HealthProblems {
  const texts = (isContact: boolean): readonly string[] =>
    problems
      .filter((problem) => problem.isContact === isContact)
      .map(({ text, detail }) => (detail === undefined ? text : `${text}: ${detail}`));
  return { contact: texts(true), state: texts(false) };
}

import { readLinks, readTopology, type AdminClient, type LinkInfo, type Topology } from './operations.js';
import { describeSteps, explainsSilence, type UnfinishedOperation } from './unfinished-operations.js';
import { NoResponse } from '../errors.js';

/** A region that has sent no heartbeat for this time is out of contact. Heartbeats are sent every 250 ms. */
const silenceMillisMax = 3_000;

export function isSilent({ lastHeartbeatMillisAgo }: LinkInfo): boolean {
  return lastHeartbeatMillisAgo === null || lastHeartbeatMillisAgo > silenceMillisMax;
}

/** Whether a region receives no heartbeats of another one, and neither a removal nor another operation is the reason. */
export function isCutOff(
  region: string,
  link: LinkInfo,
  operations: readonly UnfinishedOperation[],
): boolean {
  const direction = { from: link.region, to: region };
  return isSilent(link) && !link.removed && !operations.some((one) => explainsSilence(one, direction));
}

/** What is wrong with the regions, a sentence per problem. */
export interface HealthProblems {
  /** Regions that do not respond, or exchange no heartbeats. */
  readonly contact: readonly string[];
  /** Problems of regions that respond. */
  readonly state: readonly string[];
}

export async function findProblems(regions: readonly AdminClient[]): Promise<HealthProblems> {
  const found = await Promise.all(regions.map(readHealth));
  return {
    contact: found.flatMap(({ contact }) => contact),
    state: found.flatMap(({ state }) => state),
  };
}

/** The problems that one region reports, and its links to the others; none if it does not respond. */
export async function readHealth(
  client: AdminClient,
): Promise<HealthProblems & { readonly links: readonly LinkInfo[] }> {
  const { region } = client;
  try {
    const [topology, links] = await Promise.all([readTopology(client), readLinks(client)]);
    return { links, ...textsOf(problemsOf(topology, links)) };
  } catch (error) {
    if (error instanceof NoResponse) return { ...textsOf([noResponseOf(region)]), links: [] };
    throw error;
  }
}

/** A problem, and the runbook that says what to do: the name of a page in docs/runbooks. */
export interface HealthProblem {
  readonly text: string;
  /** The reason or the advice, in the words of the region. */
  readonly detail?: string;
  readonly runbook: string;
  /** Whether a region does not respond, or exchanges no heartbeats. */
  readonly isContact: boolean;
}

export const noResponseOf = (region: string): HealthProblem => ({
  text: `${region} does not respond`,
  runbook: 'atoll-down',
  isContact: true,
});

/** What is wrong with a region and its links, by its own answers. */
export function problemsOf(topology: Topology, links: readonly LinkInfo[]): readonly HealthProblem[] {
  const { region, problem, isolated, owned, forks, stoppedStreams, operations } = topology;
  // A process without shards receives no heartbeats.
  const silent = owned.length === 0 ? [] : links.filter((link) => isCutOff(region, link, operations));
  // A join and a deploy have problems of their own below, with more details.
  const halfDone = operations.filter(
    ({ harmful, operation }) => harmful && operation !== 'join-region' && operation !== 'deploy',
  );
  return [
    ...halfDone.map((one) => stateOf(one.summary, 'unfinished-operation', adviceFor(one))),
    ...silent.map((link) => ({
      text: `${region} receives no heartbeats from ${link.region}`,
      runbook: 'region-cut-off',
      isContact: true,
    })),
    ...(problem === null ? [] : [stateOf(`${region} is not ready`, 'atoll-writes-failed', problem)]),
    ...topology.problems
      .filter(({ severity }) => severity === 'error')
      .map((one) => deploymentProblemOf(region, one)),
    ...(isolated ? [stateOf(`${region} cannot reach its Kafka`, 'atoll-isolated')] : []),
    ...forks.map(({ detail }) => stateOf('the regions have forked', 'atoll-fork', detail)),
    ...stoppedStreams.map(({ dot, reason, advice }) =>
      stateOf(
        `${region} stores nothing more from ${dot} on`,
        reason === 'fork' ? 'atoll-fork' : 'atoll-stream-blocked',
        advice,
      ),
    ),
    ...links.flatMap((link) => incompatibilitiesOf(region, link)),
  ];
}

/** A problem that a check of the region has reported. */
export function deploymentProblemOf(
  region: string,
  { subject, problem, remedy }: Topology['problems'][number],
): HealthProblem {
  return stateOf(`${region} reports for ${subject}: ${problem}`, 'atoll-deployment-problem', remedy);
}

/** What keeps a region from applying the events of another one: its version of Atoll, or its declaration. */
export function incompatibilitiesOf(region: string, link: LinkInfo): readonly HealthProblem[] {
  const { incompatibleVersion, incompatibleTypes } = link;
  return [
    ...(incompatibleVersion ? [stateOf(incompatibleVersion, 'atoll-staleness-unknown')] : []),
    ...incompatibleTypes.map((type) =>
      stateOf(`${region} and ${link.region} declare ${type} differently`, 'atoll-policy-mismatch'),
    ),
  ];
}

function adviceFor({ effect, forward, back }: UnfinishedOperation): string {
  const undo = back.length > 0 ? ` To undo it: ${describeSteps(back)}.` : '';
  return `${effect} To finish it: ${describeSteps(forward)}.${undo}`;
}

function stateOf(text: string, runbook: string, detail?: string): HealthProblem {
  return { text, runbook, isContact: false, ...(detail !== undefined && { detail }) };
}

function textsOf(problems: readonly HealthProblem[]): HealthProblems {
  const texts = (isContact: boolean): readonly string[] =>
    problems
      .filter((problem) => problem.isContact === isContact)
      .map(({ text, detail }) => (detail === undefined ? text : `${text}: ${detail}`));
  return { contact: texts(true), state: texts(false) };
}

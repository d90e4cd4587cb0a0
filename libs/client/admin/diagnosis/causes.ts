/**
 * One failure shows in many reports. If the Kafka of eu dies, eu cannot read it, us and ap cannot publish to
 * it, and the events of both arrive by fetch. This file names each such failure once, and leaves out its
 * symptoms.
 */
import {
  deploymentProblemOf,
  incompatibilitiesOf,
  formatList,
  problemsOf,
  unexplainedFailure,
  warningsOf,
  type HealthProblem,
} from '../health.js';
import type { Topology } from '../operations.js';
import {
  hasNoDatabase,
  type FailedRegion,
  type RegionReports,
  type RunningRegion,
  type SilentLink,
} from './region-reports.js';

type DeploymentProblem = Topology['problems'][number];

/** The causes with these runbooks come first, in this order. */
const runbooksByUrgency = [
  'atoll-fork',
  'unfinished-operation',
  'atoll-down',
  'atoll-not-ready',
  'network-partition',
  'atoll-slow-commits',
  'atoll-isolated',
];

/** The failures, the most urgent first, and the problems that need an operator although everything works. */
export function findCauses(reports: RegionReports): {
  readonly causes: readonly HealthProblem[];
  readonly warnings: readonly HealthProblem[];
} {
  const { running } = reports;
  const remaining = running.map((one) => withoutSymptoms(one, reports));
  const causes = [
    ...lostRegions(reports.lost),
    ...unknownRegions(reports.failed.filter((one) => !reports.lost.includes(one))),
    ...running.filter(hasNoDatabase).map(lostDatabase),
    ...partition(reports),
    ...reports.working.filter(({ topology }) => topology.isolated).map(lostKafka),
    ...remaining.flatMap((topology) => problemsOf({ ...topology, problems: [] }, [])),
    ...sharedProblems(remaining, 'error'),
    ...incompatibleVersions(running),
  ];
  const warnings = [
    ...remaining.flatMap((topology) => warningsOf({ ...topology, problems: [] })),
    ...sharedProblems(remaining, 'warning'),
  ];
  return { causes: merged(causes).toSorted((a, b) => urgencyOf(a) - urgencyOf(b)), warnings };
}

/**
 * Problems with the same text become one, with a line for each distinct detail. Several regions report the
 * same fork.
 */
function merged(problems: readonly HealthProblem[]): readonly HealthProblem[] {
  const groups = Map.groupBy(problems, ({ text, runbook }) => `${text}\n${runbook}`);
  return [...groups.values()].flatMap((group) => {
    const detail = [...new Set(group.flatMap((one) => one.detail ?? []))].join('\n');
    const regions = [...new Set(group.flatMap((one) => one.regions))];
    return group.slice(0, 1).map((first) => ({ ...first, regions, ...(detail !== '' && { detail }) }));
  });
}

function urgencyOf({ runbook }: HealthProblem): number {
  const index = runbooksByUrgency.indexOf(runbook);
  return index === -1 ? runbooksByUrgency.length : index;
}

/** The status of a region, without the facts that a cause of this file explains. */
function withoutSymptoms(here: RunningRegion, reports: RegionReports): Topology {
  const { region, topology } = here;
  const hasKafkaCause = (name: string): boolean =>
    reports.working.some((one) => one.region === name && one.topology.isolated);
  const isLost = (name: string): boolean =>
    reports.lost.some((one) => one.region === name) || reports.removed.includes(name);
  const isCutOff = (name: string): boolean => reports.partitionedFrom(region).includes(name);
  const isSymptom = ({ subject }: DeploymentProblem): boolean => {
    const [, part, other = ''] = /^(Kafka of|link from|region) (.*)$/.exec(subject) ?? [];
    if (part === 'Kafka of') return hasKafkaCause(other) || isLost(other) || isCutOff(other);
    if (part === 'link from') return hasKafkaCause(region) || reports.down.has(other) || isCutOff(other);
    // A check that finds a wrong certificate names the cause of a partition, and stays.
    if (part === 'region') return isLost(other) || hasExpiredCertificate([region, other], reports);
    if (subject === 'outbox') return hasKafkaCause(region);
    return hasNoDatabase(here) && ['Postgres', 'background jobs', 'slow commits'].includes(subject);
  };
  const problems = topology.problems.filter((problem) => !isSymptom(problem));
  if (!hasNoDatabase(here))
    return { ...topology, problems, isolated: topology.isolated && !hasKafkaCause(region) };
  return { ...topology, problems, isolated: false, problem: null, servedShards: topology.shards };
}

function hasExpiredCertificate(regions: readonly string[], { running }: RegionReports): boolean {
  return running.some(
    ({ region, topology }) =>
      regions.includes(region) &&
      topology.problems.some(({ subject, severity }) => subject === 'certificates' && severity === 'error'),
  );
}

/** The problems that checks have found. One that several regions report in the same words is listed once. */
function sharedProblems(
  topologies: readonly Topology[],
  severity: DeploymentProblem['severity'],
): readonly HealthProblem[] {
  const found = topologies.flatMap(({ region, problems }) =>
    problems.filter((one) => one.severity === severity).map((problem) => ({ region, problem })),
  );
  const groups = Map.groupBy(
    found,
    ({ problem }) => `${problem.subject}\n${problem.problem}\n${problem.remedy}`,
  );
  return [...groups.values()].flatMap((group) =>
    group.slice(0, 1).map(({ problem }) =>
      deploymentProblemOf(
        group.map(({ region }) => region),
        problem,
      ),
    ),
  );
}

function lostRegions(lost: readonly FailedRegion[]): readonly HealthProblem[] {
  if (lost.length === 0) return [];
  const regions = lost.map(({ region }) => region);
  const text = `${formatList(regions)} ${lost.length === 1 ? 'does' : 'do'} not respond`;
  const detail = [...new Set(lost.map(({ error }) => error))].join('\n');
  return [{ text, detail, runbook: 'atoll-down', regions, isContact: true }];
}

/** The regions that are not lost, and yet have sent no status. A wrong token is one cause for all of them. */
function unknownRegions(failed: readonly FailedRegion[]): readonly HealthProblem[] {
  const rejecting = failed.filter(({ state }) => state === 'rejected');
  const names = formatList(rejecting.map(({ region }) => region));
  return failed.map(({ region, state, error: detail }) => {
    if (state === 'rejected') {
      const text = `${names} ${rejecting.length === 1 ? 'rejects' : 'reject'} the request`;
      return { text, detail, runbook: 'atoll-deployment-problem', regions: [region], isContact: false };
    }
    const text = `${region} does not respond at its address, but other regions receive its heartbeats`;
    return { text, detail, runbook: 'atoll-down', regions: [region], isContact: true };
  });
}

/** Both ends of each link report the same pair of versions. */
function incompatibleVersions(running: readonly RunningRegion[]): readonly HealthProblem[] {
  const text = 'the regions run incompatible versions of Atoll';
  return running
    .flatMap(({ links }) => links.flatMap(incompatibilitiesOf))
    .map((problem) => ({ ...problem, text, detail: problem.text }));
}

function lostDatabase({ region, topology: { problem } }: RunningRegion): HealthProblem {
  const text = `the database of ${region} does not respond`;
  // The region's own sentence begins with the same words.
  const detail = problem?.replace(/^the database of this region does not [^:]*: /, '');
  return {
    text,
    ...(detail !== undefined && { detail }),
    runbook: 'atoll-not-ready',
    regions: [region],
    isContact: false,
  };
}

function lostKafka({ region, topology }: RunningRegion): HealthProblem {
  const own = topology.problems.filter(({ subject }) => subject === `Kafka of ${region}`);
  const text = `${region} cannot reach its Kafka`;
  const detail = own.map(({ problem, remedy }) => `${problem}: ${remedy}`).join('\n');
  return {
    text,
    ...(detail !== '' && { detail }),
    runbook: 'atoll-isolated',
    regions: [region],
    isContact: false,
  };
}

/** All silent links as one cause, except those for which a check has found the reason. */
function partition(reports: RegionReports): readonly HealthProblem[] {
  const isExplained = (region: string, other: string): boolean =>
    reports.running.some(
      (one) =>
        one.region === region &&
        one.topology.problems.some(
          ({ subject, severity }) => subject === `region ${other}` && severity === 'error',
        ),
    );
  const links = reports.silentLinks.filter(
    ({ from, to }) =>
      !isExplained(to.region, from) &&
      !isExplained(from, to.region) &&
      !hasExpiredCertificate([from, to.region], reports),
  );
  if (links.length === 0) return [];
  const failing = links.find(({ to, link }) => unexplainedFailure(to.topology, link) !== null);
  const detail = failing && `${failing.to.region} cannot call ${failing.link.failure}`;
  const clauses = describeLinks(links);
  const text = clauses.map(({ clause }) => clause).join('; ');
  const regions = clauses.map(({ region }) => region);
  return [
    { text, ...(detail !== undefined && { detail }), runbook: 'network-partition', regions, isContact: true },
  ];
}

/** A clause for the region with the most silent links, and then those for the remaining links. */
function describeLinks(
  links: readonly SilentLink[],
): readonly { readonly region: string; readonly clause: string }[] {
  const endsOf = ({ from, to }: SilentLink): readonly string[] => [to.region, from];
  const linksOf = (region: string) => links.filter((link) => endsOf(link).includes(region));
  const [worst] = links.flatMap(endsOf).toSorted((a, b) => linksOf(b).length - linksOf(a).length);
  if (worst === undefined) return [];
  const senders = linksOf(worst).flatMap(({ from }) => (from === worst ? [] : from));
  const receivers = linksOf(worst).flatMap(({ from, to }) => (from === worst ? to.region : []));
  let clause = `${worst} has no contact with ${formatList(new Set([...senders, ...receivers]))}`;
  if (receivers.length === 0) clause = `${worst} receives no heartbeats from ${formatList(senders)}`;
  if (senders.length === 0) clause = `the heartbeats of ${worst} do not reach ${formatList(receivers)}`;
  return [{ region: worst, clause }, ...describeLinks(links.filter((link) => !endsOf(link).includes(worst)))];
}

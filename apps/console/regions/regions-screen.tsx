import { useEffect, useMemo, useRef } from 'preact/hooks';
import type { EntityTypeDescription } from '@atoll/api/types.js';
import {
  countLedShards,
  describeProcesses,
  describeState,
  describeVersions,
  eventsNotReceived,
  hasMixedVersions,
  isReplicating,
  isSilent,
  type HealthProblem,
  type LinkInfo,
  type RecentLag,
  type Topology,
} from '@atoll/client/admin';
import type { ProcessAddresses } from '@atoll/cli/console/console-api.js';
import { formatAge, formatCount, formatEntities, formatList } from '../format.js';
import { hint } from '../hints.js';
import { Scrolling } from '../scrolling.js';
import { useIsLate } from '../use-is-late.js';
import { MoveLeaders } from './move-leaders.js';
import { Runbook } from './runbook.js';
import { runbookRegionsOf } from './runbook-regions.js';
import { RegionsView } from './regions-view.js';

interface RegionsScreenProps {
  readonly types: readonly EntityTypeDescription[];
  readonly regions: readonly string[];
  readonly processes: readonly ProcessAddresses[];
  /** The process that runs them. */
  readonly pid: number;
  /** Whether the access token may change the cluster. */
  readonly canOperate: boolean;
}

/** Whether replication is healthy, and if not, which region or link is the cause. */
export function RegionsScreen({ types, regions, processes, pid, canOperate }: RegionsScreenProps) {
  const view = useMemo(() => new RegionsView(regions), []);
  useEffect(() => () => view.close(), []);
  const isLate = useIsLate();
  const lastWorst = useRef<HealthProblem | undefined>(undefined);
  if (view.awaited.value.length > 0 && !isLate) return <main class="wide" aria-busy="true" />;
  const { causes, warnings } = view.diagnosis.value;
  const problems = [...causes, ...warnings];
  const [worst] = causes;
  const others = problems.filter((problem) => problem !== worst);
  /** Leaves out a runbook that a problem above has for the same region. */
  const runbooksOf = (problem: HealthProblem) => {
    const { runbook } = problem;
    const above = problems
      .slice(0, Math.max(0, problems.indexOf(problem)))
      .filter((one) => one.runbook === runbook);
    const shown = above.flatMap((one) => runbookRegionsOf(one, view.diagnosis.value));
    return runbookRegionsOf(problem, view.diagnosis.value)
      .filter(({ affected }) => !shown.some((one) => one.affected === affected))
      .map((about) => <Runbook key={`${runbook} ${about.affected}`} name={runbook} {...about} />);
  };
  // An open runbook stays open while a tab that was hidden reads the regions again.
  if (worst !== undefined || view.unknown.value.length === 0) lastWorst.current = worst;
  const { headline, lead } = summarise(view);
  const statuses = [...view.current.value.values()];
  // A type can become strong before its schema says so.
  const hasStrong =
    types.some(({ consistency }) => consistency === 'strong') ||
    [...view.answers.value.values()].some(({ strong }) =>
      strong?.shards.some(({ promised }) => promised !== ''),
    );
  const hasDelays = statuses.some(({ lags }) => lags.some((lag) => newestOf(lag) !== undefined));
  return (
    <main class="wide">
      <header class="title">
        <div role="status">
          <h1>{headline}</h1>
          {lead !== '' && <p class="lead">{lead}</p>}
          {worst !== undefined && (
            <p class="lead">
              <strong>Cause: {worst.text}.</strong>
            </p>
          )}
          {worst?.detail !== undefined && <p class="note lines">{hint(worst.detail)}</p>}
        </div>
        <time class="note">{new Date(view.atMillis.value).toISOString().slice(11, 19)} UTC</time>
      </header>
      {lastWorst.current !== undefined && runbooksOf(lastWorst.current)}
      {others.length > 0 && (
        <ul class="problems">
          {others.map((problem) => (
            <li key={problem.text}>
              {problem.text}
              {problem.detail !== undefined && <p class="note lines">{hint(problem.detail)}</p>}
              {runbooksOf(problem)}
            </li>
          ))}
        </ul>
      )}
      <h2>How long do changes take?</h2>
      <p class="note">
        {hasDelays
          ? '99% of the newest changes took at most this long. The line shows 15 minutes.'
          : 'No recent delay is known. Write an entity to measure one.'}
      </p>
      <Links view={view} />
      <h2>Regions</h2>
      {hasStrong && canOperate && regions.length > 1 && <MoveLeaders regions={regions} />}
      <Regions view={view} hasStrong={hasStrong} />
      <Versions topologies={statuses.map(({ topology }) => topology)} />
      <h2>Are the regions equal?</h2>
      <LastRun view={view} />
      {processes.length > 0 && (
        <>
          <h2>Addresses</h2>
          <p class="note">
            Process {pid} runs everything on this screen. <code>{hint('atoll dev stop')}</code> ends it.
          </p>
          <Addresses processes={processes} />
        </>
      )}
    </main>
  );
}

/** The verification that has ended last, in any region. */
function LastRun({ view }: { readonly view: RegionsView }) {
  const runs = [...view.answers.value].flatMap(([region, { verification }]) =>
    verification?.last ? [{ region, ...verification.last }] : [],
  );
  const [last] = runs.sort((a, b) => b.endedAt.localeCompare(a.endedAt));
  if (last === undefined)
    return (
      <p>
        No verification has finished yet. Run <code>{hint('atoll verify')}</code> to compare the regions.
      </p>
    );
  const { region, endedAt, deep, complete, entities, findings } = last;
  const outcome =
    findings > 0 ? `Different: ${formatCount(findings)} wrong` : complete ? 'Equal' : 'Incomplete';
  return (
    <>
      <p>
        {outcome}. {region} has {deep ? 'replayed' : 'compared'} {formatEntities(entities)},{' '}
        {formatAge(view.atMillis.value - Date.parse(endedAt))} ago.
      </p>
      {findings > 0 && <Runbook name="atoll-regions-differ" />}
    </>
  );
}

/** The effect on users, or that there is none. */
function summarise({ diagnosis, unknown }: RegionsView): {
  readonly headline: string;
  readonly lead: string;
} {
  const { headline, furtherEffects, causes, reports } = diagnosis.value;
  const awaited = unknown.value.length > 0 ? `No answer yet from ${formatList(unknown.value)}` : undefined;
  if (causes.length > 0)
    return {
      headline,
      lead: awaited === undefined ? furtherEffects : `${furtherEffects} ${awaited}.`.trim(),
    };
  if (awaited !== undefined) return { headline: awaited, lead: '' };
  const lead =
    reports.removed.length > 0
      ? `An operator has removed ${formatList(reports.removed)}. The others are in contact with each other.`
      : 'Each region answers, and is in contact with all others.';
  return { headline: headline.replace(/\.$/, ''), lead };
}

/** Rows are where changes arrive, columns where they come from. */
function Links({ view }: { readonly view: RegionsView }) {
  const { removed } = view.diagnosis.value.reports;
  const regions = view.regions.filter((region) => !removed.includes(region));
  const placeOf = (region: string): number => view.regions.indexOf(region);
  const statusOf = (region: string) => view.current.value.get(region);
  return (
    <Scrolling name="Links between regions">
      <table class="matrix">
        <thead>
          <tr>
            <th>Changes arrive</th>
            {regions.map((region) => (
              <th key={region}>
                from <span class={`region region-${placeOf(region)}`}>{region}</span>
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {regions.map((region) => (
            <tr key={region}>
              <th scope="row">
                in <span class={`region region-${placeOf(region)}`}>{region}</span>
              </th>
              {regions.map((from) => {
                if (from === region) return <td key={from} class="own" aria-label="the region itself" />;
                const status = statusOf(region);
                const link = status?.links.find((one) => one.region === from);
                const lag = status?.lags.find((one) => one.from === from);
                const [sent, stored] = [statusOf(from)?.shards, status?.shards];
                // The two answers are of different moments, so they cannot show that nothing waits.
                const compared = sent && stored && eventsNotReceived(from, { from: sent, to: stored });
                const behind = link?.behindHere ?? (compared || undefined);
                return <LinkCell key={from} link={link} behind={behind} lag={lag} place={placeOf(from)} />;
              })}
            </tr>
          ))}
        </tbody>
      </table>
    </Scrolling>
  );
}

interface LinkCellProps {
  readonly link: LinkInfo | undefined;
  /** Events that have not arrived; `undefined` if unknown. */
  readonly behind: number | undefined;
  readonly lag: RecentLag | undefined;
  /** The position of the region that the changes come from. */
  readonly place: number;
}

function LinkCell({ link, behind, lag, place }: LinkCellProps) {
  if (link === undefined) return <td class="old">unknown</td>;
  const { behindHere, lastHeartbeatMillisAgo: ago } = link;
  const events = behind && `${formatCount(behind)} ${behind === 1 ? 'event' : 'events'}`;
  if (isSilent(link)) {
    const silence = ago === null ? 'Never in contact' : `No contact for ${formatAge(ago)}`;
    return <td class="bad">{events ? `${silence}, ${events} missing` : silence}</td>;
  }
  if (behindHere === null)
    return events ? <td class="bad">{events} missing</td> : <td class="old">unknown</td>;
  return (
    <td class={isSlow(lag) ? 'late' : ''}>
      {lag !== undefined && <Delays lag={lag} place={place} />}
      <span class={events ? 'late' : ''}>{events ? `${events} on the way` : 'No backlog'}</span>
    </td>
  );
}

/** Delays up to this are drawn as low, so that the noise of a fast link looks quiet. */
const quietMillis = 500;
/** A link between continents stays below this, also under load. */
const slowMillis = 1_000;

const newestOf = (lag: RecentLag | undefined): number | undefined =>
  lag?.history.findLast((one) => one !== null);
const isSlow = (lag: RecentLag | undefined): boolean => (newestOf(lag) ?? 0) > slowMillis;

/** How long 99% of the newest changes took, and a line for the last 15 minutes. */
function Delays({ lag, place }: Pick<LinkCellProps, 'place'> & { readonly lag: RecentLag }) {
  const { history } = lag;
  const newest = newestOf(lag);
  if (newest === undefined) return null;
  const highest = Math.max(quietMillis, ...history.map((one) => one ?? 0));
  const points = history.flatMap((one, index) =>
    one === null ? [] : [`${index},${(19 - (one / highest) * 18).toFixed(1)}`],
  );
  return (
    <span class="delays">
      <b>
        {formatAge(newest)}
        {isSlow(lag) && ', slow'}
      </b>
      {points.length > 1 && (
        <svg
          class={`region-${place}`}
          viewBox={`0 0 ${history.length} 20`}
          preserveAspectRatio="none"
          aria-hidden="true"
        >
          <polyline points={points.join(' ')} />
        </svg>
      )}
    </span>
  );
}

const strongColumn = 'Leads strong shards';
const allColumns = [
  'State',
  strongColumn,
  'Processes',
  'Clock',
  'Waiting events',
  'In quarantine',
  'Version',
];

function Regions({ view, hasStrong }: { readonly view: RegionsView; readonly hasStrong: boolean }) {
  const isShown = (_: unknown, column: number): boolean => hasStrong || allColumns[column] !== strongColumn;
  const columns = allColumns.filter(isShown);
  return (
    <Scrolling name="State of the regions">
      <table class="stacked">
        <thead>
          <tr>
            <th>Region</th>
            {columns.map((name) => (
              <th key={name}>{name}</th>
            ))}
          </tr>
        </thead>
        <tbody>
          {view.regions.map((region, index) => (
            <tr key={region} class={view.current.value.has(region) ? '' : 'old'}>
              <th scope="row" class={`region region-${index}`}>
                {region}
              </th>
              {cellsOf(view, region)
                .filter(isShown)
                .map(([text, isBad], column, { length }) => (
                  <td
                    key={columns[column]}
                    data-label={columns[column]}
                    class={isBad ? 'bad' : ''}
                    colSpan={length === 1 ? columns.length : 1}
                  >
                    {text}
                  </td>
                ))}
            </tr>
          ))}
        </tbody>
      </table>
    </Scrolling>
  );
}

type Cell = readonly [text: string, isBad: boolean];

/** A cell for each of `allColumns`, or only the state if nothing else is known. */
function cellsOf(view: RegionsView, region: string): readonly Cell[] {
  const { reports, effects } = view.diagnosis.value;
  if (reports.removed.includes(region)) return [['removed', false]];
  const failure = view.failures.value.get(region);
  const status = view.answers.value.get(region);
  if (status === undefined) return [[failure?.reason ?? 'no answer yet', failure !== undefined]];
  // Its last numbers would look like the present ones.
  if (!view.current.value.has(region)) {
    const ageMillis = Math.max(0, view.nowMillis.value - status.atMillis);
    return [[`no answer for ${formatAge(ageMillis)}`, failure !== undefined]];
  }
  const { topology, strong } = status;
  const { isolated, clock, processes, pending, quarantined } = topology;
  const state = [
    describeState(topology),
    ...(effects.get(region)?.includes('no-majority') ? ['no majority'] : []),
    ...(effects.get(region)?.includes('slow-writes') ? ['slow commits'] : []),
    ...(isolated ? ['cannot reach its Kafka'] : []),
  ].join(', ');
  const led = strong && countLedShards(strong, topology.shards);
  const count = (events: number | null): string => (events === null ? 'unknown' : formatCount(events));
  return [
    [state, state !== 'ready'],
    [led === undefined ? 'unknown' : `${led} of ${topology.shards}`, false],
    [describeProcesses(processes) ?? 'unknown', processes?.some((one) => one.state !== 'running') === true],
    [!clock.isTrusted ? 'wrong' : isReplicating(topology) ? 'agrees' : 'unknown', !clock.isTrusted],
    [count(pending), false],
    [count(quarantined), Boolean(quarantined)],
    [describeVersions(topology), false],
  ];
}

/** During an upgrade, a row for each process. */
function Versions({ topologies }: { readonly topologies: readonly Topology[] }) {
  if (!hasMixedVersions(topologies)) return null;
  return (
    <>
      <h2>The processes run different versions</h2>
      <Scrolling name="Process versions">
        <table>
          <thead>
            <tr>
              {['Process', 'Region', 'Version'].map((name) => (
                <th key={name}>{name}</th>
              ))}
            </tr>
          </thead>
          <tbody>
            {topologies.flatMap(({ region, process, version, processes }) =>
              (processes ?? [{ id: process, version }]).map((one) => (
                <tr key={one.id}>
                  <th scope="row">{one.id}</th>
                  <td>{region}</td>
                  <td>{one.version ?? 'unknown'}</td>
                </tr>
              )),
            )}
          </tbody>
        </table>
      </Scrolling>
    </>
  );
}

function Addresses({ processes }: { readonly processes: readonly ProcessAddresses[] }) {
  const hasServers = processes.some(({ postgres }) => postgres !== undefined);
  return (
    <Scrolling name="Addresses">
      <table>
        <thead>
          <tr>
            {['Process', 'HTTP', '', 'gRPC', ...(hasServers ? ['Postgres', 'Kafka'] : [])].map((name) => (
              <th key={name}>{name || <span class="hidden">Screens</span>}</th>
            ))}
          </tr>
        </thead>
        <tbody>
          {processes.map(({ name, httpUrl, grpcAddress, postgres, kafka }) => (
            <tr key={name}>
              <th scope="row">{name}</th>
              <td>{httpUrl}</td>
              <td>
                <a href={`${httpUrl}/docs`}>API</a> <a href={`${httpUrl}/metrics`}>Metrics</a>
              </td>
              <td>{grpcAddress}</td>
              {hasServers && <td>{postgres}</td>}
              {hasServers && <td>{kafka}</td>}
            </tr>
          ))}
        </tbody>
      </table>
    </Scrolling>
  );
}

/**
 * The states of a region, as one of its processes sees them (PROTOCOL §9).
 *
 *                 evidence that the database        all shards have
 *                 has lost no commits               joined (join-state.ts)
 *     start ──► checking ─────────────────► joining ─────────────────────► serving
 *                 │  ▲                        │  │                           │  │
 *                 │  └────────────────────────┴──┼───────────────────────────┘  │
 *                 │   Postgres has started       │                              │
 *                 ▼                              │                              │
 *              stopped ◄─────────────────────────┴──────────────────────────────┘
 *                 │      the database is missing commits, or was replaced or removed
 *                 ▼
 *     `atoll region join` gives the database a new actor, and the process starts again
 *
 * An empty database cannot fetch compacted events. It is `bootstrapping` after its first check or after the
 * command (bootstrap-progress.ts), and then the process starts again. Operators see that as the first step of
 * `joining`.
 *
 * A database that is missing commits would use the numbers of its lost events again, and would forget its
 * votes. An actor is the name under which a database numbers its events, so the region needs a new one. A
 * restored dump or a promoted standby is found by the identity of its server.
 *
 * A restored snapshot looks like a database that was only restarted. So each start of Postgres begins a
 * check. A database counts the renewals of its leases, and three witnesses remember the count: a process that
 * kept running, the heartbeats in the region's Kafka, and the other regions. A higher count than the database
 * has stops the region. It continues only on evidence (`evidenceOf`). Time is no evidence: without any, the
 * region waits.
 *
 * A process that owns all of its shards serves from its memory during the check, because each commit compares
 * a shard with it.
 */

import { regionOf } from '../clocks/dot.js';
import { OperatingError } from '../errors.js';
import { describeBootstrap, type BootstrapStatus } from './bootstrap-progress.js';
import { joinSteps, type JoinStep } from './join-state.js';

export const regionStates = ['checking', 'stopped', 'joining', 'serving'] as const;
export const standingSteps = ['bootstrap', ...joinSteps] as const;

export type RegionState =
  /**
   * `isRunning`: the components of the process have started. `check` is absent before and after the check.
   */
  | { readonly name: 'checking'; readonly isRunning: boolean; readonly check?: Check | 'due' }
  | { readonly name: 'joining' | 'serving'; readonly check?: Check | 'due' }
  /** `loss`: why the database cannot be used, as a clause. */
  | { readonly name: 'stopped'; readonly loss: string; readonly check?: undefined }
  | { readonly name: 'bootstrapping'; readonly bootstrap: BootstrapStatus; readonly check?: undefined };

/** The check of one start of Postgres, or of a new database. It is `due` until the database is read. */
export interface Check {
  readonly serverStart: string;
  /** The database has never served, and may have replaced the real one. */
  readonly isFirst: boolean;
  readonly beganMillis: number;
  /** The regions that have not responded, have stopped or join, and are not removed. */
  readonly silent: readonly string[];
  /** The last events in the region's own topic were compared with the database. */
  readonly isTopicRead: boolean;
  /** The last heartbeat in the region's Kafka. Absent until it is read. */
  readonly heartbeat: LastHeartbeat | undefined;
  /** The highest count of renewals that another region remembers. */
  readonly renewals: number;
  /** The witnesses have had their time to respond. */
  readonly isOverdue: boolean;
  readonly foreignHeartbeats?: ForeignActivity | undefined;
}

/**
 * Whether another deployment with this name uses the region's Kafka: its heartbeats arrive, or that is not
 * ruled out yet. Only the check of a database that has never served looks for them.
 */
export type ForeignActivity = 'possible' | 'arriving';

/**
 * The last heartbeat in the region's Kafka: the renewals of this database, or that it has none of this
 * database.
 */
export type LastHeartbeat = number | 'none' | 'of-another-database';

/**
 * The results of one round of questions. The database is read last, so no witness can be ahead of it without
 * a loss.
 */
export interface Findings {
  readonly nowMillis: number;
  /** The other regions, without those that are certainly removed. */
  readonly regions: readonly string[];
  /**
   * The renewals that each region remembers, if it has responded in this round, and has no event that the
   * database is missing.
   */
  readonly responses: ReadonlyMap<string, number>;
  /**
   * The regions that have responded in this round that they have stopped or join. They may have lost what
   * this region has lost.
   */
  readonly incomplete: readonly string[];
  readonly isTopicRead: boolean;
  readonly heartbeat: LastHeartbeat | undefined;
  readonly foreignHeartbeats?: ForeignActivity | undefined;
  /**
   * The last renewal of this process; 0 for none. `wasPaused`: since then, so other processes may have
   * continued without it.
   */
  readonly process: { readonly renewals: number; readonly wasPaused: boolean };
  readonly database: {
    readonly serverStart: string;
    readonly isServerChecked: boolean;
    readonly hasServed: boolean;
    readonly renewals: number;
    /** How many processes were renewing leases at the end. */
    readonly processes: number;
  };
}

export type RegionFact =
  /**
   * Postgres has started, or the database is new. `ownsAllShards`: this process has no shard to take over.
   */
  | { readonly kind: 'server-started'; readonly ownsAllShards: boolean }
  | { readonly kind: 'asked'; readonly findings: Findings }
  /** The database has stored that this start of its server is checked. */
  | { readonly kind: 'confirmed' }
  | { readonly kind: 'components-started' }
  | { readonly kind: 'shards-joined' }
  | { readonly kind: 'loss-found'; readonly loss: string }
  | { readonly kind: 'bootstrapping'; readonly bootstrap: BootstrapStatus };

export type RegionAction =
  /** Store that this start of the server is checked, and report `confirmed`. */
  | { readonly kind: 'confirm'; readonly serverStart: string; readonly evidence: Evidence }
  /** Start the components, which report `components-started`. */
  | { readonly kind: 'start' };

export interface RegionTransition {
  readonly state: RegionState;
  readonly action?: RegionAction;
}

/** Why the region may continue. `confirmed`: by another process of the region, or by an operator. */
export type Evidence = 'confirmed' | 'all-regions' | 'process' | 'kafka';

export const initialRegionState: RegionState = { name: 'checking', isRunning: false };

/** The loss of a database that has fewer renewals or commits than a witness remembers. */
export const laterStateKnown =
  'a later state of its database is known, so the database was restored or is a clone';

/** A region that has evidence still gives silent witnesses this time to contradict it. */
const restartGraceMillis = 2_000;
const firstStartGraceMillis = 10_000;

/**
 * By how many renewals of each process a witness may be behind the database. A heartbeat reaches Kafka each
 * second, and a process renews more often than usual while shards change their owner.
 */
const renewalsBehindMax = 30;

export function nextRegionState(state: RegionState, fact: RegionFact): RegionTransition {
  if (fact.kind === 'bootstrapping') return { state: { name: 'bootstrapping', bootstrap: fact.bootstrap } };
  if (state.name === 'stopped' || state.name === 'bootstrapping') return { state };
  switch (fact.kind) {
    case 'server-started': {
      const check = state.check ?? 'due';
      return { state: fact.ownsAllShards ? { ...state, check } : checking(state, check) };
    }
    case 'asked':
      return continueCheck(state, fact.findings);
    case 'confirmed':
      if (state.name !== 'checking') return { state: { name: state.name } };
      if (state.isRunning) return { state: { name: 'joining' } };
      return { state: initialRegionState, action: { kind: 'start' } };
    case 'components-started':
      if (state.name !== 'checking') return { state };
      return { state: state.check ? { ...state, isRunning: true } : { name: 'joining' } };
    case 'shards-joined':
      return { state: state.name === 'joining' ? { ...state, name: 'serving' } : state };
    case 'loss-found':
      return { state: { name: 'stopped', loss: fact.loss } };
  }
}

type Unstopped = Exclude<RegionState, { readonly name: 'stopped' | 'bootstrapping' }>;

function checking(state: Unstopped, check: Check | 'due'): RegionState {
  return { name: 'checking', isRunning: state.name !== 'checking' || state.isRunning, check };
}

function continueCheck(state: Unstopped, findings: Findings): RegionTransition {
  if (!state.check) return { state };
  const { database, process } = findings;
  // Responses from before a further start of the server say nothing about the database after it.
  const isCurrent = state.check !== 'due' && state.check.serverStart === database.serverStart;
  const check = isCurrent ? withFindings(state.check, findings) : newCheck(findings);
  if (Math.max(check.renewals, process.renewals, countOf(check.heartbeat)) > database.renewals)
    return { state: { name: 'stopped', loss: laterStateKnown } };
  const evidence = evidenceOf(check, findings);
  if (!evidence) return { state: check.isOverdue ? checking(state, check) : { ...state, check } };
  const isComplete =
    check.silent.length === 0 && check.isTopicRead && (check.isFirst || check.heartbeat !== undefined);
  if (!isComplete && !check.isOverdue && evidence !== 'confirmed') return { state: { ...state, check } };
  return {
    state: { ...state, check },
    action: { kind: 'confirm', serverStart: check.serverStart, evidence },
  };
}

function newCheck({ database, nowMillis, regions }: Findings): Check {
  return {
    serverStart: database.serverStart,
    isFirst: !database.hasServed,
    beganMillis: nowMillis,
    silent: regions,
    isTopicRead: false,
    heartbeat: undefined,
    renewals: 0,
    isOverdue: false,
  };
}

function withFindings(check: Check, findings: Findings): Check {
  const { regions, responses, incomplete, nowMillis } = findings;
  const isSilent = (region: string): boolean =>
    (check.silent.includes(region) && !responses.has(region)) ||
    (!check.isFirst && incomplete.includes(region));
  return {
    ...check,
    silent: regions.filter(isSilent),
    isTopicRead: check.isTopicRead || findings.isTopicRead,
    heartbeat: check.heartbeat ?? findings.heartbeat,
    foreignHeartbeats: findings.foreignHeartbeats,
    renewals: Math.max(check.renewals, ...responses.values()),
    isOverdue: nowMillis - check.beganMillis >= (check.isFirst ? firstStartGraceMillis : restartGraceMillis),
  };
}

/**
 * Finds evidence that the database has lost no commits, given that no witness is ahead of it.
 *
 * Some of the other regions show nothing: they may have been down since before a snapshot. The same holds for
 * a process or a Kafka cluster whose count is old, and for a cluster that has no heartbeat of this database.
 * A witness counts only if it has seen the last renewals that the database has.
 */
function evidenceOf(check: Check, { database, process }: Findings): Evidence | undefined {
  const haveAllResponded = check.silent.length === 0;
  if (check.isFirst) {
    // Only Kafka may have the events of an earlier database.
    if (!check.isTopicRead || check.foreignHeartbeats) return undefined;
    if (haveAllResponded) return 'all-regions';
    return check.heartbeat === undefined || check.heartbeat === 'of-another-database' ? undefined : 'kafka';
  }
  if (database.isServerChecked) return 'confirmed';
  if (haveAllResponded) return 'all-regions';
  const isRecent = (renewals: number): boolean =>
    renewals > 0 && database.renewals - renewals <= renewalsBehindMax * Math.max(1, database.processes);
  if (!process.wasPaused && isRecent(process.renewals)) return 'process';
  return check.isTopicRead && isRecent(countOf(check.heartbeat)) ? 'kafka' : undefined;
}

function countOf(heartbeat: LastHeartbeat | undefined): number {
  return typeof heartbeat === 'number' ? heartbeat : 0;
}

/**
 * How many epochs a region skips that continues while it may have forgotten votes, see
 * `RegionDatabase.confirm`. A silent region may lead one of the next epochs. Two leaders in different epochs
 * leave one log that counts; two in the same epoch do not. The number is random, because the forgotten time
 * may have skipped epochs too. It is below the step that one message may advance an epoch by.
 *
 * @param fraction random, from 0 to 1
 */
export function epochsToSkip(fraction: number): number {
  return 100 + Math.floor(fraction * 800);
}

/**
 * The check that has found no evidence in its time. The region then waits for a witness, or for an operator.
 */
export function overdueCheck(state: RegionState): Check | undefined {
  return state.name === 'checking' && typeof state.check === 'object' && state.check.isOverdue
    ? state.check
    : undefined;
}

/** How far the shards of one process have joined. */
export interface JoinProgress {
  /** The earliest step of any of them. Absent if only shards of other processes join. */
  readonly step: JoinStep | undefined;
  /** The regions for which the shards at this step wait, sorted. */
  readonly waitsFor: readonly string[];
  /** Number of events that the other regions have and this process is missing. */
  readonly missing: number;
  /** Other processes own shards too, and `missing` does not count those. */
  readonly isPartial?: boolean;
  /** An event in the database that the other regions do not take any more. It cannot join then. */
  readonly lostEvent: string | undefined;
}

/** The state of a region, for operators and programs. */
export interface RegionStanding {
  readonly state: (typeof regionStates)[number];
  /** The current step, or `null` unless the region joins. */
  readonly step: (typeof standingSteps)[number] | null;
  readonly waitsFor: readonly string[];
}

export function standingOf(state: RegionState, progress: JoinProgress | undefined): RegionStanding {
  if (state.name === 'bootstrapping') {
    const source = state.bootstrap.progress?.source;
    return { state: 'joining', step: 'bootstrap', waitsFor: source === undefined ? [] : [regionOf(source)] };
  }
  if (state.name === 'joining')
    return { state: state.name, step: progress?.step ?? null, waitsFor: progress?.waitsFor ?? [] };
  const waitsFor = state.name === 'checking' && typeof state.check === 'object' ? state.check.silent : [];
  return { state: state.name, step: null, waitsFor };
}

/**
 * Why the region does not serve, and what an operator can do; `undefined` if it serves. The error has the
 * properties of `standingOf`.
 */
export function whyNotServing(
  region: string,
  state: RegionState,
  progress: JoinProgress | undefined,
): OperatingError | undefined {
  if (state.name === 'serving') return undefined;
  const properties = { ...standingOf(state, progress) };
  if (state.name === 'stopped') {
    const detail = `Region '${region}' has stopped: ${state.loss}. Check ATOLL_POSTGRES_URL and the volume of Postgres. If this is a separate deployment, such as staging or a backup test, recreate it with its own ATOLL_DEPLOYMENT. If the earlier database is lost, switch its server off, and run: atoll region join ${region}`;
    return new OperatingError('database_replaced', detail, { properties });
  }
  if (state.name === 'bootstrapping')
    return new OperatingError('unavailable', describeBootstrap(state.bootstrap), { properties });
  const detail = state.name === 'checking' ? describeCheck(region, state) : describeJoin(progress);
  return new OperatingError('unavailable', detail, { properties });
}

function describeCheck(region: string, state: RegionState): string {
  const checks = `Region '${region}' is checking that its database is complete.`;
  if (typeof state.check === 'object' && state.check.foreignHeartbeats === 'arriving')
    return `Region '${region}' has a new database, and waits because another deployment with the same name uses its Kafka: heartbeats keep arriving that no key in ATOLL_PUBLIC_KEYS verifies. Its writes would reach the consumers of that deployment. Give this deployment its own ATOLL_DEPLOYMENT and an empty database, or correct ATOLL_KAFKA. If both are correct, stop the other deployment, or run: atoll region join ${region} --apply`;
  const check = overdueCheck(state);
  if (!check) return `${checks} It asks the other regions and its Kafka cluster.`;
  if (check.isFirst && (!check.isTopicRead || check.foreignHeartbeats))
    return `${checks} The database is new, and its Kafka cluster cannot be read. atoll status and the log show the cause.`;
  const kafka =
    check.isTopicRead && check.heartbeat !== undefined
      ? 'has no recent heartbeat of this database'
      : 'does not respond';
  const waits = `${checks} It has no evidence: its Kafka cluster ${kafka}, and these regions are silent, stopped or joining: ${check.silent.join(', ')}. It continues when they respond. If they are running, ATOLL_PEERS must have their admin addresses, which also lead to processes that are not ready.`;
  const join = `atoll region join ${region}`;
  const remove = 'remove them (atoll region remove)';
  if (check.isFirst) return `${waits} If they are lost for good, ${remove}, and run: ${join}`;
  return `${waits} If they were removed, take them out of ATOLL_PEERS. If the database was restored, or may have been, start them or ${remove}, and run: ${join} --apply. If you are certain that it was not, run: ${join} --not-restored --apply`;
}

/** The condition that each step waits for. The awaited regions follow after a colon. */
const waitsUntil: Readonly<Record<JoinStep, string>> = {
  accept: 'it is accepted by',
  'read-kafka': 'it has read its Kafka cluster',
  fetch: 'it has fetched the events of other regions',
  'end-streams': 'it has saved where its earlier databases end',
  promise: 'it has promised the epoch of the other regions',
  report: 'the end of its earlier databases is stored by',
  membership: 'it knows which regions may lead',
  apply: 'it has applied the events of the other regions',
  save: 'it has saved that it has joined',
};

function describeJoin(progress: JoinProgress | undefined): string {
  const { step, waitsFor = [], missing = 0, isPartial, lostEvent } = progress ?? {};
  if (lostEvent !== undefined)
    return `This region cannot join: its database has ${lostEvent}, which no other region had when they continued without it. Start the region with an empty database. Keep this database: its view atoll.event_view has the event.`;
  const backlog = `: it is missing ${missing} events${isPartial ? ' in the shards of this process' : ''}`;
  const joins = `This region joins the others with a new database${missing > 0 ? backlog : ''}.`;
  if (!step) return joins;
  const regions = waitsFor.length > 0 ? `: ${waitsFor.join()}` : '';
  return `${joins} At the step '${step}', it waits until ${waitsUntil[step]}${regions}.`;
}

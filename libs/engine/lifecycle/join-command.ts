/**
 * `atoll region join`: lets a region continue with a database that is new or is missing commits.
 *
 * A database numbers its events under a name, the actor. Suppose that eu has published event 50, and is
 * restored to event 40. Its next write would be a second event 41 (a fork), so `DatabaseGuard` stops it.
 * Under a new actor it can write safely, and fetch 41 to 50 like the events of any other database.
 *
 * `attempt` gives it that actor, after these checks:
 *
 * 1. All regions respond, except removed ones (`askAll`).
 * 2. No fork exists yet, and this database has no event that the others have given up (`compare`).
 * 3. The missing events are not compacted everywhere. An empty database is bootstrapped if any of them is
 *    compacted.
 * 4. A copy of another deployment finds no writes of an earlier copy (`requireNoEarlierCopy`).
 * 5. No database of this region shows activity for 3 s (`requireUnused`).
 *
 * The process then restarts, and `Joining` catches up (PROTOCOL §9).
 */
import { regionOf, type Actor } from '@atoll/core/clocks/dot.js';
import { getOrPut } from '@atoll/core/encoding/collections.js';
import { OperatingError } from '@atoll/core/errors.js';
import { kafkaPrefixOf } from '@atoll/core/lifecycle/deployment-name.js';
import { epochsToSkip, overdueCheck, type RegionState } from '@atoll/core/lifecycle/region-state.js';
import { sleep, type Clock } from '../ports/clock.js';
import type { RegionIdentity } from '../ports/event-log.js';
import { PeerUnavailable } from '../ports/peers.js';
import type { Hashing, Random, RecordAuth } from '../ports/record-auth.js';
import type { DatabaseState, RegionDatabase } from '../ports/region-database.js';
import type { ShardStore } from '../ports/stores/shard-store.js';
import type { IncomingRecord } from '../ports/transport.js';
import type { DatabaseResponse } from '../protocol/messages.js';
import type { PeerRequests } from '../protocol/peer-requests.js';
import { actorsInResponse } from '../protocol/replacement-record.js';
import { streamKey } from '../runtime/stream-key.js';
import {
  askAboutDatabases,
  haveAllRemoved,
  hasIntactDatabase,
  type DatabaseResponses,
} from './ask-about-databases.js';
import type { DatabaseBootstrap } from './bootstrap/database-bootstrap.js';
import { describeGone, findMissingHistory } from './bootstrap/missing-history.js';
import type { DatabaseGuard } from './database-guard.js';
import type { LostCommits } from './lost-commits.js';
import { findWriter, readOwnRecord, unlessKafkaIsDown, type OwnTopicsParts } from './own-topics.js';
import type { RegionLifecycle } from './region-lifecycle.js';

/** The facts that an operator confirms with `atoll region join`. */
export interface JoinStatement {
  /**
   * The database has all commits that it ever had. A region that waits for evidence of that continues under
   * its actor.
   */
  readonly notRestored?: boolean | undefined;
}

/**
 * The result of the command: the state of the region, and how its database differs from the other regions.
 */
export interface JoinReport {
  /**
   * `stopped`: it waits for an operator, or for evidence. `removed`: it runs, but another region has removed
   * it. `joining`: it fetches what it is missing, or is about to. `joined`: it needs nothing.
   */
  readonly state: 'stopped' | 'removed' | 'joining' | 'joined';
  /** Whether the request has changed anything. */
  readonly isApplied: boolean;
  readonly reason: string | null;
  /**
   * The number of this region's events that only other regions have. 0 unless the state was `stopped` or
   * `removed`.
   */
  readonly missing: number;
  /** The number of this region's events that only its database has. 0 in the same cases. */
  readonly onlyHere: number;
}

export interface JoinCommandParts {
  readonly identity: RegionIdentity;
  readonly database: Pick<RegionDatabase, 'read' | 'confirm' | 'replaceActor'>;
  readonly bootstrap: Pick<DatabaseBootstrap, 'begin' | 'resume'>;
  readonly log: { readonly shards: Pick<ShardStore, 'cursors'> };
  readonly regions: readonly string[];
  readonly peerRequests: Pick<PeerRequests, 'send'>;
  readonly transport: OwnTopicsParts['transport'];
  readonly lostCommits: Pick<LostCommits, 'isSameEvent' | 'hashInRegion'>;
  readonly auth: RecordAuth;
  readonly hashing: Hashing;
  readonly clock: Clock;
  readonly random: Pick<Random, 'fraction'>;
  readonly lifecycle: Pick<RegionLifecycle, 'state' | 'rejection'>;
  readonly databaseGuard: Pick<DatabaseGuard, 'reject'>;
  readonly isCloneOfOtherDeployment?: boolean | undefined;
  /** Restarts the process, which is necessary after the actor has changed. */
  readonly restart: () => void;
}

/** How many events of one actor and shard this database has, and the other regions. */
interface ComparedStream {
  readonly actor: Actor;
  here: number;
  elsewhere: number;
  /** True if another region has recorded the end of this stream, and takes no later events. */
  isEnded: boolean;
}

/**
 * The time for which the command watches for activity. It is longer than the pause between two renewals of a
 * database that is in use.
 */
const watchedMillis = 3_000;
const requestMillisMax = 3_000;
const checkMillisMax = 10_000;
/**
 * The maximum number of earlier databases that one other region may name without the signature of this
 * region. All regions store them for ever.
 */
const unsignedActorsMax = 100;
const pauseMillis = 250;
const bootstrapNote =
  'Other regions have compacted events that it is missing, so it bootstraps its database from one of them. When it serves, run: atoll verify';

/**
 * Lets a region continue with a database that is missing commits, or is new (`atoll region join`). Atoll
 * cannot know whether the server of the earlier database is switched off. By running the command, an operator
 * or the program that promoted a standby confirms that it is.
 *
 * It also ends the wait of a region that has no evidence about its database: with a new actor, which is
 * always safe, or with the operator's statement that the database was not restored.
 *
 * It also takes back a removal that has not reached all regions: they end the removal when they accept the
 * new actor (ADR 0022).
 */
export class JoinCommand {
  constructor(private readonly parts: JoinCommandParts) {}

  /**
   * Runs the command. Without `apply` it only reports what the database is missing. It changes nothing if the
   * region needs no new actor, so it can be retried.
   *
   * @throws OperatingError unavailable while the database is still checked, or a region is silent;
   *   precondition_failed if the earlier database may be in use; database_replaced if this database has other
   *   events than the other regions under the same numbers, or is too old
   */
  async run(apply: boolean, { notRestored }: JoinStatement = {}): Promise<JoinReport> {
    if (notRestored === true) return this.continueNotRestored(apply);
    try {
      return await this.attempt(apply);
    } catch (error) {
      if (error instanceof PeerUnavailable)
        throw new OperatingError('unavailable', 'another region has stopped responding', { cause: error });
      if (!(error instanceof OperatingError) || error.code !== 'precondition_failed') throw error;
      // Retry once. The last renewal or heartbeat of a process that has just stopped can look like a database
      // that is in use.
      return this.attempt(apply);
    }
  }

  /**
   * Handles `--not-restored`: the region keeps its actor.
   *
   * @throws OperatingError precondition_failed if the database is known to be new or to be missing commits
   */
  private async continueNotRestored(apply: boolean): Promise<JoinReport> {
    const { database, lifecycle, random } = this.parts;
    await this.readWhenChecked();
    const { state, rejection } = lifecycle;
    if (!rejection || !needsOperator(state)) return this.nothingToDo({ hasNewActor: false });
    // The statement can only replace evidence that has not arrived in time. It cannot overrule a proven loss,
    // and does not apply to a database that has never served (`isFirst`).
    const check = overdueCheck(state);
    if (!check || check.isFirst)
      throw new OperatingError(
        'precondition_failed',
        `the database is new, or is missing commits, so the region cannot continue under its actor. ${rejection.message}`,
      );
    // The operator states only that no commits are lost, not that the database replaces no earlier one.
    const isOnlyDatabase = false;
    // If the operator is wrong, the database has forgotten votes. Skipping election epochs avoids a second
    // leader in one of them.
    if (apply) await database.confirm(check.serverStart, isOnlyDatabase, epochsToSkip(random.fraction()));
    const report = { isApplied: apply, reason: rejection.message, missing: 0, onlyHere: 0 };
    return { state: apply ? 'joined' : 'stopped', ...report };
  }

  private nothingToDo({ hasNewActor }: { readonly hasNewActor: boolean }): JoinReport {
    const reason = this.parts.lifecycle.rejection?.message ?? null;
    const state = hasNewActor || reason !== null ? 'joining' : 'joined';
    return { state, isApplied: false, reason, missing: 0, onlyHere: 0 };
  }

  private async attempt(apply: boolean): Promise<JoinReport> {
    const { bootstrap, database, identity, lifecycle, log, restart } = this.parts;
    const state = await this.readWhenChecked();
    // An earlier call, perhaps in another process, may have changed the actor since this process started.
    if (state.actor !== identity.actor) {
      restart();
      return this.nothingToDo({ hasNewActor: true });
    }
    const { rejection } = lifecycle;
    if (!rejection || !needsOperator(lifecycle.state)) {
      const removers = await this.findRemovers(rejection !== undefined);
      if (removers.length > 0) return this.takeBackRemoval(removers, apply);
      return this.nothingToDo({ hasNewActor: false });
    }
    const responses = await this.askAll();
    if (this.parts.isCloneOfOtherDeployment && !state.isConfirmed) await this.requireNoEarlierCopy(responses);
    const { missing, onlyHere } = await this.compare(responses);
    const history = await findMissingHistory(log, responses);
    // `gone` is a missing event that cannot be fetched. Only an empty database (`isEmpty`) can be
    // bootstrapped instead.
    if (history?.gone && !history.isEmpty)
      throw new OperatingError(
        'database_replaced',
        `Region '${identity.region}' cannot join: ${describeGone(history.gone)}`,
      );
    const reason = history?.isEmpty ? `${rejection.message}. ${bootstrapNote}` : rejection.message;
    const report = { reason, missing, onlyHere };
    if (!apply) return { state: 'stopped', isApplied: false, ...report };
    await this.requireUnused(responses, state.renewals);
    const replaces = await this.earlierActors(responses);
    if (history?.isEmpty) return { state: 'joining', isApplied: await bootstrap.begin(replaces), ...report };
    const isApplied = await database.replaceActor(replaces);
    restart();
    return { state: 'joining', isApplied, ...report };
  }

  /**
   * The regions that have removed this region. A removal that lists only earlier databases may be about to
   * end through a join. So it counts only if this region serves, and the other region has no doubt about its
   * own database.
   */
  private async findRemovers(isJoining: boolean): Promise<readonly string[]> {
    const { identity, regions, peerRequests } = this.parts;
    const isRemover = (response: DatabaseResponse): boolean =>
      response.removed.some(
        ([one, actors]) =>
          one === identity.region &&
          (actors.includes(identity.actor) || (!isJoining && hasIntactDatabase(response))),
      );
    const responses = [...(await askAboutDatabases(peerRequests, regions, requestMillisMax))];
    return responses.flatMap(([region, response]) => (isRemover(response) ? [region] : [])).sort();
  }

  /**
   * Stops this running region, and gives it a new actor. The comparison comes first and throws if a join is
   * impossible, so the command does not stop a region in vain.
   */
  private async takeBackRemoval(removers: readonly string[], apply: boolean): Promise<JoinReport> {
    const compared = await this.compare(await this.askAll());
    const reason = `it was removed in ${removers.join(', ')}, and needs a new identity to take part again`;
    if (!apply) return { state: 'removed', isApplied: false, reason, ...compared };
    await this.parts.databaseGuard.reject(reason);
    return this.attempt(apply);
  }

  /**
   * Reads the state of the database once `DatabaseGuard` has checked it. With a new database, or after a
   * start of its server, the region needs a moment to notice what is missing.
   */
  private async readWhenChecked(): Promise<DatabaseState> {
    const { clock, database, identity, lifecycle } = this.parts;
    const untilMillis = clock.monotonicMillis() + checkMillisMax;
    for (;;) {
      const state = await database.read();
      if (state.isBootstrapping) this.parts.bootstrap.resume();
      const isUsable =
        state.isServerChecked && state.loss === undefined && lifecycle.state.name !== 'checking';
      if (
        isUsable ||
        state.isBootstrapping ||
        needsOperator(lifecycle.state) ||
        state.actor !== identity.actor
      )
        return state;
      if (clock.monotonicMillis() > untilMillis)
        throw new OperatingError('unavailable', 'it is not certain yet whether the database is complete');
      await sleep(clock, pauseMillis);
    }
  }

  /** @throws OperatingError unavailable if a region does not respond that the others have not removed */
  private async askAll(): Promise<DatabaseResponses> {
    const { regions, peerRequests } = this.parts;
    const responses = await askAboutDatabases(peerRequests, regions, requestMillisMax);
    // This region is stopped, so an operator cannot remove a lost region here. The removals of the responding
    // regions count instead. Each shard checks them again during its join.
    const silent = regions.find((region) => !responses.has(region) && !haveAllRemoved(responses, region));
    if (silent === undefined) return responses;
    const detail = `region '${silent}' does not respond, so it is not certain that the earlier database is out of use. If ${silent} runs, ATOLL_PEERS must have its admin address, which also leads to processes that are not ready. If ${silent} is lost for good, run: atoll region remove ${silent}. If no region serves, take it out of ATOLL_PEERS and ATOLL_KAFKA instead`;
    throw new OperatingError('unavailable', detail);
  }

  /**
   * A join recovers the writes of the region's earlier databases. If staging is refreshed from a backup of
   * production, those are last week's tests, which must not return.
   *
   * @throws OperatingError database_replaced; unavailable if a Kafka cluster does not respond
   */
  private async requireNoEarlierCopy(responses: DatabaseResponses): Promise<void> {
    const { identity, log, regions, transport } = this.parts;
    const reject = (where: string): never => {
      throw new OperatingError(
        'database_replaced',
        `this database is a clone of another deployment, but ${where} has events of an earlier database of ${identity.region} in '${identity.deployment}', whose writes would return. To refresh a clone, stop all its regions, delete its topics ${kafkaPrefixOf(identity.deployment)}* in all clusters, and replace the databases of all regions: see docs/operating/staging.md. To repair one region, use a clone of another region of this deployment`,
      );
    };
    const copied = new Set([...(await log.shards.cursors()).values()].flat().map(({ actor }) => actor));
    // The setting may be left over, and the database is empty.
    if (copied.size === 0) return;
    const isEarlier = (actor = identity.actor): boolean =>
      actor !== identity.actor && regionOf(actor) === identity.region && !copied.has(actor);
    for (const [region, { streams }] of responses)
      if (streams.some(({ actor, seq }) => seq > 0 && isEarlier(actor))) reject(`region '${region}'`);
    const isWanted = (record: IncomingRecord): boolean =>
      isEarlier(readOwnRecord(record, this.parts)?.dot.actor);
    for (const cluster of [identity.region, ...regions]) {
      const records = await unlessKafkaIsDown(() => transport.lastOwnRecords(cluster, isWanted));
      if (!records)
        throw new OperatingError('unavailable', `the Kafka cluster of ${cluster} does not respond`);
      if (records.length > 0) reject(`the Kafka cluster of ${cluster}`);
    }
  }

  /**
   * Counts the events of this region that the database is missing, and those that only it has.
   *
   * @throws OperatingError database_replaced if it has events that the other regions cannot take
   */
  private async compare(responses: DatabaseResponses): Promise<Pick<JoinReport, 'missing' | 'onlyHere'>> {
    const { identity, log } = this.parts;
    await this.requireOneBranch(responses);
    const cursors = await log.shards.cursors();
    const streams = new Map<string, ComparedStream>();
    const streamOf = (shard: number, actor: Actor): ComparedStream =>
      getOrPut(streams, streamKey(shard, actor), () => ({ actor, here: 0, elsewhere: 0, isEnded: false }));
    for (const [shard, rows] of cursors)
      for (const { actor, stored } of rows) streamOf(shard, actor).here = stored;
    for (const [region, response] of responses)
      for (const theirs of response.streams) {
        const { shard, actor, seq, end } = theirs;
        const stream = streamOf(shard, actor);
        // Prefer the recorded end of the stream. A region that does not know that end yet stores nothing
        // beyond it.
        stream.elsewhere = Math.max(stream.elsewhere, end ?? seq);
        stream.isEnded ||= end !== undefined;
        const own = cursors.get(shard)?.find((row) => row.actor === actor && row.stored > 0);
        if (own && !(await this.isSameStream(region, theirs, own))) throw forkError(region, actor);
      }
    let missing = 0;
    let onlyHere = 0;
    for (const { actor, here, elsewhere, isEnded } of streams.values()) {
      if (isEnded && here > elsewhere) throw beyondStreamEndError(here - elsewhere, actor);
      if (regionOf(actor) !== identity.region) continue;
      missing += Math.max(0, elsewhere - here);
      onlyHere += Math.max(0, here - elsewhere);
    }
    return { missing, onlyHere };
  }

  /**
   * Checks that the other regions agree with each other. After a fork, the new actor would take one branch,
   * and the regions would differ for ever.
   *
   * @throws OperatingError database_replaced if two other regions have different events under the same
   *   numbers
   */
  private async requireOneBranch(responses: DatabaseResponses): Promise<void> {
    const byStream = new Map<string, Map<string, DatabaseResponse['streams'][number]>>();
    for (const [region, { streams }] of responses)
      for (const stream of streams.filter(({ seq }) => seq > 0))
        getOrPut(byStream, streamKey(stream.shard, stream.actor), () => new Map()).set(region, stream);
    for (const byRegion of byStream.values()) {
      const [first, ...shorter] = [...byRegion].sort(([, a], [, b]) => b.seq - a.seq);
      if (!first) continue;
      const [longest, head] = first;
      for (const [region, { shard, actor, seq, hash }] of shorter) {
        const hashInLongest =
          seq === head.seq
            ? head.hash
            : await this.parts.lostCommits.hashInRegion(longest, shard, { actor, seq });
        if (hashInLongest !== undefined && hashInLongest !== hash)
          throw twoBranchesError([longest, region], actor);
      }
    }
  }

  /**
   * All databases of this region that are known anywhere. A region accepts only an actor that replaces those
   * that it knows.
   */
  private async earlierActors(responses: DatabaseResponses): Promise<readonly Actor[]> {
    const { identity, log } = this.parts;
    const here = [...(await log.shards.cursors()).values()].flat().map(({ actor }) => actor);
    const elsewhere = [...responses].flatMap(([region, response]) => this.actorsReportedBy(region, response));
    const own = here.filter((actor) => regionOf(actor) === identity.region);
    return [...new Set([identity.actor, ...own, ...elsewhere])].sort();
  }

  /**
   * The databases of this region that another region names.
   *
   * @throws OperatingError precondition_failed if they cannot be real
   */
  private actorsReportedBy(region: string, response: DatabaseResponse): readonly Actor[] {
    const { identity } = this.parts;
    const named = [...actorsInResponse(response, this.parts)].filter(
      (actor) => regionOf(actor) === identity.region,
    );
    // Without streams and removals, only the names that this region has signed remain.
    const signed = actorsInResponse({ ...response, streams: [], removed: [] }, this.parts);
    if (named.length - signed.size <= unsignedActorsMax) return named;
    throw new OperatingError(
      'precondition_failed',
      `region '${region}' names ${named.length} earlier databases of this region, so it is faulty. Fix it, or stop and remove it`,
    );
  }

  /**
   * Whether the shorter of the two streams is a prefix of the longer one. Also true if a difference cannot be
   * proven.
   */
  private async isSameStream(
    region: string,
    theirs: DatabaseResponse['streams'][number],
    own: { readonly stored: number; readonly hash: string },
  ): Promise<boolean> {
    const { lostCommits } = this.parts;
    if (theirs.seq === own.stored) return theirs.hash === own.hash;
    if (theirs.seq === 0) return true;
    const seq = Math.min(theirs.seq, own.stored);
    return (await lostCommits.isSameEvent(region, theirs.shard, { actor: theirs.actor, seq })) !== false;
  }

  /**
   * Watches for three signs of a database in use: new Kafka records, new heartbeats in other regions, and
   * lease renewals in this database. This process does not replicate now, so it causes none of them.
   *
   * @throws OperatingError precondition_failed if a database of this region is in use
   */
  private async requireUnused(before: DatabaseResponses, ownRenewals: number): Promise<void> {
    const { clock, database, identity } = this.parts;
    const [writer] = await Promise.all([findWriter(this.parts, watchedMillis), sleep(clock, watchedMillis)]);
    if (writer) {
      const detail = `the Kafka cluster of ${writer.cluster} is receiving new records from ${writer.actor}: the earlier database of ${identity.region} is in use. If it belongs to this deployment, switch its server off first. If it belongs to another deployment, recreate this deployment with its own ATOLL_DEPLOYMENT`;
      throw new OperatingError('precondition_failed', detail);
    }
    for (const [region, { renewals, renewalsAgeMillis = 0 }] of await this.askAll()) {
      // Ignore a heartbeat from before the watch. It can look new, because the earlier response may come from
      // another process, which had missed it.
      if (renewalsAgeMillis >= watchedMillis) continue;
      const earlier = before.get(region)?.renewals;
      if (renewals && (renewals.actor !== earlier?.actor || renewals.count > earlier.count)) {
        const detail = `region '${region}' receives heartbeats of ${renewals.actor}: the earlier database of ${identity.region} is in use. Switch its server off first`;
        throw new OperatingError('precondition_failed', detail);
      }
    }
    if ((await database.read()).renewals > ownRenewals)
      throw new OperatingError(
        'precondition_failed',
        'another process uses this database: check ATOLL_POSTGRES_URL',
      );
  }
}

/**
 * Whether the region has stopped, or its check has found no evidence in time. A new database (`isFirst`) must
 * also have read its Kafka, which may have events for it.
 */
function needsOperator(state: RegionState): boolean {
  const check = overdueCheck(state);
  return state.name === 'stopped' || (check !== undefined && (!check.isFirst || check.isTopicRead));
}

/**
 * The error for a fork between this database and another region. Starting with an empty database is not
 * enough: it would take the other events from the topics, and fork again.
 */
function forkError(region: string, actor: Actor): OperatingError {
  return new OperatingError(
    'database_replaced',
    `this database has different events of ${actor} than region '${region}' under the same numbers, because a database was used after a restore. Keep this database, and follow the runbook atoll-fork from step 1. The region that has forked is ${regionOf(actor)}`,
  );
}

function twoBranchesError([one, other]: readonly [string, string], actor: Actor): OperatingError {
  return new OperatingError(
    'database_replaced',
    `regions '${one}' and '${other}' have different events of ${actor} under the same numbers, and only one of them can keep its database. Follow the runbook atoll-fork. The region that has forked is ${regionOf(actor)}`,
  );
}

/**
 * The error for events beyond the recorded end of an actor's stream. The other regions rely on that end, and
 * cannot take them.
 */
function beyondStreamEndError(count: number, actor: Actor): OperatingError {
  return new OperatingError(
    'database_replaced',
    `this database has ${count} events of ${actor} that no other region had when they continued without it. If they are serving, start the region with an empty database, and run the command again. Keep this database: its view atoll.event_view has the events that only it has`,
  );
}

import { regionOf, type Actor } from '@atoll/core/clocks/dot.js';
import { getOrPut } from '@atoll/core/encoding/collections.js';
import type { Event, StoredEvent } from '@atoll/core/events/event.js';
import type { DeploymentProblem } from '../ports/deployment-problems.js';
import { BackgroundWork } from '../runtime/background-work.js';
import type { RegionContext } from '../runtime/region-context.js';
import { streamKey } from '../runtime/stream-key.js';

/** The reason why a shard waits, and the step of an operator that ends the wait. */
export type Wait = Pick<DeploymentProblem, 'problem' | 'remedy'>;

/** The subjects of the problems in the status. */
export const joinSubject = (region: string): string => `join of ${region}`;
export const removalSubject = (region: string): string => `removal of ${region}`;

/** The subject of a report about events that were given up. Nothing waits for them. */
const givenUpSubject = 'events in Kafka';

interface Entry extends Wait {
  readonly subject: string;
  /**
   * `usual`: a wait that is too short to be reported. `long`: a reported wait. `loss`: events were given up.
   */
  readonly kind: 'usual' | 'long' | 'loss';
  /** The time at which the problem was first noted (monotonic clock). */
  readonly sinceMillis: number;
  readonly untilMillis: number;
}

const reportIntervalMillis = 1_000;
/** Waits up to this length are normal, and are not reported. */
const unreportedMillisMax = 5_000;
/**
 * The lifetime of an entry, which is longer than a round of a join. A wait that is not noted again has ended:
 * the shard has moved, or the requests have stopped.
 */
const entryLifetimeMillis = 15_000;
const lossLifetimeMillis = 3_600_000;
/**
 * An event that arrives so long after its creation belongs to a backlog. Current writes arrive also while a
 * join is stuck.
 */
const backlogAgeMillisMin = 5_000;
/** The longest pause within a backlog that still arrives. It allows for one fetch that times out. */
const backlogPauseMillisMax = 10_000;
/** A stream catches up when its lag falls by this much. Smaller changes are jitter. */
const lagStepMillis = 1_000;
/** An operator who repeats a command within this time continues the same join or removal. */
const attemptPauseMillisMax = 600_000;
/**
 * How many outages may begin a new backlog in one join or removal. Without a limit, a link that delivers in
 * bursts would hide a stuck wait for ever.
 */
const outagesMax = 10;
const progressLogMillis = 30_000;

/**
 * Warns operators when the join of a new database or the removal of a region is stuck, or has given up
 * events. Each shard notes what it waits for after each attempt. A wait that stays the same for 5 s appears
 * in the status, the log and a metric (PROTOCOL §9).
 *
 * The shards share a few fetches and one Kafka consumer, so a shard can wait for hours while others catch up.
 * No wait is therefore reported while the process stores a backlog.
 *
 * An event is late if it arrives at least 5 s after its creation. Not every late event shows a backlog: a
 * region can lag for ever, or its clock can be behind, and that must not hide a stuck wait. So a late event
 * counts in only two cases, both of which end:
 *
 * - It was created before the join or removal began.
 * - Its stream catches up: the lag is a new minimum, such as 50 s after 60 s.
 *
 * An outage during the operation causes a new backlog, so both rules begin again at its end.
 */
export class Waits {
  private readonly entries = new Map<string, Entry>();
  private readonly background = new BackgroundWork();
  /** The time of the last commit with events of a backlog (monotonic clock). */
  private lastBacklogCommitMillis = -Infinity;
  /** The time of the last wait of each subject (monotonic clock). */
  private readonly notedMillis = new Map<string, number>();
  /**
   * The time at which the latest join or removal began to wait, or an outage during it ended (wall clock).
   */
  private backlogCutoffMillis = Infinity;
  /** The lowest lag of each stream among its late events that were created after `backlogCutoffMillis`. */
  private readonly lowestLagMillis = new Map<string, number>();
  /** The last event of each database: when it arrived (wall clock), and how late. */
  private readonly lastArrivals = new Map<Actor, { readonly atMillis: number; readonly lagMillis: number }>();
  private outagesLeft = 0;
  private receivedEvents = 0;
  private progressLoggedMillis = -Infinity;

  constructor(private readonly context: Pick<RegionContext, 'clock' | 'telemetry'>) {}

  start(): void {
    this.background.repeat(this.context.clock, reportIntervalMillis, () => this.report());
  }

  async stop(): Promise<void> {
    await this.background.stop();
    this.entries.clear();
    this.report();
  }

  /** Notes the events of other databases that a commit has stored, to detect a backlog. */
  received(events: readonly StoredEvent[]): void {
    if (events.length === 0) return;
    const { clock } = this.context;
    const nowMillis = clock.wallMillis();
    this.receivedEvents += events.length;
    const progress = events.filter(({ event }) => this.noteLag(event, nowMillis));
    if (progress.length > 0) this.lastBacklogCommitMillis = clock.monotonicMillis();
  }

  /** Notes how late an event has arrived, and returns whether it is progress of a backlog. */
  private noteLag({ shard, dot, time }: Event, nowMillis: number): boolean {
    const lagMillis = nowMillis - time.wallMillis;
    this.noteArrival(dot.actor, nowMillis, lagMillis);
    if (lagMillis < backlogAgeMillisMin) return false;
    if (time.wallMillis <= this.backlogCutoffMillis) return true;
    const key = streamKey(shard, dot.actor);
    const lowestMillis = getOrPut(this.lowestLagMillis, key, () => lagMillis);
    if (lagMillis > lowestMillis - lagStepMillis) return false;
    this.lowestLagMillis.set(key, lagMillis);
    return true;
  }

  /**
   * An outage has ended if a database was silent, and its lag has grown meanwhile. An idle database keeps its
   * lag.
   */
  private noteArrival(actor: Actor, atMillis: number, lagMillis: number): void {
    const last = this.lastArrivals.get(actor) ?? { atMillis: -Infinity, lagMillis: 0 };
    this.lastArrivals.set(actor, { atMillis, lagMillis });
    const outageMillis = Math.min(atMillis - last.atMillis, lagMillis - last.lagMillis);
    if (outageMillis < backlogAgeMillisMin || this.outagesLeft === 0) return;
    this.outagesLeft -= 1;
    this.beginBacklog();
  }

  private beginBacklog(): void {
    this.backlogCutoffMillis = this.context.clock.wallMillis();
    this.lowestLagMillis.clear();
  }

  /** Whether the process has stored events of a backlog in the last `millis`. */
  hasAdvancedWithin(millis: number): boolean {
    return this.context.clock.monotonicMillis() - this.lastBacklogCommitMillis <= millis;
  }

  /**
   * Records what a shard waits for. Call it after each attempt. A wait is reported when its `problem` has not
   * changed for 5 s. So the text should name the awaited event, and change when the shard advances.
   *
   * @param wait `undefined` ends it
   */
  note(subject: string, shard: number, part: 'kafka' | 'regions' | 'proofs', wait: Wait | undefined): void {
    const key = `${subject} ${shard} ${part}`;
    if (!wait) return void this.entries.delete(key);
    const now = this.context.clock.monotonicMillis();
    if (now - (this.notedMillis.get(subject) ?? -Infinity) > attemptPauseMillisMax) {
      this.outagesLeft = outagesMax;
      this.beginBacklog();
    }
    this.notedMillis.set(subject, now);
    const known = this.entries.get(key);
    const sinceMillis = known?.problem === wait.problem ? known.sinceMillis : now;
    const kind = now - sinceMillis < unreportedMillisMax ? 'usual' : 'long';
    this.entries.set(key, { subject, ...wait, kind, sinceMillis, untilMillis: now + entryLifetimeMillis });
  }

  /** Warns for an hour that a shard continues without events that only Kafka has. */
  noteGivenUp(subject: string, shard: number, reason: string): void {
    const { telemetry } = this.context;
    const problem = `the ${subject} gave up the events that only Kafka has: ${reason}`;
    telemetry.log('warn', 'a join or a removal gave up the events that only Kafka has', {
      subject,
      shard,
      reason,
    });
    this.reportLoss(`${subject} ${shard} given up`, {
      subject: givenUpSubject,
      problem,
      remedy: `after the ${subject}, check the last writes of that region, and redo those that are missing. Events that another region stores are kept`,
    });
  }

  /**
   * Warns for an hour that a shard continues without the events of a database, because no region has any of
   * them.
   */
  noteLost(shard: number, actor: Actor): void {
    this.context.telemetry.log('warn', 'a shard gave up the events of a lost database', { shard, actor });
    this.reportLoss(`${actor} ${shard} lost`, {
      subject: 'lost events',
      problem: `shard ${shard} gave up the events of ${actor}, which no region has. Later writes to their entities are discarded, and causal writes to other entities are applied without them`,
      remedy: `check the entities that ${regionOf(actor)} had written, and redo the writes that are missing`,
    });
  }

  /**
   * Warns for an hour that a shard has discarded the strong writes of a former leader, because a part of the
   * log was lost.
   */
  noteLostTerm(shard: number, leader: Actor): void {
    this.context.telemetry.log('warn', 'a shard gave up the events of a lost database', {
      shard,
      actor: leader,
    });
    this.reportLoss(`${shard} lost term`, {
      subject: 'lost events',
      problem: `shard ${shard} discarded the strong writes of the leader ${leader}, because a part of its strong log was lost`,
      remedy: 'check the entities of strong types, and redo the writes that are missing',
    });
  }

  private reportLoss(key: string, loss: Wait & Pick<Entry, 'subject'>): void {
    const now = this.context.clock.monotonicMillis();
    this.entries.set(key, {
      ...loss,
      kind: 'loss',
      sinceMillis: now,
      untilMillis: now + lossLifetimeMillis,
    });
    this.report();
  }

  /**
   * Publishes the current warnings, and deletes expired entries. Shards with the same remedy are one problem.
   */
  private report(): void {
    const { clock, telemetry } = this.context;
    const now = clock.monotonicMillis();
    const groups = new Map<string, { readonly first: Entry; shards: number }>();
    const isAdvancing = this.hasAdvancedWithin(backlogPauseMillisMax);
    for (const [key, entry] of this.entries) {
      if (now > entry.untilMillis) this.entries.delete(key);
      else if (isAdvancing && entry.kind !== 'loss') this.logProgress(entry.subject, now);
      else if (entry.kind !== 'usual') {
        const groupKey = `${entry.subject}\n${entry.remedy}`;
        getOrPut(groups, groupKey, () => ({ first: entry, shards: 0 })).shards += 1;
      }
    }
    const problems = [...groups.values()].map(({ first: { subject, problem, remedy }, shards }) => ({
      subject,
      severity: 'warning' as const,
      problem: shards > 1 ? `${problem} (one of ${shards} shards)` : problem,
      remedy,
    }));
    telemetry.report('joins and removals', problems);
  }

  private logProgress(subject: string, nowMillis: number): void {
    if (nowMillis - this.progressLoggedMillis < progressLogMillis) return;
    this.progressLoggedMillis = nowMillis;
    const { receivedEvents } = this;
    this.context.telemetry.log('info', 'a join or a removal is making progress', { subject, receivedEvents });
  }
}

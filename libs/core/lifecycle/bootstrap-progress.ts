import { regionOf, type Actor, type Dot } from '../clocks/dot.js';

/*
 * Bootstrap: how an empty database copies the database of another region, its source (PROTOCOL §9, ADR 0022).
 *
 *     stage         what is copied
 *
 *     events        the events, in a few rounds through all shards ◄──┐
 *        ▼                                                            │
 *     last-events   from a snapshot: the events that are left ────────┤ the snapshot has ended
 *        ▼                                                            │
 *     tables        from the same snapshot: all other tables ─────────┘
 *        ▼
 *     complete      the database gets a new actor, which joins
 *
 * An event that the source compacts before it is copied is in a base snapshot, which is copied with the
 * tables. The progress is stored with each page.
 */

/** The last event of a stream. */
export interface StreamHead extends Dot {
  readonly shard: number;
  readonly hash: string;
}

export interface Snapshot {
  readonly id: string;
  /** An estimate of its rows, without events. */
  readonly rows: number;
}

/**
 * `shard`: the first one that the round has not finished. `after`: the position in the tables, absent at
 * their start.
 */
export type BootstrapStage =
  | { readonly name: 'events'; readonly round: number; readonly shard: number }
  | { readonly name: 'last-events'; readonly snapshot: Snapshot; readonly shard: number }
  | { readonly name: 'tables'; readonly snapshot: Snapshot; readonly after?: string; readonly rows: number }
  | { readonly name: 'complete' };

/** The progress of a bootstrap, which is stored as JSON. */
export interface BootstrapProgress {
  /** The earlier databases of the region, if an operator has stated that they are gone. */
  readonly replaces?: readonly Actor[] | undefined;
  /** The database that is copied. Absent until the first page is stored. */
  readonly source?: Actor;
  readonly stage: BootstrapStage;
  /** How far each stream is copied. */
  readonly heads: readonly StreamHead[];
  readonly events: number;
  /** The number of events still to copy, including those that the source has compacted. */
  readonly eventsLeft: number;
}

/**
 * Each round copies what was written during the one before, so it is shorter. Little is left for the
 * snapshot.
 */
export const roundsWithoutSnapshot = 3;

export function initialBootstrapProgress(replaces: readonly Actor[] | undefined): BootstrapProgress {
  return { replaces, stage: { name: 'events', round: 0, shard: 0 }, heads: [], events: 0, eventsLeft: 0 };
}

/** The source's response to a request for events. */
export interface CopiedEvents {
  readonly source: Actor;
  /** The heads of the streams that this page has advanced. */
  readonly heads: readonly StreamHead[];
  readonly events: number;
  readonly eventsLeft: number;
  /** The shard at which the round continues. Absent at the end of the round. */
  readonly nextShard?: number | undefined;
}

export function afterEvents(
  progress: BootstrapProgress,
  stage: EventStage,
  page: CopiedEvents,
): BootstrapProgress {
  const { source, eventsLeft, nextShard } = page;
  const heads = new Map([...progress.heads, ...page.heads].map((one) => [`${one.shard} ${one.actor}`, one]));
  return {
    ...progress,
    source,
    stage: nextShard === undefined ? afterRound(stage) : { ...stage, shard: nextShard },
    heads: [...heads.values()],
    events: progress.events + page.events,
    eventsLeft,
  };
}

export type EventStage = Extract<BootstrapStage, { readonly shard: number }>;

function afterRound(stage: EventStage): BootstrapStage {
  if (stage.name === 'events') return { name: 'events', round: stage.round + 1, shard: 0 };
  return { name: 'tables', snapshot: stage.snapshot, rows: 0 };
}

/**
 * The progress after the source has ended its snapshot. The copied events stay, and one more round copies
 * those that were written since.
 */
export function afterSnapshotEnded(progress: BootstrapProgress): BootstrapProgress {
  return { ...progress, stage: { name: 'events', round: roundsWithoutSnapshot - 1, shard: 0 } };
}

/** The bootstrap as one process sees it. */
export interface BootstrapStatus {
  /** The stored progress. Absent until it is read. */
  readonly progress?: BootstrapProgress | undefined;
  /** Why the last step of this process has failed. */
  readonly problem?: string | undefined;
  /** The steps have failed for a long time. A single failure is no reason to give up the source. */
  readonly isStalled?: boolean;
}

export function describeBootstrap({ progress, problem, isStalled }: BootstrapStatus): string {
  const source = progress?.source === undefined ? 'another region' : regionOf(progress.source);
  const sentences = [
    `This region is bootstrapping its database from ${source}, because other regions have compacted events that it is missing.`,
    ...(progress?.source === undefined ? [] : [describeProgress(progress)]),
    ...(problem === undefined ? [] : [`The last step failed, and will be retried: ${problem}.`]),
    ...(!isStalled || progress?.source === undefined
      ? []
      : [
          `If ${source} fails and cannot be repaired, stop it, and run: atoll region remove ${source}. The bootstrap then uses another region.`,
        ]),
  ];
  return sentences.join(' ');
}

function describeProgress({ stage, events, eventsLeft }: BootstrapProgress): string {
  if (stage.name === 'complete') return `It has ${events} events, and all other rows.`;
  if (stage.name !== 'tables') return `It has ${events} events, and at most ${eventsLeft} are left.`;
  const total = Math.max(stage.rows, stage.snapshot.rows);
  return `It has ${events} events, and ${stage.rows} of about ${total} other rows.`;
}

import { computed, signal } from '@preact/signals';
import type { Conflict, EntityRef, HistoryEntry } from '@atoll/api/types.js';
import { AtollError } from '@atoll/client/admin';
import { clientOf } from '../cli-requests.js';
import { keyOf } from '../conflicts/describe-conflict.js';
import { formatError } from '../format.js';
import { NewestResponses } from '../newest-responses.js';
import { followChanges } from '../open-changes.js';
import { readConflicts, readEntity, type EntityHere } from '../region-reads.js';
import { mergeHistories } from './merge-histories.js';

/** The last response of one region. */
export interface RegionAnswer {
  readonly entity: EntityHere;
  /** The history, the latest arrival first. */
  readonly entries: readonly HistoryEntry[];
  /** `after` of the next older page; `null` if there is none. */
  readonly next: string | null;
  /** See `HistoryPage`. */
  readonly compactedUntil: string | null;
  /** The open ones first. */
  readonly conflicts: readonly Conflict[];
  readonly hasMoreConflicts: boolean;
}

const entriesPerPage = 50;
/**
 * More entries are dropped when new ones arrive, so that the history of a busy entity does not grow without
 * end.
 */
const entriesMax = 2_000;
const conflictsMax = 20;
/** Changes that arrive together are read once. */
const readPauseMillis = 500;

type LoadedHistory = Pick<RegionAnswer, 'entries' | 'next'>;

/**
 * The newest page, followed by the older ones that the visitor has loaded, if no entry is missing between
 * them.
 */
function withOlder(newest: LoadedHistory, known: LoadedHistory | undefined): LoadedHistory {
  const { entries, next } = newest;
  if (next === null || known === undefined || known.entries.length <= entriesPerPage)
    return { entries, next };
  const last = entries.at(-1);
  const place = known.entries.findIndex(({ dot }) => dot === last?.dot);
  if (place < 0 || known.entries.length > entriesMax) return { entries, next };
  return { entries: [...entries, ...known.entries.slice(place + 1)], next: known.next };
}

/**
 * An entity in every region, kept up to date. Each region is asked itself, so that one without an answer
 * hides nothing.
 */
export class EntityView {
  readonly answers = signal<ReadonlyMap<string, RegionAnswer>>(new Map());
  /** Regions without an answer, with the reason. What they answered before stays. */
  readonly failures = signal<ReadonlyMap<string, string>>(new Map());
  readonly rows = computed(() =>
    mergeHistories(
      new Map(
        Array.from(this.answers.value, ([region, { entries, entity, next, compactedUntil }]) => [
          region,
          {
            entries,
            seen: entity.seen,
            hasMore: next !== null,
            compactedUntil,
            isSilent: this.failures.value.has(region),
          },
        ]),
      ),
    ),
  );
  readonly hasOlder = computed(() =>
    [...this.answers.value].some(([region, { next }]) => next !== null && !this.failures.value.has(region)),
  );
  /** Up to this time, a region may have compacted events. */
  readonly compactedUntil = computed(() =>
    [...this.answers.value.values()]
      .flatMap(({ compactedUntil }) => compactedUntil ?? [])
      .toSorted()
      .at(-1),
  );
  /** Tracks the newest response of each region. */
  private readonly responses = new NewestResponses();
  private readonly waiting = new Map<string, ReturnType<typeof setTimeout>>();
  /** The regions whose changes arrive. The others are read after each attempt to follow them. */
  private readonly followed = new Set<string>();
  private readonly stop: () => void;

  constructor(
    readonly regions: readonly string[],
    readonly entity: EntityRef,
  ) {
    this.stop = followChanges(regions, [entity], {
      onContact: ({ region, isFollowed }) => {
        this.followed[isFollowed ? 'add' : 'delete'](region);
        if (isFollowed) this.refresh(region);
        else void this.read(region);
      },
      onChange: ({ region }) => this.refresh(region),
      onLinks: () => undefined,
    });
  }

  close(): void {
    this.stop();
    this.followed.clear();
    for (const timer of this.waiting.values()) clearTimeout(timer);
  }

  /** Loads older events of every answering region that has some. */
  async readOlder(limit = entriesPerPage): Promise<void> {
    await Promise.all(
      Array.from(this.answers.value, async ([region, { next }]) => {
        if (next === null || this.failures.value.has(region)) return;
        await this.attempt(region, async () => {
          const older = await clientOf(region).history(this.entity, { limit, after: next });
          return () => {
            const answer = this.answers.value.get(region);
            if (answer?.next !== next) return;
            const entries = [...answer.entries, ...older.entries];
            this.setAnswer(region, { ...answer, entries, next: older.next });
          };
        });
      }),
    );
  }

  private refresh(region: string): void {
    if (this.waiting.has(region)) return;
    const isFirst = !this.answers.value.has(region) && !this.failures.value.has(region);
    const timer = setTimeout(
      () => {
        this.waiting.delete(region);
        void this.read(region);
      },
      isFirst ? 0 : readPauseMillis,
    );
    this.waiting.set(region, timer);
  }

  private async read(region: string): Promise<void> {
    const request = async (): Promise<() => void> => {
      // One after another, so that a silent region holds only one of the six connections of the browser.
      const newest = await clientOf(region).history(this.entity, { limit: entriesPerPage });
      const entity = await readEntity(region, this.entity);
      const open = await readConflicts(region, { ...this.entity, limit: conflictsMax });
      const past = await readConflicts(region, { ...this.entity, state: 'past', limit: conflictsMax });
      const all = [...open.conflicts, ...past.conflicts];
      const keys = all.map(keyOf);
      const conflicts = all.filter((conflict, index) => keys.indexOf(keyOf(conflict)) === index);
      const hasMoreConflicts = open.next !== null || past.next !== null;
      return () => {
        const history = withOlder(newest, this.answers.value.get(region));
        this.setAnswer(region, {
          entity,
          ...history,
          compactedUntil: newest.compactedUntil,
          conflicts,
          hasMoreConflicts,
        });
      };
    };
    await this.attempt(region, request, this.responses.request(region));
  }

  private setAnswer(region: string, answer: RegionAnswer): void {
    this.answers.value = new Map(this.answers.value).set(region, answer);
  }

  /**
   * @param request returns what to do with the response
   * @param isNewest whether no later request was answered meanwhile; else the response is ignored, also if it
   *   is an error
   */
  private async attempt(
    region: string,
    request: () => Promise<() => void>,
    isNewest = (): boolean => true,
  ): Promise<void> {
    let failure: string | undefined;
    let accept: (() => void) | undefined;
    try {
      accept = await request();
    } catch (error) {
      if (!(error instanceof AtollError)) throw error;
      failure = formatError(error);
    }
    if (!isNewest()) return;
    accept?.();
    const failures = new Map(this.failures.value);
    if (failure === undefined) failures.delete(region);
    else failures.set(region, failure);
    this.failures.value = failures;
    if (failure !== undefined && this.followed.has(region)) this.refresh(region);
  }
}

import { computed, signal } from '@preact/signals';
import type { Conflict, ConflictPage, ConflictQuery } from '@atoll/api/types.js';
import { readConflicts, RequestFailed } from '../console-client.js';
import { NewestResponses } from '../newest-responses.js';
import { groupConflicts } from './subjects.js';

const conflictsPerPage = 50;
/** A longer list grows only on request, so that a screen that stays open does not grow without end. */
const conflictsMax = 500;

/**
 * The open conflicts of a region in pages, the newest first. What was shown once stays, also when it is decided, so that a decision
 * can be changed.
 */
export class ConflictList {
  private readonly conflicts = signal<readonly Conflict[] | undefined>(undefined);
  /** `undefined` until the first response. */
  readonly subjects = computed(() => this.conflicts.value && groupConflicts(this.conflicts.value));
  /** `after` of the next page; `null` if there is none. */
  readonly next = signal<string | null>(null);
  /** Why the last request failed, as a sentence. */
  readonly problem = signal<string | undefined>(undefined);
  private readonly responses = new NewestResponses();

  constructor(
    private readonly region: string,
    private readonly filter: Pick<ConflictQuery, 'type' | 'field' | 'decision'>,
  ) {}

  /** Adds the conflicts that are new since the last call. */
  async readNewest(): Promise<void> {
    if ((this.conflicts.value?.length ?? 0) >= conflictsMax) return;
    const isNewest = this.responses.request();
    const page = await this.read(undefined);
    if (page === undefined || !isNewest()) return;
    const hasGap = this.add(page.conflicts, 'before') === page.conflicts.length;
    // If none was known, the conflicts between these and the known ones are on the next page.
    if (hasGap) this.next.value = page.next;
  }

  async readMore(): Promise<void> {
    const { next } = this;
    const after = next.value;
    if (after === null) return;
    const page = await this.read(after);
    if (page === undefined || next.value !== after) return;
    this.add(page.conflicts, 'after');
    next.value = page.next;
  }

  /** @returns how many were not known */
  private add(conflicts: readonly Conflict[], place: 'before' | 'after'): number {
    const known = this.conflicts.value ?? [];
    const ids = new Set(known.map(({ id }) => id));
    const added = conflicts.filter(({ id }) => !ids.has(id));
    if (added.length > 0 || this.conflicts.value === undefined)
      this.conflicts.value = place === 'before' ? [...added, ...known] : [...known, ...added];
    return added.length;
  }

  private async read(after: string | undefined): Promise<ConflictPage | undefined> {
    const page = { unresolved: true, limit: conflictsPerPage, ...(after !== undefined && { after }) };
    try {
      const found = await readConflicts(this.region, { ...this.filter, ...page });
      this.problem.value = undefined;
      return found;
    } catch (error) {
      if (!(error instanceof RequestFailed)) throw error;
      this.problem.value = error.message;
      return undefined;
    }
  }
}

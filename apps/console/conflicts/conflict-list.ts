import { computed, signal } from '@preact/signals';
import type { Conflict, ConflictQuery } from '@atoll/api/types.js';
import { AtollError } from '@atoll/client/admin';
import { formatError } from '../format.js';
import { formatEntity } from '../format-value.js';
import { NewestResponses } from '../newest-responses.js';
import { readAnywhere, readConflicts } from '../region-reads.js';
import { addressOf, keyOf } from './describe-conflict.js';

const conflictsPerPage = 50;
/** A longer list grows only on request, so that a screen that stays open does not grow without end. */
const conflictsMax = 500;

/**
 * Conflicts in pages, by entity. A conflict stays in the list when it ends, so no row moves
 * under the pointer.
 */
export class ConflictList {
  private readonly known = signal<ReadonlyMap<string, Conflict> | undefined>(undefined);
  /** `undefined` until the first response. */
  readonly conflicts = computed(() => this.known.value && [...this.known.value.values()]);
  /** `after` of the next page; `null` if there is none. */
  readonly next = signal<string | null>(null);
  /** The names of damaged entities, whose conflicts are missing. */
  readonly skipped = signal<ReadonlySet<string>>(new Set());
  /** Why the last request failed, as a sentence. */
  readonly problem = signal<string | undefined>(undefined);
  private readonly responses = new NewestResponses();

  constructor(
    private readonly regions: readonly string[],
    /** The region that is read while it answers. */
    private readonly source: () => string | undefined,
    private readonly filter: ConflictQuery,
  ) {}

  /** Reads the first page. New conflicts can be on any page, so `readMore` also starts again. */
  async refresh(): Promise<void> {
    if ((this.known.value?.size ?? 0) < conflictsMax) await this.read(undefined);
  }

  /** Reads pages until the list has grown. */
  async readMore(limit = conflictsPerPage): Promise<void> {
    const size = this.known.value?.size;
    while (this.next.value !== null && this.known.value?.size === size) {
      await this.read(this.next.value, limit);
      if (this.problem.value !== undefined) return;
    }
  }

  private async read(after: string | undefined, limit = conflictsPerPage): Promise<void> {
    const isNewest = this.responses.request();
    try {
      const query = { ...this.filter, limit, after };
      const page = await readAnywhere(
        this.regions,
        ({ region }, signal) => readConflicts(region, query, { signal }),
        this.source(),
      );
      if (!isNewest()) return;
      const known = new Map(this.known.value);
      for (const one of page.conflicts) known.set(one.metBy === null ? addressOf(one) : keyOf(one), one);
      this.known.value = known;
      this.skipped.value = new Set([
        ...this.skipped.value,
        ...page.skipped.map(({ type, id }) => formatEntity(type, id)),
      ]);
      this.next.value = page.next;
      this.problem.value = undefined;
    } catch (error) {
      if (!(error instanceof AtollError)) throw error;
      this.problem.value = formatError(error);
    }
  }
}

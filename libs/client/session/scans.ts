import type { EntityRef } from '@atoll/api/types.js';
import { AtollError } from '../base/errors.js';

/**
 * Maximum number of visited ids, and of written ids, that one scan remembers. A full set of UUIDs takes
 * about 10 MB.
 */
const rememberedIdsMax = 100_000;

/**
 * One loop of `queryAll`. A write can move a visited entity ahead of the cursor, so a loop that raises each
 * price would never end. The scan remembers the latest visited ids, and skips them. After it has forgotten
 * one, each entity that the session has written may have been visited before. The scan fails if it finds such
 * an entity.
 */
export class Scan {
  private readonly visited = new Set<string>();
  /**
   * An iterator at the oldest id, created when the first id is forgotten. A new iterator would have to pass
   * all deleted entries.
   */
  private oldest: Iterator<string> | undefined;
  private written: Set<string> | 'too many' = new Set();

  constructor(readonly type: string) {}

  noteWrite(id: string): void {
    if (this.written !== 'too many' && this.written.add(id).size > rememberedIdsMax)
      this.written = 'too many';
  }

  /**
   * @returns false if the entity was visited before
   * @throws AtollError `too_large`
   */
  visit(id: string): boolean {
    const { type, visited, written } = this;
    if (visited.has(id)) return false;
    if (this.oldest && (written === 'too many' || written.has(id))) {
      const detail = `queryAll: the loop writes entities of ${type}, and has read more than ${rememberedIdsMax}, so it could visit ${type}/${id} twice. Its earlier writes stay. For this many entities, use listAll, or collect the ids before you write`;
      throw new AtollError('too_large', detail, { retryable: false });
    }
    if (visited.add(id).size > rememberedIdsMax) {
      this.oldest ??= visited.values();
      visited.delete(this.oldest.next().value as string);
    }
    return true;
  }
}

/**
 * The scans of one session. The references are weak, because a caller can drop an iterator without ending it.
 */
export class Scans {
  private readonly running = new Set<WeakRef<Scan>>();

  open(type: string): Scan {
    const scan = new Scan(type);
    this.running.add(new WeakRef(scan));
    return scan;
  }

  close(scan: Scan): void {
    for (const reference of this.running)
      if ((reference.deref() ?? scan) === scan) this.running.delete(reference);
  }

  /** Call it before a write is sent: a write that fails may still take effect. */
  noteWrites(entities: readonly EntityRef[]): void {
    for (const reference of this.running) {
      const scan = reference.deref();
      if (!scan) this.running.delete(reference);
      // JavaScript callers can give a number as an id.
      else for (const { type, id } of entities) if (type === scan.type) scan.noteWrite(String(id));
    }
  }
}

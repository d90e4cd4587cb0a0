import type { EntityRef, JsonObject } from '@atoll/api/types.js';
import { randomHex } from '../environment.js';
import { preview } from '../preview.js';
import type { Tab } from '../tab.js';
import type { ChangeRejection } from '../types.js';
import { covers, isEqual, share, union } from '../values.js';
import { isPending, type MadeEdit } from './change.js';
import {
  add,
  createChange,
  emptyRecord,
  hasPreview,
  isDisposable,
  keyOf,
  shownValue,
  withNewerRow,
  withoutRejection,
  withPendingOnly,
  withRow,
  type Addition,
  type EntityRecord,
  type Known,
  type StoredRejection,
} from './record.js';
import { afterLoss } from './round.js';

/**
 * A record, and what the user sees of it. Parts of `value` and `rejections` keep their identity until they
 * differ.
 */
export interface RecordView {
  readonly record: EntityRecord;
  /** The value with the pending changes. */
  readonly value: JsonObject | null | undefined;
  readonly pending: number;
  readonly rejections: readonly ChangeRejection[];
}

export interface LocalRecordOptions {
  readonly tab: Tab;
  readonly entity: EntityRef;
  /** Called when a transaction or `dropMemory` has replaced the record. */
  readonly onReplaced: (before: EntityRecord, after: EntityRecord) => void;
  /** Called after the first transaction. */
  readonly onLoaded: () => void;
}

/** What the tab has for the next transaction: a change, or only the row of a list. */
type Unwritten = Known & {
  readonly change?: Addition['change'];
  /** True if the journal has got a copy. */
  readonly isCopied?: boolean;
  /** True if the change is from the journal. Its tab may still be open. */
  readonly isTakenOver?: true;
};

/** The result of a transaction: the record to store, and any further properties for the caller. */
interface Decision {
  readonly record: EntityRecord;
}

/**
 * The record of an entity in the memory of one tab. It is the stored record with the additions: the changes
 * of this tab that are not in the store yet. Each transaction stores the additions, and reads what other tabs
 * have written.
 *
 * If the store fails, the transaction runs in memory, and the next one tries to store its result. The
 * exception is a stored change without an attempt: another tab would send it with another key, and a region
 * would store it twice.
 */
export interface LocalRecord {
  readonly view: RecordView;
  /** False until the record was read from the store. */
  readonly isLoaded: boolean;
  readonly hasTransactions: boolean;
  readonly isDurable: boolean;
  /** True if leaving the page now would lose a change, although the store works. */
  readonly hasUncopied: boolean;
  /** Resolves after the transactions that have been requested. */
  settled(): Promise<void>;
  /**
   * Shows a change at once, and stores it in the background.
   *
   * @param isShown as in `takeRow`
   */
  addEdit(edit: MadeEdit, origin: Addition['origin'], isShown: boolean): void;
  /** Adds a change from the journal. */
  takeOver(addition: Addition): void;
  /**
   * Takes the row of a list, if it is newer and cannot contain a pending change.
   *
   * @param isShown the row then replaces a value only when it is stored. Another tab's change can prevent
   *   that, and the screen would go back
   */
  takeRow(isShown: boolean): void;
  /** Stores the additions, and reads the record again. */
  reload(): void;
  /**
   * Runs one transaction, after the earlier ones. `decide` gets the stored record with the additions.
   *
   * @returns the result of `decide`; `undefined` if the tab was cleared or closed meanwhile
   * @throws the error of the store, if the transaction cannot run in memory. The tab gets all errors
   */
  transact<T extends Decision>(
    decide: (record: EntityRecord) => T,
    options?: { readonly mustFlush?: boolean },
  ): Promise<T | undefined>;
  dropMemory(keepsPending: boolean): void;
  transactInBackground(change: (record: EntityRecord) => EntityRecord): void;
}

const birthDigits = 8;

export function createLocalRecord({ tab, entity, onReplaced, onLoaded }: LocalRecordOptions): LocalRecord {
  let view: RecordView = { record: emptyRecord(entity), value: undefined, pending: 0, rejections: [] };
  let shownRejections: readonly StoredRejection[] = [];
  let isLoaded = false;
  let additions: readonly Unwritten[] = [];
  /**
   * The last row that `takeRow` has taken. It is taken only once, because a region may have lost its version.
   */
  let takenRow: Known['row'];
  /** The rejections in place of a record that has vanished from the store. They are only in memory. */
  let lost: EntityRecord | undefined;
  /** The record that the store had when the tab last used it. */
  let stored: EntityRecord | undefined;
  /** The result of the last transaction, if it is only in memory. */
  let unstored: EntityRecord | undefined;
  /** The transactions that have not ended, in their order. These promises never reject. */
  const queue: Promise<void>[] = [];
  /** True while the transaction of a `reload` has not begun. It also serves further calls. */
  let isReloadQueued = false;

  function settled(): Promise<void> {
    return queue.at(-1) ?? Promise.resolve();
  }

  function addEdit(edit: MadeEdit, origin: Addition['origin'], isShown: boolean): void {
    const { record, value } = view;
    // The user sees the object, which shows a newer row only after the store has taken it.
    const lookUp = (names?: readonly string[]): Known => {
      const found = tab.lookUp(entity, names);
      return isShown && record.value !== undefined ? { fields: found.fields } : found;
    };
    const known = lookUp();
    const basis = withRow(record, known);
    const shown = basis === record ? value : shownValueOf(basis);
    // A row with `select` cannot become the value, but the change is based on it. Until there is a value,
    // lists show the row.
    const beforeRow = basis.value === undefined ? emptyRecord(entity) : basis;
    const seen = {
      ...withRow(beforeRow, lookUp(edit.operations.map(({ field }) => field))),
      changes: basis.changes,
    };
    const change =
      seen.value === basis.value
        ? createChange(basis, shown, edit)
        : createChange(seen, shownValueOf(seen), edit);
    const addition = tab.journal.write(
      entity,
      { ...(basis !== record && known), change, origin },
      !hasUncopied(),
    );
    additions = [...additions, addition];
    const next = add(record, addition, tab.textSync);
    // Only the new change is applied. `shownValue` would apply all pending changes again.
    const { fields } = tab.schema.complete(entity.type, { fields: next.fields, value: null });
    if (!hasPreview(next)) show(next, next.value);
    else show(next, fields ? preview(fields, shown ?? null, change) : shown);
    reload();
  }

  function takeOver(addition: Addition): void {
    append({ ...addition, isCopied: true, isTakenOver: true });
  }

  function takeRow(isShown: boolean): void {
    const { record, pending } = view;
    const { fields, row } = pending === 0 || !record.value ? tab.lookUp(entity) : {};
    if (row === undefined || row === takenRow || !tab.mayShow(entity.type, fields)) return;
    const known = { fields, row, hasNewerFields: !tab.mayShow(entity.type, record.fields) };
    if (withNewerRow(record, known) === record) return;
    takenRow = row;
    // A new object gets its first value at once.
    // If this tab has missed another tab's change, and has not read the store yet, the object shows the row
    // for a moment, and then the older stored value.
    if (isShown && (isLoaded || record.value !== undefined))
      transactInBackground((found) => withNewerRow(found, known));
    else append(known);
  }

  function append(addition: Unwritten): void {
    additions = [...additions, addition];
    const next = withAddition(view.record, addition);
    show(next, shownValueOf(next));
    reload();
  }

  function reload(): void {
    if (isReloadQueued) return;
    isReloadQueued = true;
    void settled().then(() => {
      isReloadQueued = false;
    });
    transactInBackground((record) => record);
  }

  function transact<T extends Decision>(
    decide: (record: EntityRecord) => T,
    { mustFlush = false } = {},
  ): Promise<T | undefined> {
    const { generation } = tab;
    const transaction = settled().then(() => commit(decide, generation, mustFlush));
    const ended = transaction
      .catch((error: unknown) => tab.onStoreFailed(error))
      .then(() => void queue.shift());
    queue.push(ended);
    return transaction.finally(() => tab.update());
  }

  function dropMemory(keepsPending: boolean): void {
    const kept = (record: EntityRecord | undefined): EntityRecord | undefined =>
      keepsPending && record ? withPendingOnly(record) : undefined;
    additions = additions.flatMap((one) => (keepsPending && one.change ? { ...one, row: undefined } : []));
    unstored = kept(unstored);
    stored = unstored && kept(stored);
    lost = takenRow = undefined;
    isReloadQueued = false;
    replace(kept(view.record) ?? emptyRecord(entity));
  }

  function transactInBackground(change: (record: EntityRecord) => EntityRecord): void {
    // `transact` has reported the error. The additions stay for the next transaction.
    transact((record) => ({ record: change(record) })).catch(() => undefined);
  }

  async function commit<T extends Decision>(
    decide: (record: EntityRecord) => T,
    generation: number,
    mustFlush: boolean,
  ): Promise<T | undefined> {
    const { environment } = tab;
    const key = keyOf(entity);
    const run = () => {
      const before = unstored ?? stored ?? emptyRecord(entity);
      // If its copy is gone, another tab has stored the change, or the user has signed out.
      additions = additions.filter((one) => !one.isTakenOver || hasCopy(one));
      const decision = decide(withAdditions(before));
      const isWritten = decision.record !== before || unstored !== undefined;
      const written = (): EntityRecord => ({
        ...decision.record,
        usedMillis: environment.wallMillis(),
        birth: stored?.birth ?? before.birth ?? randomHex(environment, birthDigits),
      });
      return { decision, record: isWritten ? written() : stored, isWritten, added: additions };
    };
    let committed: ReturnType<typeof run> | undefined;
    let isDiverged = false;
    const update = (found: EntityRecord | undefined): EntityRecord | undefined => {
      if (generation !== tab.generation) return found;
      isDiverged = !adopt(found);
      if (isDiverged) return found;
      committed = run();
      return committed.record;
    };
    try {
      await environment.store.update(key, update, mustFlush);
    } catch (error) {
      if (stored?.changes.some(({ tries }) => tries === 0)) throw error;
      committed = undefined;
      tab.onStoreFailed(error);
    }
    if (committed) forgetWritten(committed.added);
    if (generation !== tab.generation) return undefined;

    // Only the store can tell whether another tab has sent a change from the journal.
    if (!committed)
      additions = additions.filter((one) => !one.isCopied || (!one.isTakenOver && hasCopy(one)));
    const { decision, record, added } = committed ?? run();
    if (committed) stored = record;
    else forgetWritten(added);
    unstored = record === stored ? undefined : record;
    if (committed?.isWritten) environment.broadcast({ changed: entity });
    replace(withAdditions(record ?? emptyRecord(entity)));
    if (!isLoaded) onLoaded();
    isLoaded = true;
    if (committed) tab.onStored(key, record);
    // The changes in the store have waited for those in memory.
    if (isDiverged && isDisposable(decision.record)) reload();
    return decision;
  }

  /**
   * Continues with this content of the store. False if store and memory each have changes that the other is
   * missing.
   */
  function adopt(found: EntityRecord | undefined): boolean {
    if (unstored && found && !isDisposable(found) && !isEqual(found, stored)) {
      if (!isDisposable(unstored)) return false;
      unstored = undefined;
    }
    const vanished = !unstored && stored && hasVanished(stored, found) ? stored : undefined;
    stored = found;
    if (vanished) noteLoss(vanished);
    return true;
  }

  function noteLoss(vanished: EntityRecord): void {
    const rejections = [...(lost?.rejections ?? []), ...vanished.rejections];
    lost = afterLoss({ ...vanished, rejections }, tab.textSync);
    // Editors must drop the lost edits, because later edits would refer to them.
    const record = stored ?? emptyRecord(entity);
    if (!covers(record.resets, lost.resets))
      unstored = { ...record, resets: union(record.resets, lost.resets) };
  }

  function hasUncopied(): boolean {
    return additions.some(({ isCopied }) => isCopied === false);
  }

  function hasCopy(addition: Unwritten): boolean {
    return tab.journal.has(addition as Addition);
  }

  /** The user may have made further changes during the commit. */
  function forgetWritten(written: readonly Unwritten[]): void {
    const changes = new Set(written.map((one) => one.change ?? one));
    additions = additions.filter((one) => !changes.has(one.change ?? one));
    for (const one of written) if (one.isCopied) tab.journal.remove(one as Addition);
  }

  function withAdditions(record: EntityRecord): EntityRecord {
    return additions.reduce(withAddition, record);
  }

  function withAddition(record: EntityRecord, addition: Unwritten): EntityRecord {
    return addition.change ? add(record, addition as Addition, tab.textSync) : withNewerRow(record, addition);
  }

  function shownValueOf(record: EntityRecord): RecordView['value'] {
    return shownValue(tab.schema.complete(entity.type, record));
  }

  function replace(record: EntityRecord): void {
    const before = view.record;
    if (lost && !covers(lost.erasures, record.erasures)) lost = undefined;
    show(record, shownValueOf(record));
    onReplaced(before, record);
  }

  function show(record: EntityRecord, value: RecordView['value']): void {
    const rejections = lost ? [...lost.rejections, ...record.rejections] : record.rejections;
    view = {
      record,
      value: share(view.value, value),
      pending: record.changes.filter(isPending).length,
      rejections: isEqual(shownRejections, rejections) ? view.rejections : rejections.map(withDismiss),
    };
    shownRejections = rejections;
  }

  function withDismiss(rejection: StoredRejection): ChangeRejection {
    const dismiss = (): void => {
      lost &&= withoutRejection(lost, rejection.id);
      transactInBackground((record) => withoutRejection(record, rejection.id));
    };
    return { ...rejection, entity, dismiss };
  }

  return {
    settled,
    addEdit,
    takeOver,
    takeRow,
    reload,
    transact,
    dropMemory,
    transactInBackground,
    get view(): RecordView {
      return view;
    },
    get isLoaded(): boolean {
      return isLoaded;
    },
    get hasTransactions(): boolean {
      return queue.length > 0;
    },
    get isDurable(): boolean {
      return unstored === undefined;
    },
    get hasUncopied(): boolean {
      return hasUncopied();
    },
  };
}

/** True if something of the user was deleted together with the record. */
function hasVanished(before: EntityRecord, found: EntityRecord | undefined): boolean {
  if (isDisposable(before)) return false;
  if (found === undefined) return true;
  // A tab of an earlier release drops `birth` with a denial or an erasure.
  const isCleared = found.status.name === 'denied' || !covers(before.erasures, found.erasures);
  return (
    before.birth !== undefined && found.birth !== before.birth && (found.birth !== undefined || !isCleared)
  );
}

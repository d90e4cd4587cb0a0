import { computed, signal } from '@preact/signals';
import type { Conflict, ConflictSide, EntityTypeDescription, HistoryEntry } from '@atoll/api/types.js';
import { AtollError, keepPresent, restoreSide, restoreText, type Restoration } from '@atoll/client/admin';
import { valueAt } from '@atoll/core/policies/resolve-operation.js';
import { clientOf } from '../cli-requests.js';
import { hasSeen, newestFirst } from '../entities/merge-histories.js';
import { formatError } from '../format.js';
import { formatFields, formatValue } from '../format-value.js';
import { readEntity, type EntityHere } from '../region-reads.js';
import { formatWriteError, UnconfirmedWrites } from '../unconfirmed-writes.js';
import { describeSide, describeWrite, isOfText, sidesOf, type EntityPlace } from './describe-conflict.js';
import { prepareRestoration, readOpen, type Restored } from './restore.js';

/** One of the results that a user can choose. */
export interface Choice {
  /** Identifies the choice, however values are shown. */
  readonly key: string;
  /** The value that is kept, such as `10:00`. */
  readonly text: string;
  /** The label of the button. */
  readonly action: string;
  /** `undefined` if an earlier decision has ruled it out. */
  readonly restoration: Restoration | undefined;
  /** The write that it comes from, if there is a single one. */
  readonly side?: ConflictSide | undefined;
}

interface Loaded {
  readonly conflict: Conflict;
  readonly entity: EntityHere;
  readonly entries: readonly HistoryEntry[];
}

const entriesMax = 50;

/** Loads the open conflict of a place, and sends the user's decision. */
export class DecisionView {
  /** `undefined` until the region responds; `null` if the place has no open conflict. */
  readonly loaded = signal<Loaded | null | undefined>(undefined);
  /** The decision that was made here, and the version of the entity after it. */
  readonly decided = signal<
    { readonly key: string; readonly text: string; readonly version: string } | undefined
  >(undefined);
  readonly problem = signal('');
  private isDeciding = false;
  private readonly writes = new UnconfirmedWrites<Restored>();

  readonly choices = computed<readonly Choice[]>(() => {
    if (!this.loaded.value) return [];
    const { conflict, entity } = this.loaded.value;
    if (conflict.field === '*') return this.choicesAfterDelete(this.loaded.value);
    const ofSides = sidesOf(conflict, this.regions)
      .map((side) => {
        const text = describeSide(side, conflict);
        return {
          key: side.dot,
          text,
          action: `Keep ${text}`,
          restoration: restoreSide(this.type, { ...conflict, version: entity.version }, side, entity),
          side,
        };
      })
      .filter(({ text }, index, all) => all.findIndex((other) => other.text === text) === index);
    const merged = isOfText(conflict) ? valueAt(entity.value, [conflict.field, ...conflict.path]) : undefined;
    if (typeof merged !== 'string') return ofSides;
    // After a compaction, only this choice may be left.
    const text = formatValue(merged);
    const ofMerge = {
      key: 'merged',
      text,
      action: 'Keep the merge',
      restoration: restoreText(conflict, merged),
    };
    const known = ofSides.filter(({ restoration }) => restoration.kind !== 'impossible');
    return known.some((choice) => choice.text === text) ? known : [...known, ofMerge];
  });

  /**
   * The last value of a field that all sides had seen, as text; `undefined` if there was none, or if it is
   * too long ago.
   */
  readonly before = computed(() => {
    if (!this.loaded.value || this.place.path.length > 0) return undefined;
    const { conflict, entries } = this.loaded.value;
    if (isOfText(conflict)) return undefined;
    const sides = conflict.sides.map(({ dot }) => entries.find((entry) => entry.dot === dot));
    const [common] = entries
      .filter(({ dot }) => sides.every((side) => side !== undefined && hasSeen(side.context, dot)))
      .toSorted(newestFirst)
      .flatMap(({ changes }) => changes.filter(({ field }) => field === conflict.field));
    return common && describeWrite(common.change);
  });

  constructor(
    private readonly place: EntityPlace,
    private readonly region: string,
    private readonly regions: readonly string[],
    private readonly type: EntityTypeDescription,
  ) {
    void this.read();
  }

  async decide({ key, text, restoration }: Omit<Choice, 'action'>): Promise<void> {
    if (key === this.decided.value?.key) return;
    const version = (this.decided.value ?? this.loaded.value?.entity)?.version;
    if (restoration === undefined || version === undefined || this.isDeciding) return;
    this.isDeciding = true;
    try {
      const open = this.decided.value ? undefined : this.loaded.value?.conflict;
      // The choices of a field come from the conflict, which can be older or newer than the entity.
      const seen = (open?.field !== '*' && open?.version) || version;
      const { write, warning } = await this.writes.send(`${key} ${seen}`, this.region, () =>
        prepareRestoration(this.region, this.place, restoration, seen, open),
      );
      this.decided.value = { key, text, version: write.version };
      this.problem.value = warning;
    } catch (error) {
      if (!(error instanceof AtollError)) throw error;
      const hasChanged = restoration.kind === 'outdated' || error.code === 'precondition_failed';
      this.problem.value = hasChanged
        ? 'Nothing was written, because the entity has since changed.'
        : formatWriteError(error);
      if (hasChanged) await this.read();
    } finally {
      this.isDeciding = false;
    }
  }

  private async read(): Promise<void> {
    const { region, place } = this;
    const named = { type: place.type, id: place.entityId };
    try {
      const [conflict, entity, { entries }] = await Promise.all([
        readOpen(region, place),
        readEntity(region, named),
        clientOf(region).history(named, { limit: entriesMax }),
      ]);
      this.loaded.value = conflict?.decision === 'user' ? { conflict, entity, entries } : null;
      this.decided.value = undefined;
    } catch (error) {
      if (!(error instanceof AtollError)) throw error;
      this.problem.value = formatError(error);
    }
  }

  private choicesAfterDelete({ conflict, entity }: Loaded): readonly Choice[] {
    const deletion = conflict.sides.find(({ kind }) => kind === 'delete');
    const edit = conflict.sides.find(({ kind }) => kind === 'update');
    if (deletion === undefined || edit === undefined) return [];
    const restoring = (side: ConflictSide): Restoration => restoreSide(this.type, conflict, side, entity);
    const isOpen = this.decided.value === undefined;
    const remnant = formatFields(entity.value ?? {});
    const edited = edit.kept ? conflict.withoutDelete : edit.value;
    const whole = edited ? formatFields(edited) : remnant;
    const choices: Choice[] = [
      {
        key: 'deleted',
        text: 'deleted',
        action: 'Delete it',
        restoration: restoring(deletion),
        side: deletion,
      },
      {
        key: 'remnant',
        text: remnant,
        action: 'Keep only the edit',
        restoration: isOpen ? keepPresent(this.type, entity) : undefined,
        side: edit,
      },
    ];
    if (whole !== remnant)
      choices.push({
        key: 'whole',
        text: whole,
        action: 'Bring back what was deleted',
        restoration: isOpen ? restoring(edit) : undefined,
      });
    return choices;
  }
}

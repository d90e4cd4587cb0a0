import { computed, signal, type Signal } from '@preact/signals';
import type {
  Conflict,
  ConflictSide,
  EntityTypeDescription,
  FieldOperation,
  HistoryEntry,
  Json,
  JsonObject,
} from '@atoll/api/types.js';
import {
  changeEntity,
  deleteEntity,
  readConflicts,
  readEntity,
  readHistory,
  readOf,
  RequestFailed,
  resolveConflict,
  type EntityHere,
} from '../console-client.js';
import { describeChange, formatFields, formatValue, isObject } from '../entities/describe-change.js';
import { hasSeen, newestFirst } from '../entities/merge-histories.js';
import { operationsToRestore, operationToConfirm } from './restore.js';
import { describeSide, isDelete, operationsOf, sidesOf, type Subject } from './subjects.js';

/** One of the results that a user can choose. */
export interface Choice {
  /** What is kept, such as `10:00`. */
  readonly text: string;
  /** On the button. */
  readonly action: string;
  /** `delete`: the entity is deleted. `undefined`: it cannot be chosen here. */
  readonly change: readonly FieldOperation[] | 'delete' | undefined;
  /** The change that wrote it; `undefined` if it is not among the conflicts. */
  readonly side: ConflictSide | undefined;
}

const entriesMax = 50;
const conflictsMax = 100;

/** What a user must know to decide the conflicts of one field of an entity, and the decision. */
export class DecisionView {
  private readonly present = signal<EntityHere | undefined>(undefined);
  /** The value of the entity when the screen was opened. */
  private readonly opened = signal<JsonObject | null | undefined>(undefined);
  /** The values that the field had then, if there were several. */
  private readonly siblings = signal<readonly Json[] | undefined>(undefined);
  /** Ends when everything is read. */
  private readonly isRead: Promise<void>;
  /** All open conflicts of the field, as far as they are known. */
  private readonly subject: Signal<Subject>;
  private readonly entries = signal<readonly HistoryEntry[]>([]);
  /** What a delete removed; `null` if that is unknown. */
  readonly removed = signal<JsonObject | null>(null);
  /** What was decided here. */
  readonly decided = signal<string | undefined>(undefined);
  readonly isDeciding = signal(false);
  readonly problem = signal<string | undefined>(undefined);

  readonly sides = computed(() => sidesOf(this.subject.value, this.regions));

  readonly choices = computed<readonly Choice[]>(() => {
    const { field } = this.start;
    if (field === '*') return this.choicesAfterDelete();
    const [conflict] = this.subject.value.conflicts;
    const siblings = this.siblings.value;
    if (siblings === undefined) {
      return this.sides.value.map((side) => {
        const text = describeSide(side, field);
        return { text, action: `Keep ${text}`, change: operationsOf(side, conflict), side };
      });
    }
    // The present values are the truth: there can be more of them than the conflicts name.
    const found = siblings.map((value) => {
      const text = formatValue(value);
      const side = this.sides.value.find((one) => describeSide(one, field) === text);
      return { text, action: `Keep ${text}`, change: [{ field, op: 'set', value }], side };
    });
    const places = this.sides.value;
    const placeOf = ({ side }: Choice): number => (side === undefined ? places.length : places.indexOf(side));
    return found.toSorted((a, b) => placeOf(a) - placeOf(b));
  });

  /** The last value that all sides had seen, as text; `undefined` if there was none, or if it is too long ago. */
  readonly before = computed(() => {
    const { field } = this.start;
    const entries = this.entries.value;
    const sides = this.sides.value.map(({ dot }) => entries.find((entry) => entry.dot === dot));
    if (field === '*' || sides.length === 0) return undefined;
    const common = entries
      .filter(({ dot }) => sides.every((side) => side !== undefined && hasSeen(side.context, dot)))
      .toSorted(newestFirst)
      .flatMap(({ changes }) => changes.filter((one) => one.field === field));
    return common[0] && describeChange(field, common[0].change).replace(`${field} `, '');
  });

  constructor(
    private readonly start: Subject,
    private readonly region: string,
    private readonly regions: readonly string[],
    private readonly description: EntityTypeDescription,
  ) {
    this.subject = signal(start);
    this.isRead = this.attempt(() => this.read());
  }

  async decide({ text, change }: Choice): Promise<void> {
    const { region, start, decided } = this;
    if (change === undefined || this.isDeciding.value) return;
    this.isDeciding.value = true;
    await this.isRead;
    await this.attempt(async () => {
      const present = this.present.value ?? (await readEntity(region, start));
      const body = { operations: change === 'delete' ? [] : change, observed: present.version };
      if (change === 'delete') await deleteEntity(region, start, present.version);
      // The region rejects a first decision that would leave the conflict open. A later one is an ordinary change.
      else if (decided.value === undefined) await resolveConflict(region, start.conflicts[0].id, body);
      else await changeEntity(region, start, body);
      decided.value = text;
      this.present.value = await readEntity(region, start);
    });
    this.isDeciding.value = false;
  }

  private async read(): Promise<void> {
    const { region, start } = this;
    const { type, id, field } = start;
    const [present, { conflicts }, { entries }, { removed = null }] = await Promise.all([
      readEntity(region, start),
      readConflicts(region, { type, id, field, unresolved: true, limit: conflictsMax }),
      readHistory(region, start, entriesMax),
      field === '*' ? readOf<Conflict>(region, `conflicts/${start.conflicts[0].id}`) : { removed: null },
    ]);
    const [newest, ...older] = conflicts;
    if (newest === undefined) this.problem.value = 'This was decided meanwhile. You can still change it.';
    else this.subject.value = { type, id, field, conflicts: [newest, ...older] };
    this.entries.value = entries;
    this.removed.value = removed;
    this.opened.value = present.value;
    this.siblings.value = siblingsOf(present.value?.[field]);
    this.present.value = present;
  }

  private choicesAfterDelete(): readonly Choice[] {
    const { removed, description } = this;
    const value = this.opened.value;
    if (value === undefined) return [];
    const [deleted, edited] = [
      this.sides.value.find(isDelete),
      this.sides.value.find((side) => !isDelete(side)),
    ];
    const restoring = operationsToRestore(description, removed.value ?? {}, value);
    const confirming = operationToConfirm(description, value);
    return [
      { text: 'deleted', action: 'Delete it', change: 'delete', side: deleted },
      {
        text: value === null ? 'edited' : formatFields(onlySet(value)),
        action: 'Keep only the edit',
        // After another decision, this would change nothing.
        change: this.decided.value === undefined && confirming ? [confirming] : undefined,
        side: edited,
      },
      ...(restoring.length === 0
        ? []
        : [
            {
              text: formatFields({ ...onlySet(removed.value ?? {}), ...onlySet(value ?? {}) }),
              action: 'Bring back what was deleted',
              change: this.decided.value === undefined ? restoring : undefined,
              side: undefined,
            },
          ]),
    ];
  }

  private async attempt(work: () => Promise<void>): Promise<void> {
    this.problem.value = undefined;
    try {
      await work();
    } catch (error) {
      if (!(error instanceof RequestFailed)) throw error;
      this.problem.value = error.message;
    }
  }
}

/** The fields with a value. A flag that is off counts as not set. */
export function onlySet(value: JsonObject): JsonObject {
  return Object.fromEntries(Object.entries(value).filter(([, one]) => one !== null && one !== false));
}

function siblingsOf(value: Json | undefined): readonly Json[] | undefined {
  const siblings = isObject(value) ? value['siblings'] : undefined;
  return Array.isArray(siblings) ? (siblings as readonly Json[]) : undefined;
}

import type { EntityTypeDescription } from '@atoll/api/types.js';
import type { RegionClient } from '@atoll/client/admin';
import type { JsonObject } from '@atoll/core/encoding/json.js';
import { difference } from './difference.js';
import { exportEntities } from './export-entities.js';
import type { ColumnNames } from './input/column-names.js';
import type { InputIds } from './input/input-ids.js';
import type { InputLine } from './input/input-lines.js';
import type { Outcome, ValueWriter } from './value-writer.js';

export interface MirrorOptions {
  readonly region: RegionClient;
  readonly writer: ValueWriter;
  readonly type: EntityTypeDescription;
  readonly names: Pick<ColumnNames, 'isIgnored'>;
  readonly ids: Pick<InputIds, 'has'>;
  /** The number of rows that the input must have. Only a dry run may omit it. */
  readonly expectedRows: number | undefined;
  readonly onRejected: (id: string, reason: string) => void;
}

/**
 * What `atoll import --mirror` adds to an update: it resets the fields that a line omits, and deletes the
 * entities without a line. It stores no progress: a retry reads the input and the type again.
 */
export class Mirror {
  /** The fields that any line has. */
  private readonly fields = new Set<string>();
  private rows = 0;
  private isInputEmpty = true;
  /** Entities that the input does not have, by their result. */
  readonly counts = { deleted: 0, notDeleted: 0 };
  /** By field: the entities whose line omits it, and that had a value. */
  readonly reset = new Map<string, number>();
  /** By field that no line has: the entities that keep a value. */
  readonly kept = new Map<string, number>();
  /** The number of entities that `deleteOthers` has compared with the input. */
  compared = 0;

  constructor(private readonly options: MirrorOptions) {}

  /** Call it with every line before `complete` gets the first one. */
  survey(line: InputLine): void {
    this.isInputEmpty = false;
    if (line.kind !== 'entity') return;
    this.rows += 1;
    for (const field of Object.keys(line.value))
      if (Object.hasOwn(this.options.type.fields, field)) this.fields.add(field);
  }

  /** Adds `null` for each field that a line omits and another has. Go leaves out empty values in this way. */
  async *complete(lines: AsyncIterable<InputLine>): AsyncGenerator<InputLine> {
    for await (const line of lines) {
      if (line.kind !== 'entity') {
        yield line;
        continue;
      }
      const omitted = [...this.fields].filter((field) => !Object.hasOwn(line.value, field));
      yield { ...line, omitted, value: { ...line.value, ...nullsOf(omitted) } };
    }
  }

  noteReset(fields: readonly string[]): void {
    countEach(this.reset, fields);
  }

  /** The reason why the input may be incomplete, if there is one. */
  findObjection(rejectedLines: number): string | undefined {
    const { expectedRows = this.rows } = this.options;
    if (rejectedLines > 0) return 'a line was rejected; correct it, and import the whole input again';
    if (this.isInputEmpty) return 'the input is empty; for a table without rows, give a CSV header';
    if (this.rows === expectedRows) return undefined;
    return `--expect-rows is ${expectedRows}, but the input has ${this.rows}; check the program that wrote it`;
  }

  /**
   * Deletes the entities whose ids the input does not have.
   *
   * @throws as `ValueWriter.write`
   */
  async deleteOthers(): Promise<void> {
    const { region, writer, type, names, ids, onRejected } = this.options;
    const absent = Object.keys(type.fields).filter(
      (field) => !this.fields.has(field) && !names.isIgnored(field),
    );
    await writer.awaitOtherRegions();
    for await (const entities of exportEntities(region, type)) {
      this.compared += entities.length;
      const { others = [], listed = [] } = Object.groupBy(entities, ({ id }) =>
        ids.has(id) ? 'listed' : 'others',
      );
      for (const { value } of absent.length > 0 ? listed : []) {
        const { changes, left } = difference(type, value, nullsOf(absent));
        countEach(this.kept, new Set([...changes.flat(), ...left].map(({ field }) => field)));
      }
      const outcomes = await writer.write(
        others.map(({ id }) => ({
          id,
          value: null,
          creates: true,
          note: 'import --mirror',
          findObjection: async () => undefined,
        })),
      );
      for (const [index, { id }] of others.entries()) {
        const outcome = outcomes[index] as Outcome;
        if (outcome.kind === 'deleted') this.counts.deleted += 1;
        if (outcome.kind !== 'rejected') continue;
        this.counts.notDeleted += 1;
        onRejected(id, outcome.reason);
      }
    }
  }
}

function nullsOf(fields: readonly string[]): JsonObject {
  return Object.fromEntries(fields.map((field) => [field, null]));
}

function countEach(counts: Map<string, number>, fields: Iterable<string>): void {
  for (const field of fields) counts.set(field, (counts.get(field) ?? 0) + 1);
}

import type { EntityTypeDescription } from '@atoll/api/types.js';
import type { RegionClient } from '@atoll/client/admin';
import { excerpt } from '@atoll/core/policies/unreachable-value.js';
import { usage } from '../terminal/exit.js';
import { exportEntities } from './export-entities.js';
import type { InputLine } from './input-lines.js';
import type { Outcome, ValueWriter } from './value-writer.js';

/**
 * Maximum number of rows of a mirror. Their ids take about 1 GB of memory if they are UUIDs, and a `Set`
 * holds at most 2^24 elements.
 */
const rowsMax = 10_000_000;

export interface MirrorOptions {
  readonly region: RegionClient;
  readonly writer: ValueWriter;
  readonly type: EntityTypeDescription;
  /** The number of rows that the input must have. Only a dry run may omit it. */
  readonly expectedRows: number | undefined;
  readonly onRejected: (id: string, reason: string) => void;
}

/**
 * The part of `atoll import --mirror` that deletes. It stores no progress: a retry reads the input and the
 * type again.
 */
export class Mirror {
  private readonly ids = new Set<string>();
  private isInputEmpty = true;
  /** Entities that the input does not have, by their result. */
  readonly counts = { deleted: 0, notDeleted: 0 };
  /** The number of entities that `deleteOthers` has compared with the input. */
  compared = 0;

  constructor(private readonly options: MirrorOptions) {}

  /**
   * Passes the lines on, and records their ids. A repeated id is a bad line: no entity can equal two rows.
   */
  async *record(lines: AsyncIterable<InputLine>): AsyncGenerator<InputLine> {
    for await (const line of lines) {
      this.isInputEmpty = false;
      if (line.kind === 'entity' && this.ids.has(line.id)) {
        yield { ...line, kind: 'bad', reason: `an earlier line also has the id ${excerpt(line.id)}` };
        continue;
      }
      if (line.kind === 'entity') this.ids.add(line.id);
      if (this.ids.size > rowsMax) throw usage(`--mirror takes at most ${rowsMax} rows; use --update`);
      yield line;
    }
  }

  /** The reason why the recorded input may be incomplete, if there is one. */
  findObjection(rejectedLines: number): string | undefined {
    const { expectedRows = this.ids.size } = this.options;
    if (rejectedLines > 0) return 'a line was rejected; correct it, and import the whole input again';
    if (this.isInputEmpty) return 'the input is empty; for a table without rows, give a header of CSV';
    if (this.ids.size === expectedRows) return undefined;
    return `--expect-rows is ${expectedRows}, but the input has ${this.ids.size}; check the program that wrote it`;
  }

  /**
   * Deletes the entities whose ids were not recorded.
   *
   * @throws as `ValueWriter.write`
   */
  async deleteOthers(): Promise<void> {
    const { region, writer, type, onRejected } = this.options;
    // A list cannot wait for the writes of other regions. This request waits for those of the whole type; its
    // result is not needed.
    const query = { id: 'any', since: new Date().toISOString() };
    await writer.read((options) => region.listChanged(type.name, query, options));
    for await (const entities of exportEntities(region, type)) {
      this.compared += entities.length;
      const others = entities.filter(({ id }) => !this.ids.has(id));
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

import { hash } from 'node:crypto';
import { DatabaseSync, type StatementSync } from 'node:sqlite';
import { digestOf } from '@atoll/client/internal';
import { excerpt } from '@atoll/core/policies/unreachable-value.js';
import type { InputLine } from './input-lines.js';

/**
 * The ids of the input, each with its first line. They are in a temporary file, so an input of any size and
 * order needs little memory.
 */
export class InputIds {
  /** SQLite deletes a database without a name, even if the process is killed. */
  private readonly database = new DatabaseSync('');
  private readonly insert: StatementSync;
  private readonly select: StatementSync;

  constructor() {
    this.database.exec(`
      pragma journal_mode = off;
      create table line (id text primary key, number integer, digest text) without rowid;
      begin`);
    this.insert = this.database.prepare('insert or ignore into line values (?, ?, ?)');
    this.select = this.database.prepare('select number, digest from line where id = ?');
  }

  /**
   * Passes the lines on, and marks those whose id an earlier line has. A shop exports one row per variant,
   * and only the first has the name: a later row must not overwrite it.
   */
  async *markRepeats(lines: AsyncIterable<InputLine>): AsyncGenerator<InputLine> {
    for await (const line of lines) yield this.marked(line);
  }

  has(id: string): boolean {
    return this.select.get(id) !== undefined;
  }

  close(): void {
    this.database.close();
  }

  private marked(line: InputLine): InputLine {
    if (!('id' in line) || line.id === undefined) return line;
    const { id, number, bytes } = line;
    const digest = line.kind === 'entity' ? digestOf(line.value) : hash('sha256', bytes, 'base64url');
    if (this.insert.run(id, number, digest).changes === 1) return line;
    const first = this.select.get(id) as { readonly number: number; readonly digest: string };
    if (first.digest === digest && line.kind === 'bad') return line;
    const reason = `line ${first.number} has the id ${excerpt(id)} with different values; keep only one line`;
    return { number, bytes, kind: 'repeat', id, reason: first.digest === digest ? undefined : reason };
  }
}

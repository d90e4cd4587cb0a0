import { on } from 'node:events';
import type { Readable } from 'node:stream';
import type { RegionClient } from '@atoll/client/admin';
import { propertyOf } from '@atoll/core/encoding/json.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import type { CommittedSnapshot } from '../schema/committed-snapshot.js';
import {
  acceptOption,
  compareSnapshots,
  isRejected,
  listChanges,
  type HarmfulChange,
} from '../schema/compare-snapshots.js';
import { readSnapshot, snapshotPathIn, writeSnapshot } from '../schema/snapshot-file.js';
import { withRetention, snapshotOf, type Snapshot, type TypeSnapshot } from '../schema/snapshot.js';
import { CommandFailed, exitCodes } from '../terminal/exit.js';
import type { Output } from '../terminal/output.js';

export interface DevSnapshotOptions {
  /** The directory of `--persist`. */
  readonly persist: string | undefined;
  readonly committed: CommittedSnapshot;
  readonly regions: readonly Pick<RegionClient, 'list'>[];
  /** The input of the terminal, if there is one. */
  readonly terminal: Readable | undefined;
  readonly output: Output;
}

/**
 * The snapshot of the schemas that the data of `atoll dev` was written with. It lasts as long as the data.
 */
export class DevSnapshot {
  private snapshot: Snapshot;

  constructor(private readonly options: DevSnapshotOptions) {
    const { persist } = options;
    const remedy = 'Delete it to continue with the data unchecked.';
    this.snapshot = (persist === undefined ? {} : readSnapshot(snapshotPathIn(persist), remedy)) ?? {};
  }

  /** The advice for a schema change that the data does not allow. */
  get advice(): string {
    const { persist } = this.options;
    const remove = persist === undefined ? '' : `, remove ${persist},`;
    return `Undo this change. To begin without the data instead, stop atoll dev${remove} and start it again.`;
  }

  /**
   * Checks the changes of the types that have events. Returns the snapshot to `keep` once the regions run
   * with the types.
   *
   * @param signal ends the question in the terminal
   * @throws CommandFailed unless all harmful changes are accepted
   */
  async check(types: readonly EntityType[], signal: AbortSignal): Promise<Snapshot> {
    const before = Object.entries(this.snapshot);
    const haveEvents = await Promise.all(before.map(([type]) => this.mayHaveEvents(type)));
    const written = Object.fromEntries(before.filter((_type, index) => haveEvents[index]));
    const { changes, next } = compareSnapshots(written, snapshotOf(types));
    await this.accept(changes, types, signal);
    return next;
  }

  /**
   * Checks and keeps only `expires`, `purge` and `historyDays`. Call it before the regions start, because
   * they then delete data.
   *
   * @throws CommandFailed unless all harmful changes are accepted
   */
  async checkRetention(types: readonly EntityType[], signal: AbortSignal): Promise<void> {
    const next = { ...this.snapshot };
    const changes = types.flatMap((declared) => {
      const { name } = declared;
      const was = propertyOf(this.snapshot, name);
      if (was === undefined) return [];
      const is = withRetention(was, declared);
      next[name] = is;
      const onlyOptions = (type: TypeSnapshot): Snapshot => ({ [name]: { ...type, fields: {}, events: {} } });
      return compareSnapshots(onlyOptions(was), onlyOptions(is)).changes;
    });
    await this.accept(changes, types, signal);
    if (changes.length > 0) this.keep(next);
  }

  private async accept(
    changes: readonly HarmfulChange[],
    types: readonly EntityType[],
    signal: AbortSignal,
  ): Promise<void> {
    if (changes.length === 0) return;
    const { committed, terminal, output } = this.options;
    const harm = `the schema has harmful changes for the stored data:\n${listChanges(changes)}`;
    const failure = (text: string): CommandFailed => new CommandFailed(exitCodes.failedCheck, text);
    if (changes.some(isRejected)) throw failure(`${harm}\n${this.advice}`);
    if (terminal !== undefined) {
      output.warn(`\nwarning: ${harm}`);
      if (await this.confirm(terminal, signal)) return;
      throw failure(`the changes were not accepted. ${this.advice}`);
    }
    if (!committed.isCurrent(types)) {
      const accept = `${committed.updateCommand} ${acceptOption(changes)}`;
      throw failure(`${harm}\n${this.advice}\nTo accept it and keep the data, run \`${accept}\`.`);
    }
    output.warn(`\nwarning: ${harm}\nThey are accepted, because ${committed.path} has them.`);
  }

  keep(snapshot: Snapshot): void {
    const { persist } = this.options;
    if (persist !== undefined) writeSnapshot(snapshotPathIn(persist), snapshot);
    this.snapshot = snapshot;
  }

  /**
   * Whether a type may have events. That includes a region that cannot answer: it is killed, or does not
   * declare the type.
   */
  private async mayHaveEvents(type: string): Promise<boolean> {
    const answers = this.options.regions.map((region) =>
      region.list(type, { limit: 1, deleted: true }).then(
        ({ entities }) => entities.length > 0,
        () => true,
      ),
    );
    return (await Promise.all(answers)).includes(true);
  }

  private async confirm(terminal: Readable, signal: AbortSignal): Promise<boolean> {
    this.options.output.warn('Accept these changes? Type y or n, and press Enter.');
    try {
      // Other lines are ignored: they may have been typed long before the question.
      for await (const [text] of on(terminal.resume(), 'data', { signal, close: ['end'] })) {
        const answer = /^([yn])(?:es|o)?\s*$/im.exec(String(text))?.[1];
        if (answer !== undefined) return answer.toLowerCase() === 'y';
      }
    } catch (error) {
      if (!signal.aborted) throw error;
    } finally {
      terminal.pause();
    }
    return false;
  }
}

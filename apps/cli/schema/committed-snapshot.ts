import { dirname } from 'node:path';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import { CommandFailed, exitCodes } from '../terminal/exit.js';
import type { Output } from '../terminal/output.js';
import { quoteArgument } from '../terminal/spelling.js';
import {
  acceptOption,
  compareSnapshots,
  isRejected,
  listChanges,
  type HarmfulChange,
} from './compare-snapshots.js';
import { isSameSnapshot, readSnapshot, snapshotPathIn, writeSnapshot } from './snapshot-file.js';
import { snapshotOf } from './snapshot.js';

/** The verdict is not "safe", because the check does not see every change. */
export const passedVerdict = 'Schema check: no harmful change found.';

export function warnOfUnchecked(unchecked: readonly string[], output: Output): void {
  if (unchecked.length === 0) return;
  output.warn(
    `warning: the schema check cannot fully inspect ${unchecked.join(', ')}. Their value schemas have refinements, transforms, fallbacks or options that JSON Schema omits (such as a URL's protocol or a pattern's flags), or give no JSON Schema (as with zod/v3). Review their changes yourself.`,
  );
}

/** The `atoll.schema.json` beside a schema. Its methods throw CommandFailed. */
export class CommittedSnapshot {
  readonly path: string;
  /** The command that writes it, for hints. */
  readonly updateCommand: string;

  /** @param given the schema as the user has named it, if at all */
  constructor(schemaPath: string, given: string | undefined) {
    this.path = snapshotPathIn(dirname(schemaPath));
    this.updateCommand = `atoll schema update${given === undefined ? '' : ` ${quoteArgument(given)}`}`;
  }

  isCurrent(types: readonly EntityType[]): boolean {
    return this.compare(types).isCurrent;
  }

  requireCurrent(types: readonly EntityType[]): void {
    const { exists, isCurrent, changes } = this.compare(types);
    if (changes.length > 0) throw this.harmful(changes);
    if (isCurrent) return;
    const update = `Run \`${this.updateCommand}\`, and commit the file.`;
    throw new CommandFailed(
      exitCodes.failedCheck,
      exists
        ? `${this.path} is outdated: no harmful change found. ${update}`
        : `${this.path} is missing. Later changes of the schema are checked against it. ${update}`,
    );
  }

  /** Writes nothing unless all harmful changes are among the accepted names. */
  update(
    types: readonly EntityType[],
    names: readonly string[],
  ): {
    readonly changed: boolean;
    readonly accepted: readonly HarmfulChange[];
    readonly widened: readonly string[];
  } {
    const { isCurrent, changes, next, widened } = this.compare(types);
    if (changes.some((change) => isRejected(change) || !names.includes(change.name)))
      throw this.harmful(changes, names);
    if (!isCurrent) writeSnapshot(this.path, next);
    return { changed: !isCurrent, accepted: changes, widened };
  }

  private compare(types: readonly EntityType[]) {
    const remedy = `Restore the file of the deployed release from version control, and run \`${this.updateCommand}\`.`;
    const stored = readSnapshot(this.path, remedy);
    const { changes, next, widened } = compareSnapshots(stored ?? {}, snapshotOf(types));
    return { exists: stored !== undefined, isCurrent: isSameSnapshot(stored, next), changes, next, widened };
  }

  private harmful(changes: readonly HarmfulChange[], names: readonly string[] = []): CommandFailed {
    const wrong = names.filter((name) => !changes.some((change) => change.name === name));
    const hint = wrong.length === 0 ? '' : `--accept does not take ${wrong.join(', ')}. `;
    const next = changes.some(isRejected)
      ? `A rejected change cannot be accepted. If the earlier schema was never deployed, restore ${this.path} of the deployed release, or delete it if there is none. Then run \`${this.updateCommand}\`.`
      : `To make these changes anyway, run \`${this.updateCommand} ${acceptOption(changes)}\`.`;
    return new CommandFailed(
      exitCodes.failedCheck,
      `the schema has harmful changes since ${this.path}:\n${listChanges(changes)}\n${hint}${next}`,
    );
  }
}

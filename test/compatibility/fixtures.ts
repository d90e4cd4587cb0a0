import { existsSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { gunzipSync, gzipSync } from 'node:zlib';
import { ownProtocol } from '@atoll/engine/ports/own-protocol.js';
import { repositoryRoot } from '../paths.js';

const fixturesFolder = join(repositoryRoot, 'test/compatibility/fixtures');

/**
 * The recorded formats, the oldest first. Stored data of all of them stays readable. A name is a protocol
 * version, with a letter for each later recording in that version: `1`, `2`, `2b`.
 */
export const allVersions: readonly string[] = readdirSync(fixturesFolder)
  .flatMap((folder) => /^protocol-(\d+[a-z]?)$/.exec(folder)?.[1] ?? [])
  .sort((a, b) => a.localeCompare(b, 'en', { numeric: true }));
/** Processes of these versions can run beside this build. */
export const compatibleVersions = allVersions.filter((version) => parseInt(version) >= ownProtocol.oldest);

const recipe = 'See "Frozen formats" in CONTRIBUTING.md';

/** What a failing test tells its reader. */
export const advice = {
  changed: `This format differs from its newest fixture. Undo the change, or record a further fixture. ${recipe}`,
  unreadable: `This build does not read what a recorded version has written. Keep reading the earlier format, and do not edit the fixture. ${recipe}`,
  removed: `Clients of a recorded version use these. Keep them, and add new ones beside them. ${recipe}`,
  edited: `A recorded migration was edited, so existing databases would be rejected. Undo that, and add a step to migrations.ts. ${recipe}`,
};

/** One JSON file for each version that has changed a format. */
export class Fixture<T> {
  /** @param produce what this build writes */
  constructor(
    private readonly file: `${string}.json${'' | '.gz'}`,
    readonly produce: () => T | Promise<T>,
  ) {}

  /** The versions that have a file of their own. */
  get versions(): readonly string[] {
    return allVersions.filter((version) => existsSync(this.pathOf(version)));
  }

  /**
   * Reads the last file up to a version. With `npm run record-formats`, it first fills that file if it is
   * empty.
   */
  async read(version = allVersions.at(-1)!): Promise<T> {
    const recorded = this.versions.findLast(
      (one) => allVersions.indexOf(one) <= allVersions.indexOf(version),
    );
    if (recorded === undefined) throw new Error(`${this.pathOf(version)} is missing. ${recipe}`);
    const path = this.pathOf(recorded);
    const isCompressed = path.endsWith('.gz');
    if (statSync(path).size === 0) {
      if (process.env.ATOLL_RECORD_FORMATS !== '1') throw new Error(`${path} is empty. ${recipe}`);
      const text = `${JSON.stringify(await this.produce(), null, 1)}\n`;
      writeFileSync(path, isCompressed ? gzipSync(text) : text);
    }
    const bytes = readFileSync(path);
    return JSON.parse((isCompressed ? gunzipSync(bytes) : bytes).toString()) as T;
  }

  private pathOf(version: string): string {
    return join(fixturesFolder, `protocol-${version}`, this.file);
  }
}

/** Adds the advice to any failure of a test that loads a fixture. */
export async function expectReadable(load: () => unknown): Promise<void> {
  try {
    await load();
  } catch (cause) {
    throw new Error(advice.unreadable, { cause });
  }
}

/**
 * The paths and types in JSON, such as `/changes/-/key: string`. They stay when only times, ids or the order
 * differ. Keys with a digit are indexes, actors or ids. A `kind` is a part of the format, so it keeps its
 * value.
 */
export function shapeOf(json: unknown, path = ''): readonly string[] {
  if (json === null || json === undefined) return [];
  if (typeof json === 'string' && path.endsWith('/kind')) return [`${path}: ${json}`];
  if (typeof json !== 'object') return [`${path}: ${typeof json}`];
  const paths = Object.entries(json).flatMap(([key, value]) =>
    shapeOf(value, `${path}/${/\d/.test(key) ? '-' : key}`),
  );
  return [...new Set(paths)].sort();
}

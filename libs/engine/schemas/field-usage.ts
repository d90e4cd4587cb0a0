import { getOrPut } from '@atoll/core/encoding/collections.js';
import type { TypeDescription } from '@atoll/core/entity/type-compatibility.js';

/** The heartbeats of a region alternate between two releases while its processes are replaced. */
const removalMillis = 3_000;

/** Decides which of the fields that this process does not declare are declared by no other release either (ADR 0017). */
export class FieldUsage {
  /** By type and region: the fields of its last description, and whether its code declares them, with any policy. */
  private readonly reported = new Map<string, Map<string, ReadonlyMap<string, boolean>>>();
  /** By type: when a region last dropped a field, or had a release that is not known. Nothing more is removed for `removalMillis`. */
  private readonly changing = new Map<string, number>();
  /** As `type.field`: the results of `isRemoved` that were true. */
  private readonly removed = new Set<string>();
  /** As `type.field`: what another process of this region has declared since this process started. */
  private readonly ofOtherProcesses = new Set<string>();
  private nowMillis = 0;

  /** @param regions all other regions in the settings */
  constructor(private readonly regions: readonly string[]) {}

  described(region: string, { name, fields }: TypeDescription): void {
    const ofType = getOrPut(this.reported, name, () => new Map<string, ReadonlyMap<string, boolean>>());
    const now = new Map(
      Object.entries(fields).map(([field, one]) => [
        field,
        one.isLearned !== true || one.declared !== undefined,
      ]),
    );
    for (const [field, isDeclared] of ofType.get(region) ?? [])
      if (isDeclared && !now.get(field)) this.mayChange(name);
    ofType.set(region, now);
  }

  /** A process of another region has a description of the type that this region has not received. */
  mayChange(type: string): void {
    this.changing.set(type, this.nowMillis);
  }

  /** The description in the database has changed while this process runs. */
  stored(before: TypeDescription | undefined, now: TypeDescription): void {
    for (const field of Object.keys(now.fields))
      if (wasDeclaredHere(now, field) && !wasDeclaredHere(before, field))
        this.ofOtherProcesses.add(`${now.name}.${field}`);
  }

  /** @returns the types of which a field may be removed now */
  advance(nowMillis: number): readonly string[] {
    this.nowMillis = nowMillis;
    const settled = [...this.changing].flatMap(([type, at]) =>
      nowMillis - at >= removalMillis ? [type] : [],
    );
    for (const type of settled) this.changing.delete(type);
    return settled;
  }

  /** @param stored the description in the database */
  isRemoved(stored: TypeDescription, field: string): boolean {
    const { name } = stored;
    const key = `${name}.${field}`;
    const answers = this.regions.map((region) => this.reported.get(name)?.get(region)?.get(field));
    // A field that this region never had is probably the new one of a region that has not answered.
    const mayBeNew = !wasDeclaredHere(stored, field) && answers.includes(undefined);
    if (mayBeNew || answers.includes(true) || this.ofOtherProcesses.has(key)) this.removed.delete(key);
    else if (!this.changing.has(name)) this.removed.add(key);
    return this.removed.has(key);
  }
}

function wasDeclaredHere(stored: TypeDescription | undefined, field: string): boolean {
  return (
    stored !== undefined && Object.hasOwn(stored.fields, field) && stored.fields[field]?.isLearned !== true
  );
}

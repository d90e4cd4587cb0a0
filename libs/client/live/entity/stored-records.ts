import type { EntityRef } from '@atoll/api/types.js';
import type { FieldDescriptions } from '../wire.js';
import { isDisposable, type EntityRecord } from './record.js';

const recordsMax = 1_000;

interface Summary extends EntityRef, Pick<EntityRecord, 'savedMillis'> {
  /** The time at which the record was written, or `Infinity` if it must not be deleted. */
  readonly usedMillis: number;
}

/** What a tab knows of all records in the store, including those that it does not have in memory. */
export class StoredRecords {
  private readonly byKey = new Map<string, Summary>();
  private readonly descriptions = new Map<string, FieldDescriptions>();

  has(key: string): boolean {
    return this.byKey.has(key);
  }

  /** The description in the last record of this type. */
  fieldsOf(type: string): FieldDescriptions | undefined {
    return this.descriptions.get(type);
  }

  /** The entities with a change that was saved after this time of the service. */
  savedSince(type: string, serviceMillis: number): readonly EntityRef[] {
    return [...this.byKey.values()].filter(
      (one) => one.type === type && (one.savedMillis ?? -Infinity) > serviceMillis,
    );
  }

  note(key: string, record: EntityRecord | undefined): void {
    if (record === undefined) return void this.byKey.delete(key);
    const { type, id, savedMillis, usedMillis, fields } = record;
    this.byKey.set(key, { type, id, savedMillis, usedMillis: isDisposable(record) ? usedMillis : Infinity });
    if (fields) this.descriptions.set(type, fields);
  }

  /** The keys of the oldest records above the limit. */
  findExcess(isInUse: (key: string) => boolean): readonly string[] {
    const excess = this.byKey.size - recordsMax;
    if (excess <= 0) return [];
    return [...this.byKey]
      .filter(([key, { usedMillis }]) => usedMillis < Infinity && !isInUse(key))
      .sort(([, a], [, b]) => a.usedMillis - b.usedMillis)
      .slice(0, excess)
      .map(([key]) => key);
  }

  clear(): void {
    this.byKey.clear();
  }
}

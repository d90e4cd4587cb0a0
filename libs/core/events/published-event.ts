import type { Metadata } from './annotations.js';

/**
 * The `dataschema` of a published record. Its number changes only if a property is removed or gets another
 * meaning.
 */
export const publishedFormat = 'urn:atoll:published-event:1';

/** A record of a public topic: a CloudEvent in JSON. */
export interface PublishedRecord<Name = string, Data = unknown, Value = unknown> {
  readonly specversion: '1.0';
  /**
   * The id of the record. For a write, it is the same in all regions and for all attempts. Deduplicate side
   * effects by it. It depends on the idempotency key, so never reuse a key for a new write.
   */
  readonly id: string;
  /** `/atoll/DEPLOYMENT/TYPE` */
  readonly source: string;
  /**
   * The name of the write's event, or else `updated`, `deleted`, `expired` or `erased`. After the last two,
   * delete all your copies. After `deleted`, check `value`, because a concurrent update can keep the entity.
   * An erasure drops the entity's unsent records.
   */
  readonly type: Name;
  /** The id of the entity. */
  readonly subject: string;
  readonly time: string;
  readonly datacontenttype: 'application/json';
  readonly dataschema: typeof publishedFormat;
  readonly traceparent?: string;
  readonly data: PublishedChange<Data, Value>;
}

export interface PublishedChange<Data = unknown, Value = unknown> {
  /**
   * `correction`: the value has changed without a new write. `snapshot`: `atoll publish` has sent the record.
   */
  readonly cause: 'write' | 'correction' | 'snapshot';
  /** The region that has executed the write; `null` for other causes. */
  readonly origin: string | null;
  /** The name of the access token; `null` unless a client has sent the write. */
  readonly caller: string | null;
  /** The user for whom the caller has acted, if it has named one. */
  readonly user: string | null;
  /** `schemaVersion` of the type in the release that has executed the write; `null` for other causes. */
  readonly schemaVersion: number | null;
  /** The changed fields, as far as they are in `publish.fields`. */
  readonly changedFields: readonly string[];
  /** The data of the named event; `null` without a name. */
  readonly eventData: Data;
  readonly metadata: Metadata;
  /**
   * The fields of `publish.fields` after the commit, which may have applied further changes. `null` if the
   * entity does not exist. Absent with `valueOmitted`.
   */
  readonly value?: Value | null;
  /** The value is too large: read the entity in this region. */
  readonly valueOmitted?: true;
  /** The version vector of the value. */
  readonly seen: Readonly<Record<string, number>>;
  /**
   * The database that has published the record. It changes when the database is restored, replaced or
   * upgraded to a new major version of Postgres. Actors have no order, and the new one can have lower
   * sequence numbers. So after a redelivery, a projection can show an older value until it has caught up.
   */
  readonly actor: string;
  readonly shard: number;
  /** Orders the records of one actor and shard. It has gaps. */
  readonly sequence: number;
}

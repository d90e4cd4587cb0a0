/** Plain types of the requests and responses that the client uses. types.spec.ts compares them with the schemas of the service. */

export type Json = null | boolean | number | string | readonly Json[] | JsonObject;
export interface JsonObject {
  readonly [key: string]: Json;
}

/** Identifies an entity, the unit of merging. */
export interface EntityRef {
  readonly type: string;
  readonly id: string;
}

/** Version vector: highest sequence number per actor. */
export type Seen = Readonly<Record<string, number>>;

/** `{ field, op, … }`; the merge policy of the field defines `op` and its arguments. */
export interface FieldOperation {
  readonly field: string;
  readonly op: string;
  readonly [argument: string]: Json;
}

/** An atomic change of one entity. */
export interface Change {
  readonly operations: readonly FieldOperation[];
  /** Version that the client read. Required for a field with siblings. */
  readonly observed?: string | undefined;
  /** Why the change is made, at most 500 characters. The history shows it. */
  readonly note?: string | undefined;
}

/** One change of a batch. */
export interface BatchChange extends EntityRef {
  readonly kind?: 'update' | 'delete';
  readonly operations?: readonly FieldOperation[];
  readonly observed?: string;
  /** The change fails unless the entity has this version, or with `*` unless it exists. */
  readonly ifMatch?: string;
  /** `*`: the change fails if the entity exists. */
  readonly ifNoneMatch?: '*';
  readonly mutationId: string;
  /** Session token of everything that this change depends on. */
  readonly session?: string;
  readonly note?: string;
}

export interface WriteResult extends EntityRef {
  readonly mutationId: string;
  /** `actor:shard:seq`. */
  readonly dot: string;
  /** Version of the entity after the write. */
  readonly version: string;
  readonly seen: Seen;
  /** False if the entity had the same values before, in the region that executed the write. A retry gets the same answer. */
  readonly changed: boolean;
  /** True if the command was executed before; this is the result of that execution. */
  readonly replayed: boolean;
  /** Other regions that have confirmed the write; complete only up to the acks that were requested. */
  readonly confirmed: readonly string[];
  /** Epoch of the leader that executed the write; only for strong types. */
  readonly epoch?: string | undefined;
  readonly region: string;
  readonly session: string;
}

/** Part of an atomic change that concerns one entity. */
export interface TransactionChange extends EntityRef {
  readonly kind?: 'update' | 'delete';
  readonly operations?: readonly FieldOperation[];
  readonly observed?: string;
  /** The whole change fails unless the entity has this version, or with `*` unless it exists. */
  readonly ifMatch?: string;
  /** `*`: the whole change fails if the entity exists. */
  readonly ifNoneMatch?: '*';
}

export interface TransactionResult {
  readonly mutationId: string;
  /** Result for each entity, in the order of the request. */
  readonly changes: readonly (EntityRef & {
    readonly dot: string;
    readonly version: string;
    readonly seen: Seen;
    readonly changed: boolean;
  })[];
  readonly replayed: boolean;
  readonly confirmed: readonly string[];
  /** Epoch of the leader that executed the change. */
  readonly epoch?: string | undefined;
  readonly region: string;
  readonly session: string;
}

/** A write that is stored, but not yet confirmed by the requested number of regions: properties of the problem `acks_incomplete`. */
export interface IncompleteWrite {
  readonly mutationId: string;
  readonly dot: string;
  readonly version: string;
  readonly seen: Seen;
  readonly changed: boolean;
  readonly session: string;
  readonly confirmed: readonly string[];
  readonly unconfirmed: readonly string[];
}

export type BatchOutcome =
  { readonly ok: true; readonly write: WriteResult } | { readonly ok: false; readonly error: Problem };

export interface BatchResult {
  /** One per change, in the order of the request. */
  readonly outcomes: readonly BatchOutcome[];
  /** Session token that covers all writes; `null` if nothing was written. */
  readonly session: string | null;
}

/** An RFC 9457 problem. */
export interface Problem {
  readonly status: number;
  readonly code: string;
  readonly title: string;
  readonly detail: string;
  readonly retryable: boolean;
  readonly requestId: string;
  readonly region: string;
  readonly errors: readonly { readonly path: string; readonly code: string; readonly detail: string }[];
  /** With the code `session_lost_writes`: the token to continue with. */
  readonly session?: string;
  /** With the code `index_not_ready`: entities that the build has done, and their number when it began. */
  readonly progress?: { readonly done: number; readonly total: number };
}

export interface TextDifference {
  /** What the client's document is missing: a Yjs update (version 1), as base64. */
  readonly update: string;
  /** Of the text in the region, as base64. */
  readonly stateVector: string;
}

/** Result of a read. */
export interface ListedEntity extends EntityRef {
  /** `null` if the entity was never written or is deleted. */
  readonly value: JsonObject | null;
  readonly version: string;
  readonly seen: Seen;
  /** The places of open conflicts that a user decides; at most 100. */
  readonly conflicts: readonly ConflictPlace[];
  /** True if an event of the entity is stored but cannot be applied. */
  readonly quarantined: boolean;
  /** Only if a list asks for it: the stored values of removed fields, and of fields with removed properties. */
  readonly removed?: JsonObject | undefined;
  /** Only if the entity was erased, and not for strong reads. A value whose version does not cover this version is erased. */
  readonly erasureVersion?: string | undefined;
  /** The text fields that the read named, also if `value` is `null`. */
  readonly texts?: Readonly<Record<string, TextDifference>> | undefined;
  /** Upper bound on the age of changes that `value` is missing, in milliseconds; `null` if unknown. */
  readonly stalenessMs: number | null;
  /** Epoch of the leader that responded; only for strong reads. */
  readonly epoch?: string | undefined;
}

export interface EntityRead extends Omit<ListedEntity, 'texts' | 'removed'> {
  readonly region: string;
  readonly session: string;
}

export interface EntityPage {
  readonly entities: readonly ListedEntity[];
  /** `after` of the next page; `null` after the last page. */
  readonly next: string | null;
  readonly session: string;
}

/** Asks an index of a type for a page of entities. */
export interface EntityQuery {
  readonly index: string;
  /** A value, or `null`, for each field in `by` of the index. For a set: one element. */
  readonly where?: JsonObject | undefined;
  /** Bounds for the field `orderBy`. They have one JSON type, and match only values of it. */
  readonly range?:
    { readonly [Side in 'gt' | 'gte' | 'lt' | 'lte']?: string | number | boolean | undefined } | undefined;
  /** Default: `asc`. */
  readonly order?: 'asc' | 'desc' | undefined;
  /** `next` of the previous page, from any region. */
  readonly after?: string | undefined;
  /** 1 to 1,000; default 100. A page also ends at 4 MiB. */
  readonly limit?: number | undefined;
  readonly count?: boolean | undefined;
}

/** `session` covers everything that the page depends on, also the changes that removed entities from it. */
export interface QueryPage extends EntityPage {
  /** Only on request: the entities of all pages. 10,000 means at least that many. */
  readonly count?: number | undefined;
  readonly region: string;
}

interface HybridTime {
  readonly wallMillis: number;
  readonly counter: number;
}

export interface HistoryEntry {
  readonly dot: string;
  readonly origin: string;
  readonly kind: 'update' | 'delete' | 'erase';
  readonly changes: readonly {
    readonly field: string;
    readonly policyVersion: number;
    readonly change: Json;
  }[];
  readonly context: Seen;
  readonly observed: Seen | null;
  readonly time: HybridTime;
  readonly mutationId: string;
  readonly bytes: number;
  /**
   * Name of the access token that wrote it; `local` if the region has no tokens, `null` if the region itself wrote it.
   */
  readonly caller: string | null;
  /** Why the change was made, if the client said so. */
  readonly note: string | null;
  /** State in the region that sent the response; `discarded`: a new leader excluded it for good. */
  readonly state: 'applied' | 'pending' | 'quarantined' | 'duplicate' | 'discarded' | 'erased';
  readonly reason: string | null;
  /** The conflicts that were open where the event wrote, each with the dots of its sides. */
  readonly met: readonly (ConflictPlace & {
    readonly kept: readonly string[];
    readonly lost: readonly string[];
  })[];
  /** The number of sides that did not fit into `met`. */
  readonly metOmitted: number;
  /** True if the event, or a part of it, lost against a concurrent delete or removal. */
  readonly lost: boolean;
}

export interface HistoryPage extends EntityRef {
  /** Newest first. */
  readonly entries: readonly HistoryEntry[];
  /** `after` of the next page; `null` after the last page. */
  readonly next: string | null;
  /** Events up to this time may be missing, because they were compacted or erased. `null` if none were. */
  readonly compactedUntil: string | null;
}

/**
 * `at`: after the applied events with a timestamp up to this time, such as `2026-03-01T14:30:00Z`. `before`: after the events that
 * the event with this `dot` had seen.
 */
export type Moment =
  { readonly at: string; readonly before?: never } | { readonly before: string; readonly at?: never };

/** Selects changes. Times have a zone, such as `2026-03-01T14:30:00Z`, and belong to the period. */
export interface ChangedQuery {
  readonly since: string;
  readonly until?: string | undefined;
  /** Name of an access token. Default: for each entity, the one that changed it first in the period. */
  readonly caller?: string | undefined;
  readonly id?: string | undefined;
  readonly after?: string | undefined;
  readonly limit?: number | undefined;
}

export interface ChangeStamp {
  readonly dot: string;
  readonly time: HybridTime;
  readonly caller: string;
}

/** An entity that was changed or deleted in a period. */
export interface ChangedInPeriod extends EntityRef {
  /** The present value; `null` if the entity does not exist. */
  readonly value: JsonObject | null;
  readonly version: string;
  /** The first change in the period; `null` with `error`. */
  readonly first: ChangeStamp | null;
  /** True if the caller of `first` deleted the entity in the period. */
  readonly deleted: boolean;
  /** The value before `first`; `null` if the entity did not exist, and with `error`. */
  readonly earlier: JsonObject | null;
  /** The last change by another caller after `first`, or by any caller after the period. Changes of `atoll undo` do not count. */
  readonly later: ChangeStamp | null;
  /** Why the history of the entity could not be read. */
  readonly error: string | null;
}

export interface ChangedPage {
  /** In id order. There can be none although further pages follow. */
  readonly entities: readonly ChangedInPeriod[];
  /** `after` of the next page; `null` after the last page. */
  readonly next: string | null;
}

/** The part of an entity that a conflict is about. */
export interface ConflictPlace {
  /** `*` for a delete of the whole entity. */
  readonly field: string;
  /** Keys of maps, and then the element of a set as JSON text. */
  readonly path: readonly string[];
}

/** One of the concurrent writes of a conflict. */
export interface ConflictSide {
  readonly dot: string;
  /** Where the write was made. */
  readonly region: string;
  /** Whether the merge kept the write. Siblings are all kept. */
  readonly kept: boolean;
  readonly time: HybridTime;
  /** As in `HistoryEntry`. */
  readonly caller: string | null;
  /** Why the change was made, if the client said so. */
  readonly note: string | null;
  readonly kind: 'update' | 'delete';
  /** Its changes at the place of the conflict; for `*`, all of them. */
  readonly changes: readonly { readonly field: string; readonly change: Json }[];
  /** Only for an update, and only where `Conflict.removed` is present: the entity before the delete reached its region; `null` if unknown. */
  readonly value?: JsonObject | null | undefined;
}

export interface Conflict extends ConflictPlace {
  readonly type: string;
  readonly entityId: string;
  /** The merge policy of the field; for `*`, the delete rule of the type. */
  readonly policy: string;
  /** Who decides: a `user`, because the field keeps all values or an edit brought a deleted entity back, or a `rule`. */
  readonly decision: 'user' | 'rule';
  /** The kept ones first. */
  readonly sides: readonly ConflictSide[];
  /** The dot of the later write that met the conflict; `null` while it is open. */
  readonly metBy: string | null;
  /** The version of the entity that has the open conflict; `null` for a past one. */
  readonly version: string | null;
  /**
   * Only for an open conflict at `*`, if the query names the entity: the value that the delete removed. `null` if that is unknown, or
   * if the entity was written again after the delete.
   */
  readonly removed?: JsonObject | null | undefined;
}

export interface ConflictPage {
  /** By entity. There can be none although further pages follow. */
  readonly conflicts: readonly Conflict[];
  /** Entities whose conflicts are missing, because their stored data is damaged. */
  readonly skipped: readonly EntityRef[];
  /** `after` of the next page; `null` after the last page. */
  readonly next: string | null;
}

/** The open conflicts of a field. */
export interface ConflictCount {
  readonly type: string;
  /** `*` for deletes. */
  readonly field: string;
  /** Who decides, as in `Conflict`. */
  readonly decision: 'user' | 'rule';
  readonly conflicts: number;
  /** The entities of these conflicts. Counting stops at 200,000 entities of a type. */
  readonly entities: number;
}

export interface ConflictQuery {
  /** Default: `open`. */
  readonly state?: 'open' | 'past' | undefined;
  readonly type?: string | undefined;
  /** Id of an entity; needs `type`. */
  readonly id?: string | undefined;
  /** A field, or `*` for deletes; needs `type`. */
  readonly field?: string | undefined;
  /** Who decides, as in `Conflict`. */
  readonly decision?: 'user' | 'rule' | undefined;
  /** `next` of the previous page, from any region. */
  readonly after?: string | undefined;
  readonly limit?: number | undefined;
}

export type WriteState =
  | 'stored'
  | 'pending'
  | 'quarantined'
  | 'applied'
  | 'superseded'
  | 'duplicate'
  | 'discarded'
  | 'erased'
  | 'converged';

export interface WriteStatus extends EntityRef {
  readonly mutationId: string;
  readonly state: WriteState;
  readonly attempts: readonly { readonly dot: string; readonly region: string; readonly state: WriteState }[];
  /** The note of the change. */
  readonly note: string | null;
}

export interface BarrierState {
  readonly reached: boolean;
  readonly missing: readonly string[];
  /** Events that the region stores, and cannot apply until an operator acts. */
  readonly quarantined: readonly string[];
}

/** One entry of the changes feed. */
export interface ChangeNotification extends EntityRef {
  /** A feed resumes after this notification, in any region. */
  readonly position: string;
  /** `null` after a delete, and in a feed without values. */
  readonly value: JsonObject | null;
  readonly version: string;
  readonly seen: Seen;
  /** Fields that this change wrote; empty for a delete. `value` may also contain later changes. */
  readonly changedFields: readonly string[];
  /** The change is an erasure: delete your copies of the entity. */
  readonly erased?: true | undefined;
  readonly cause: 'local' | 'remote' | 'deleted';
  readonly dot: string;
  /** Timestamp that the origin gave the event. */
  readonly time: HybridTime;
}

/** Which process of a region owns which shards. */
export interface Routes {
  /** Equal to the header `Atoll-Routes` while `processes` is current. */
  readonly version: string;
  readonly shards: number;
  /** By type with a partition key: its `idBefore`. */
  readonly partitionKeys: Readonly<Record<string, string>>;
  readonly processes: readonly {
    readonly id: string;
    /** `host:port` */
    readonly address: string;
    readonly shards: readonly number[];
  }[];
}

/** A declared entity type. */
export interface EntityTypeDescription {
  readonly name: string;
  readonly schemaVersion: number;
  readonly consistency: string;
  /** `policy` has its name, version and options. Its `schema` is the JSON Schema of a value, or of an element of a set. */
  readonly fields: Readonly<
    Record<
      string,
      {
        readonly policy: Json;
        readonly fallback: Json;
        /** Absent if the release in this region declares the field. Otherwise clients can only read it here. */
        readonly declaredIn?: readonly string[] | undefined;
      }
    >
  >;
  /** By name: the indexes that the responding process declares. */
  readonly indexes: Readonly<
    Record<string, { readonly by: readonly string[]; readonly orderBy: string | null }>
  >;
}

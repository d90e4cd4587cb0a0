import type { ErrorCode } from '@atoll/core/errors.js';

/** The gRPC status codes in use. Source: https://grpc.io/docs/guides/status-codes/ */
export const grpcStatusNumbers = {
  INVALID_ARGUMENT: 3,
  DEADLINE_EXCEEDED: 4,
  NOT_FOUND: 5,
  ALREADY_EXISTS: 6,
  PERMISSION_DENIED: 7,
  RESOURCE_EXHAUSTED: 8,
  FAILED_PRECONDITION: 9,
  OUT_OF_RANGE: 11,
  UNIMPLEMENTED: 12,
  INTERNAL: 13,
  UNAVAILABLE: 14,
  UNAUTHENTICATED: 16,
} as const;

type GrpcStatusName = keyof typeof grpcStatusNumbers;

export interface ErrorEntry {
  readonly httpStatus: number;
  readonly grpcStatus: GrpcStatusName;
  /** `title` of the RFC 9457 problem: the same for every occurrence. */
  readonly title: string;
  /** The cause, and whether anything was written. */
  readonly meaning: string;
  readonly whatToDo: string;
  /** The further properties that a problem with this code can have. */
  readonly properties?: readonly string[];
}

/**
 * HTTP status, gRPC status and texts of every error code. docs/reference/errors.md is generated from it.
 *
 * To add an error, add its code to `ErrorCode` in libs/core/errors.ts (also to `retryableCodes`, if the same request can
 * succeed later), and an entry here. An error with `properties` needs a case in test/api/grpc/same-as-http.spec.ts.
 */
export const errorCatalogue: Readonly<Record<ErrorCode, ErrorEntry>> = {
  invalid_request: {
    httpStatus: 400,
    grpcStatus: 'INVALID_ARGUMENT',
    title: 'The request is malformed',
    meaning:
      'The body is not JSON, a required key is missing, a key is unknown, or a header or query parameter cannot be read. Unknown keys include timestamps: clients cannot set them. Nothing was written.',
    whatToDo: 'Correct the mistakes that `detail` and `errors` describe. The same request fails again.',
  },
  unknown_type: {
    httpStatus: 404,
    grpcStatus: 'NOT_FOUND',
    title: 'No such entity type',
    meaning:
      'The release in this region does not declare the entity type. If it was written under another release, clients can only delete and erase its entities. Nothing was written.',
    whatToDo: 'Check the spelling, or first deploy a release that declares the type to this region.',
  },
  unknown_field: {
    httpStatus: 422,
    grpcStatus: 'INVALID_ARGUMENT',
    title: 'No such field',
    meaning: 'The request has a field that the release in this region does not declare. Nothing was written.',
    whatToDo:
      'Check the spelling. For a new field, deploy all regions before the clients that write it. For a strong type, the region that leads the shard must declare the field.',
  },
  unknown_index: {
    httpStatus: 404,
    grpcStatus: 'NOT_FOUND',
    title: 'No such index',
    meaning:
      'The release of the process that received the query declares no index of this name for the type.',
    whatToDo: 'Check the spelling. For a new index, deploy all regions before the clients that use it.',
  },
  unknown_operation: {
    httpStatus: 422,
    grpcStatus: 'INVALID_ARGUMENT',
    title: 'The field has no such operation',
    meaning:
      'The merge policy of the field does not have the operation. Examples: `set` on a counter, or PATCH on a field that is not a register. Nothing was written.',
    whatToDo: 'Use an operation of the policy; the API reference lists them.',
  },
  invalid_value: {
    httpStatus: 422,
    grpcStatus: 'INVALID_ARGUMENT',
    title: 'A value does not fit its value schema',
    meaning:
      'The value schema or the merge policy rejects a value, the value schema would drop a property, or a string contains U+0000 or a lone surrogate. Nothing was written.',
    whatToDo: 'Correct the value at the path that `errors` gives.',
  },
  out_of_range: {
    httpStatus: 422,
    grpcStatus: 'OUT_OF_RANGE',
    title: 'A number is out of range',
    meaning:
      'An integer is outside ±(2^53−1), a number has digits that a 64-bit float cannot keep, or the result would leave the range. Nothing was written.',
    whatToDo: 'Send a number within the range, or a long one as a string.',
  },
  observed_required: {
    httpStatus: 428,
    grpcStatus: 'FAILED_PRECONDITION',
    title: 'The write must name the version that it is based on',
    meaning:
      'The field has several concurrent values (siblings), or a `merge` function. A write must include the version that the client read, because it replaces only the siblings of that version. The version from the response to a write is rejected if it includes values that the client has not read. Nothing was written.',
    whatToDo: 'Read the entity, choose a value, and write with `observed` set to the `ETag` of that read.',
  },
  precondition_failed: {
    httpStatus: 412,
    grpcStatus: 'FAILED_PRECONDITION',
    title: 'A precondition does not hold',
    meaning:
      'A condition does not hold: `If-Match`, `If-None-Match`, `Atoll-Conditions`, or one of a merge policy. For a strong type, the leader also checks `observed`. If the condition `seen` failed, `unseen` lists the affected fields. Commands of operators fail with this code if the state of the deployment does not allow them. Nothing was written.',
    whatToDo:
      'Read the entity again, decide again, and write with the new `ETag`. For a command of an operator, `detail` says what has to be changed first.',
    properties: ['unseen'],
  },
  cross_partition: {
    httpStatus: 422,
    grpcStatus: 'FAILED_PRECONDITION',
    title: 'The entities are not in one partition',
    meaning:
      'All entities of a transaction must have strong types and the same partition key. `errors` gives the first entity that does not fit. Nothing was written.',
    whatToDo:
      'Give entities that change together the same partition key. Otherwise change them one after the other, and plan a compensation for the first.',
  },
  duplicate_entity: {
    httpStatus: 422,
    grpcStatus: 'INVALID_ARGUMENT',
    title: 'An entity is named twice',
    meaning: 'A transaction lists the same entity twice. Nothing was written.',
    whatToDo: 'Put all operations on one entity into one part. They are applied in order.',
  },
  insufficient_escrow: {
    httpStatus: 409,
    grpcStatus: 'FAILED_PRECONDITION',
    title: 'This region does not hold enough of the bounded counter',
    meaning:
      'This region has too few units of a bounded counter, and could not get more from other regions within `Atoll-Max-Wait`; `detail` says why. It does not wait if the reachable regions together have too few. `availableHere` has the units of this region, `availableEverywhere` the known total, and `regions` the other regions that may have some. For a strong type, the value would leave its bounds, and `regions` is absent. Nothing was written.',
    whatToDo:
      'If `availableEverywhere` is too low, the counter is used up, for example sold out: a retry does not help. Otherwise send the command again with a longer `Atoll-Max-Wait`, or to one of `regions`, as `@atoll/client` does.',
    properties: ['availableHere', 'availableEverywhere', 'regions'],
  },
  not_yet_stable: {
    httpStatus: 503,
    grpcStatus: 'UNAVAILABLE',
    title: 'Not every region has confirmed an earlier event',
    meaning:
      'The operation needs an earlier event to be stored in every region, and not every region confirmed that within `Atoll-Max-Wait`. This applies to the first change of a bounded counter after a delete, and to the end of a reservation whose mutation id was issued for another region. Nothing was written.',
    whatToDo: 'Retry. The error persists while a region is unreachable.',
  },
  reservation_not_found: {
    httpStatus: 404,
    grpcStatus: 'NOT_FOUND',
    title: 'No such open reservation',
    meaning:
      'The reservation does not exist, is already confirmed or cancelled, has expired, or was removed by a delete of its entity. Nothing was written.',
    whatToDo:
      'If the reservation expired, undo the work that it covered, and reserve again. A retry with the same mutation id gets the response of the first attempt.',
  },
  reservation_in_other_region: {
    httpStatus: 421,
    grpcStatus: 'FAILED_PRECONDITION',
    title: 'The reservation belongs to another region',
    meaning:
      'Only the region that made a reservation can confirm or cancel it. The id of the reservation starts with the name of that region. Nothing was written.',
    whatToDo: 'Send the request to that region.',
  },
  too_large: {
    httpStatus: 413,
    grpcStatus: 'INVALID_ARGUMENT',
    title: 'The request is too large',
    meaning:
      'The body, the headers, an id, the number of operations or changes, the stored entity, or the values that a read would return exceed a limit. `detail` names the limit. Nothing was written.',
    whatToDo:
      'Split the work into several requests. An entity that has reached its limit still accepts deletes and removals: remove what is not needed, and store new data in further entities.',
  },
  too_deep: {
    httpStatus: 400,
    grpcStatus: 'INVALID_ARGUMENT',
    title: 'The JSON nests too deeply',
    meaning:
      'The body nests deeper than the limit. It was rejected before it was parsed. Nothing was written.',
    whatToDo: 'Flatten the value.',
  },
  not_found: {
    httpStatus: 404,
    grpcStatus: 'NOT_FOUND',
    title: 'The entity does not exist',
    meaning:
      'As far as this region knows, the entity was never written, or it is deleted. `seen` in the response is empty if it was never written.',
    whatToDo:
      'Create the entity by writing to it. If you expect an earlier write, read with the session token of that write.',
    properties: ['seen', 'version', 'session', 'quarantined', 'stalenessMs', 'erasureVersion', 'epoch'],
  },
  event_not_found: {
    httpStatus: 404,
    grpcStatus: 'NOT_FOUND',
    title: 'No such event',
    meaning:
      'This region has not applied an event of this entity with the id in `before`. It may not have arrived yet, or it was discarded.',
    whatToDo:
      'Take the `dot` from the history of the entity. Send the session token of the write, so that the region waits for it.',
  },
  history_compacted: {
    httpStatus: 410,
    grpcStatus: 'OUT_OF_RANGE',
    title: 'The history was compacted',
    meaning:
      'This region has compacted events that the earlier value needs. The detail says how far back it can be read.',
    whatToDo: 'Choose a later time or event, or ask a region that keeps a longer history.',
  },
  position_expired: {
    httpStatus: 410,
    grpcStatus: 'OUT_OF_RANGE',
    title: 'The position has expired',
    meaning:
      'This region has compacted changes after the position, so a feed from there would be missing them. A session token in place of a position gets this error too.',
    whatToDo:
      'Create a barrier, list the entities with `deleted=true`, and follow the changes after the barrier.',
  },
  page_of_other_region: {
    httpStatus: 421,
    grpcStatus: 'FAILED_PRECONDITION',
    title: 'The page belongs to a list of another region',
    meaning:
      '`after` comes from a history page of another region, which is in `regions`. Each region lists a history in the order in which it received the events.',
    whatToDo:
      'Send the request to that region, or start again without `after`. Behind a load balancer, read all pages from one region.',
    properties: ['regions'],
  },
  write_not_found: {
    httpStatus: 404,
    grpcStatus: 'NOT_FOUND',
    title: 'No such write',
    meaning:
      'This region stores no write with this mutation id. The write was never accepted, has not arrived here yet, or is older than the retention period.',
    whatToDo: 'Use the region that accepted the write, or send the write again with the same mutation id.',
  },
  barrier_not_found: {
    httpStatus: 404,
    grpcStatus: 'NOT_FOUND',
    title: 'No such barrier',
    meaning: 'The token was not created by POST /v1/barriers.',
    whatToDo: 'Create a new barrier.',
  },
  mutation_reused: {
    httpStatus: 422,
    grpcStatus: 'ALREADY_EXISTS',
    title: 'The mutation id was used for another command',
    meaning:
      'A command with this mutation id (`Idempotency-Key`) and different content is already stored. This command was not executed.',
    whatToDo: 'Use a new mutation id for each command, and the same one only for retries of that command.',
  },
  mutation_expired: {
    httpStatus: 410,
    grpcStatus: 'FAILED_PRECONDITION',
    title: 'The mutation id is too old',
    meaning:
      'The mutation id is older than the retention period, so the region cannot tell whether the command was executed before. It was not executed now.',
    whatToDo:
      'Read the entity to see whether an earlier attempt took effect. If not, send the command with a new mutation id.',
  },
  invalid_mutation_id: {
    httpStatus: 400,
    grpcStatus: 'INVALID_ARGUMENT',
    title: 'The mutation id is malformed',
    meaning:
      'A mutation id has 1 to 200 printable ASCII characters without spaces. The recommended form is `<region>.<uuid version 7>`; the time in such an id must not be in the future.',
    whatToDo: 'Send an id of the recommended form, or none: the region then creates one.',
  },
  invalid_session: {
    httpStatus: 400,
    grpcStatus: 'INVALID_ARGUMENT',
    title: 'The session token is invalid',
    meaning: 'The session token is malformed, was altered, or was not issued by a region of this deployment.',
    whatToDo: 'Send the token exactly as the last response returned it, or send none to start a new session.',
  },
  session_lost_writes: {
    httpStatus: 409,
    grpcStatus: 'FAILED_PRECONDITION',
    title: 'Writes that the session had seen are lost',
    meaning:
      'Writes that this session has seen are lost: the database of their region was lost or restored, and no other region had them. `lostWrites` lists them as ranges of event ids (`dot`), from `first` to `last`. The request was not executed.',
    whatToDo:
      'Continue with the token in `session`: the next request succeeds. Read again what depends on the lost writes, and repeat them if they are still wanted. The TypeScript client switches to the new token automatically.',
    properties: ['lostWrites', 'session'],
  },
  not_caught_up: {
    httpStatus: 503,
    grpcStatus: 'UNAVAILABLE',
    title: 'This region has not received everything that the request depends on',
    meaning:
      'The events that the session token or `observed` requires did not arrive here within `Atoll-Max-Wait`. Or an earlier change of a strong entity was not decided within this time. Nothing was written.',
    whatToDo: 'Retry, allow a longer `Atoll-Max-Wait`, or use the region that issued the token.',
  },
  index_not_ready: {
    httpStatus: 503,
    grpcStatus: 'UNAVAILABLE',
    title: 'The index is still being built in this region',
    meaning:
      'The index is new in this region, and its build did not finish within `Atoll-Max-Wait`. `progress` has the entities that are `done`, and their `total` when the build began.',
    whatToDo: 'Retry, or use another region. `atoll status` shows the progress.',
    properties: ['progress'],
  },
  entity_quarantined: {
    httpStatus: 423,
    grpcStatus: 'FAILED_PRECONDITION',
    title: 'The entity is quarantined',
    meaning:
      'An event of this entity is stored but cannot be applied, and the request depends on it or would write on top of it. Other entities are not affected.',
    whatToDo:
      'An operator finds the reason with GET /v1/admin/quarantine and removes the cause, usually with a deploy. Quarantined events are tried again when a process starts, and when their shard changes its owner. Reads at level `eventual` continue, with `quarantined` set.',
  },
  entity_damaged: {
    httpStatus: 500,
    grpcStatus: 'INTERNAL',
    title: 'The stored data of the entity is damaged',
    meaning:
      'The row of the entity, or an event or snapshot that the request needs, is altered or missing in this region. The request had no effect. Requests that do not include the entity are not affected.',
    whatToDo:
      'Use another region. `atoll status` names the entity, and an operator repairs it with `atoll verify --deep --repair --apply`.',
  },
  too_stale: {
    httpStatus: 503,
    grpcStatus: 'UNAVAILABLE',
    title: 'This region is staler than the read allows',
    meaning:
      'The read asked for `bounded` staleness, and this region may be missing changes that are older than the bound. With `else=reject` the read fails at once, with `else=redirect` if no other region is fresh enough, and with `else=fetch` if the missing changes did not arrive within `Atoll-Max-Wait`. `stalenessMs` gives the staleness that the read would have had.',
    whatToDo:
      'Retry, allow a larger bound, use another region, or read at level `eventual` and check the staleness of the response.',
    properties: ['stalenessMs', 'regions'],
  },
  read_redirected: {
    httpStatus: 421,
    grpcStatus: 'FAILED_PRECONDITION',
    title: 'Another region is fresh enough',
    meaning:
      'The read asked for `bounded` staleness with `else=redirect`. This region is staler than the bound; the regions in `regions` have just confirmed that they are not.',
    whatToDo: 'Send the same read to one of `regions`.',
    properties: ['stalenessMs', 'regions'],
  },
  no_quorum: {
    httpStatus: 503,
    grpcStatus: 'UNAVAILABLE',
    title: 'Too few regions responded',
    meaning:
      'A read at level `quorum` needs responses from a majority of the regions, and did not get them within `Atoll-Max-Wait`.',
    whatToDo: 'Retry, allow a longer `Atoll-Max-Wait`, or use a region that can reach the majority.',
  },
  acks_incomplete: {
    httpStatus: 504,
    grpcStatus: 'DEADLINE_EXCEEDED',
    title: 'The write is stored, but not yet in the requested number of regions',
    meaning:
      'The write took effect and is durable in its region. `confirmed` lists the other regions that have confirmed it, `unconfirmed` those that have not yet. They will receive it, unless its region is lost first.',
    whatToDo:
      'Send the write again with the same mutation id to continue waiting. It is executed at most once.',
    properties: [
      'mutationId',
      'dot',
      'version',
      'seen',
      'changed',
      'changes',
      'session',
      'replayed',
      'confirmed',
      'unconfirmed',
      'epoch',
    ],
  },
  level_not_available: {
    httpStatus: 501,
    grpcStatus: 'UNIMPLEMENTED',
    title: 'This consistency level is not available',
    meaning:
      'This operation, or this version, does not offer the level in `Atoll-Consistency`. The region never falls back to a weaker level.',
    whatToDo: 'Use a level that the API reference lists for the operation.',
  },
  acks_not_available: {
    httpStatus: 501,
    grpcStatus: 'UNIMPLEMENTED',
    title: 'This number of acknowledgements is not available',
    meaning:
      'The operation does not accept `Atoll-Acks`, or there are fewer other regions than it asks for. Nothing was written.',
    whatToDo: 'Use `local`, or an operation that writes.',
  },
  owner_moved: {
    httpStatus: 503,
    grpcStatus: 'UNAVAILABLE',
    title: 'The shard is changing its owner',
    meaning:
      'The process that owned the shard of this entity has just lost or released it. Another process of the region takes over.',
    whatToDo: 'Retry with the same mutation id.',
  },
  not_leader: {
    httpStatus: 503,
    grpcStatus: 'UNAVAILABLE',
    title: 'No leader serves the shard at the moment',
    meaning:
      'The operation is strong, and no region served as the leader of its shard within `Atoll-Max-Wait`. An election or a handover is in progress, or the leader is unreachable. Nothing was written.',
    whatToDo: 'Retry with the same mutation id, or allow a longer `Atoll-Max-Wait`.',
  },
  type_moving: {
    httpStatus: 503,
    grpcStatus: 'UNAVAILABLE',
    title: 'The type is being moved between strong and eventual',
    meaning:
      'The entity type is being moved in the shard of this entity, and the move did not finish within `Atoll-Max-Wait`. Reads at levels other than `strong` still work. This attempt was not executed; an earlier one with the same mutation id may have been.',
    whatToDo:
      'Retry with the same mutation id, or allow a longer `Atoll-Max-Wait`. `atoll type status` shows which regions the move waits for. A move to strong can be aborted.',
  },
  no_majority: {
    httpStatus: 503,
    grpcStatus: 'UNAVAILABLE',
    title: 'No majority of the regions can be reached',
    meaning:
      'This region, or the leader of the shard, cannot reach a majority of the voters. No strong operation can be decided or read. If the region knew that before it began the request, `unreachable` lists the voters that send no heartbeats. This attempt was not executed; an earlier one with the same mutation id may have been.',
    whatToDo:
      'Retry with the same mutation id when the regions are connected again, or use a weaker consistency level. A request waits for a majority only if it has `Atoll-Max-Wait`.',
    properties: ['unreachable'],
  },
  overloaded: {
    httpStatus: 429,
    grpcStatus: 'RESOURCE_EXHAUSTED',
    title: 'The region accepts no more requests at the moment',
    meaning:
      'A limit on requests, bytes or queued commands is reached, or requests arrive faster than the process handles them. The request was rejected before any of it was executed.',
    whatToDo: 'Retry with the same mutation id after a random pause that grows with each attempt.',
  },
  deadline_exceeded: {
    httpStatus: 504,
    grpcStatus: 'DEADLINE_EXCEEDED',
    title: 'The response was not ready in time',
    meaning:
      'The work was not done within `Atoll-Max-Wait`, or the request arrived too slowly (less than 60 kB in 15 s). `detail` says what the region waited for. It is unknown whether a write took effect.',
    whatToDo:
      'Retry. Send a write with the same mutation id, so that it is executed at most once. Allow a longer `Atoll-Max-Wait`, or send less work in one request.',
  },
  unavailable: {
    httpStatus: 503,
    grpcStatus: 'UNAVAILABLE',
    title: 'The region cannot serve the request at the moment',
    meaning:
      'The database of the region is unreachable, or the service is starting or stopping, or the process or leader that executes the command did not respond. A write may still take effect.',
    whatToDo: 'Retry with the same mutation id, in this or another region.',
    properties: ['state', 'step', 'waitsFor'],
  },
  database_replaced: {
    httpStatus: 503,
    grpcStatus: 'UNAVAILABLE',
    title: 'The database of the region was replaced, or has lost events',
    meaning:
      'The database is missing events of this region: it is empty, was restored, or was promoted from a standby that lagged behind. The region rejects all requests, because it would otherwise return incomplete data and reuse sequence numbers. Nothing was written.',
    whatToDo:
      'Use another region. Operators: connect the region to the database that has all of its events. If that is lost, run `atoll region join`. To give up the data of all regions and start anew, stop all regions, and give each a new database and a new `ATOLL_DEPLOYMENT`.',
    properties: ['state', 'step', 'waitsFor'],
  },
  clock_out_of_bounds: {
    httpStatus: 503,
    grpcStatus: 'UNAVAILABLE',
    title: 'The clock of the region is wrong',
    meaning:
      'The wall clock of the process that owns the shard differs from the clocks of its database and of the other regions by more than the limit. Nothing was written, because the other regions would delay its events.',
    whatToDo:
      'Write in another region, or retry with the same mutation id: the region accepts writes again when the clocks agree. An operator corrects the clock; `atoll status` shows the offsets.',
  },
  unauthenticated: {
    httpStatus: 401,
    grpcStatus: 'UNAUTHENTICATED',
    title: 'Authentication is required',
    meaning:
      'The request has no bearer token, this region does not know the token, or it is a JWT that is invalid or has expired. A region without configured tokens serves only requests to localhost.',
    whatToDo:
      'Send `Authorization: Bearer <token>` with a token of this region. Operators configure the tokens with `ATOLL_TOKENS`.',
  },
  permission_denied: {
    httpStatus: 403,
    grpcStatus: 'PERMISSION_DENIED',
    title: 'The token does not allow this',
    meaning:
      'The token is valid, but its role does not include this operation (`admin` includes `write`, which includes `read`; `observe` can also read the state of the regions), or its `types` do not have the permission for this entity type.',
    whatToDo: 'Use a token with the role or the permission that `detail` names.',
  },
  route_not_found: {
    httpStatus: 404,
    grpcStatus: 'UNIMPLEMENTED',
    title: 'No such route',
    meaning: 'The service does not have this method and path.',
    whatToDo: 'See /docs or /openapi.json.',
  },
  wrong_region: {
    httpStatus: 421,
    grpcStatus: 'FAILED_PRECONDITION',
    title: 'The address leads to another region or deployment',
    meaning:
      'The request reached another region or deployment than `Atoll-Expect-Region` or `Atoll-Expect-Deployment` asks for. The client and the command line send both headers. Nothing was written.',
    whatToDo:
      'Correct the address of the region: in `ATOLL_ENDPOINTS`, in the option `regions` of the client, or in the load balancer.',
  },
  internal: {
    httpStatus: 500,
    grpcStatus: 'INTERNAL',
    title: 'An error inside the service',
    meaning: 'An unexpected error occurred. The log has the details under the `requestId`.',
    whatToDo:
      'Report the `requestId`. A write may have taken effect: `GET /v1/writes/<mutation id>` shows it, and it can be sent again with the same mutation id.',
  },
};

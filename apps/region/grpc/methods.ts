import type { Role } from '@atoll/api/operations/definition.js';

/** Methods that support consistency levels. */
export const levelMethods: ReadonlySet<string> = new Set([
  'GetEntity',
  'GetEntities',
  'GetEntityAt',
  'ListChangedEntities',
  'QueryEntities',
]);
/** Methods that write, and support acknowledgements. */
export const writeMethods: ReadonlySet<string> = new Set([
  'ChangeEntity',
  'PatchEntity',
  'DeleteEntity',
  'Batch',
  'Transact',
]);

/** Roles that methods of the client API can need. */
export type ClientRole = Exclude<Role, 'metrics'>;

/** The role that each method of `atoll.v1.Atoll` needs. A method that is missing here rejects all callers. */
export const methodRoles: ReadonlyMap<string, ClientRole> = new Map<string, ClientRole>([
  ['GetCaller', 'read'],
  ['DescribeTypes', 'read'],
  ['GetEntity', 'read'],
  ['ListEntities', 'read'],
  ['GetEntities', 'read'],
  ['GetEntityAt', 'read'],
  ['ListChangedEntities', 'read'],
  ['QueryEntities', 'read'],
  ['GetHistory', 'read'],
  ['ListConflicts', 'read'],
  ['SummarizeConflicts', 'read'],
  ['GetWrite', 'read'],
  ['CreateBarrier', 'read'],
  ['AwaitBarrier', 'read'],
  ['FollowChanges', 'read'],
  ...[...writeMethods].map((method) => [method, 'write'] as const),
]);

import { assert } from '../encoding/assert.js';
import type { JsonObject } from '../encoding/json.js';
import { regionOf, type Dot } from '../clocks/dot.js';
import type { HybridTimestamp } from '../clocks/hybrid-timestamp.js';
import { covers, includes, type VersionVector } from '../clocks/version-vector.js';
import type { FieldChange } from '../events/event.js';
import { stampOfEvent, stampChange } from '../crdt/duplicates.js';
import type { EntityState } from './entity-state.js';
import { isDeclared, type EntityType } from './entity-type.js';
import {
  noClusterView,
  isNoop,
  needsRebuild,
  onlyRemoves,
  type DecisionStamp,
  type Operation,
  type ClusterView,
  type Rejection,
  type UnreadEvents,
} from '../crdt/policy.js';

/** A client's operation on one field: `{ field, op, … }`. */
export interface FieldOperation extends Operation {
  readonly field: string;
}

export interface EntityCommand {
  readonly kind: 'update' | 'delete';
  readonly operations: readonly FieldOperation[];
  /** Whether the client sent the version that it had read. */
  readonly hasObserved: boolean;
}

export interface EntityStamp {
  readonly dot: Dot;
  readonly time: HybridTimestamp;
  /** The entity's `seen`. */
  readonly context: VersionVector;
  readonly observed?: VersionVector;
  /** Default: `noClusterView`. */
  readonly cluster?: ClusterView;
}

export interface AcceptedChanges {
  readonly kind: 'accepted';
  readonly changes: readonly FieldChange[];
  /** False if the entity exists, or is absent, and has the same values as before. */
  readonly hasEffect: boolean;
}

export interface RejectedCommand {
  readonly kind: 'rejected';
  readonly code: 'unknown_type' | 'unknown_field' | 'disputed_field' | Rejection['code'];
  /** JSON pointer into the command, for example `/operations/3/value/name`. */
  readonly path: string;
  readonly detail: string;
  /** Further members of the problem that the client receives. */
  readonly members?: JsonObject;
}

/** The text of the error `unknown_field`: no region declares the field, or the code of this one does not. */
export function unknownField({ name: type, fields }: EntityType, name: string): string {
  const { declaredIn, declared: ownPolicy } = fields.get(name) ?? {};
  if (ownPolicy !== undefined)
    return `An earlier release declared ${type}.${name} with another policy. Clients can write it when a second region has this release.`;
  if (declaredIn) {
    const where = declaredIn.length > 0 ? ` The release in ${declaredIn.join(', ')} does.` : '';
    return `The release in this region does not declare ${type}.${name}, so clients can only read it here.${where}`;
  }
  const declared = [...fields].filter(([, field]) => !field.declaredIn).map(([field]) => field);
  return `${type} has no field '${name}'. Its fields are ${declared.join(', ')}.`;
}

/**
 * Turns a command into field changes, in the region that receives it. Operations are evaluated in order, and
 * each sees the effect of the previous ones. The resulting event is then applied like any other.
 */
export function decideChange(
  type: EntityType,
  state: EntityState,
  command: EntityCommand,
  stamp: EntityStamp,
): AcceptedChanges | RejectedCommand {
  assert(
    covers(stamp.context, state.seen),
    'INV-6: the context of a command includes the state that it is decided on',
  );
  const exists = state.liveUpdates.size > 0;
  if (command.operations.length === 0 && !isDeclared(type)) {
    const detail = `The release in this region does not declare ${type.name}, so clients can only read it here.`;
    return { kind: 'rejected', code: 'unknown_type', path: '', detail };
  }
  if (command.kind === 'delete') return decideDelete(command, exists);
  const { dot, time, cluster = noClusterView } = stamp;
  const unreadEvents = stamp.observed && findUnread(state, stamp.observed);
  const decisionStamp: DecisionStamp = { dot, time, hasObserved: command.hasObserved, unreadEvents, cluster };
  const commandStamp = stampOfEvent(stamp, state.copies);
  /** Field states after the previous operations, for later operations on the same field. */
  let newStates: Map<string, unknown> | undefined;
  const changes: FieldChange[] = [];
  let hasEffect = false;
  let at = -1;
  for (const { field: name, ...operation } of command.operations) {
    at += 1;
    const field = type.fields.get(name);
    const isInternal = field?.policy.internalOperations?.has(operation.op) === true;
    if (field === undefined || (field.declaredIn && !field.disputedWith && !isInternal)) {
      return {
        kind: 'rejected',
        code: 'unknown_field',
        path: `/operations/${at}/field`,
        detail: unknownField(type, name),
      };
    }
    const { policy, disputedWith } = field;
    if (disputedWith && !isInternal) {
      const regions = [regionOf(dot.actor), ...disputedWith].join(' and ');
      const detail = `${regions} declare ${type.name}.${name} differently. No client can write it until one takes the policy of the other.`;
      return { kind: 'rejected', code: 'disputed_field', path: `/operations/${at}/field`, detail };
    }
    if (policy.resetsOnDelete === true && !canRecreate(state, name, cluster)) {
      const detail =
        'The entity was deleted, and not every region has confirmed the delete yet. Retry later.';
      return { kind: 'rejected', code: 'not_yet_stable', path: `/operations/${at}`, detail };
    }
    const from = newStates?.has(name) === true ? newStates : state.fields;
    const before: unknown = from.has(name) ? from.get(name) : policy.initial();
    const decided = policy.decide(before, operation, decisionStamp);
    if (decided.kind === 'rejected') {
      const detail = `Field '${name}': ${decided.detail}`;
      return { ...decided, detail, path: `/operations/${at}${decided.path}` };
    }
    hasEffect ||=
      (!exists && !onlyRemoves(policy, decided.change)) ||
      !isNoop(policy, before, stampChange(commandStamp, decided.change, 'canonical'));
    const next = findNextOn(command.operations, name, at + 1);
    if (next !== -1) {
      const after: unknown = policy.apply(before, stampChange(commandStamp, decided.change, 'canonical'));
      if (after === needsRebuild) return rejectDependentOperation(`/operations/${next}`);
      (newStates ??= new Map()).set(name, after);
    }
    changes.push({ field: name, policyVersion: policy.version, change: policy.writeChange(decided.change) });
  }
  return { kind: 'accepted', changes, hasEffect };
}

function findUnread(
  { seen, copies, deletes }: EntityState,
  observed: VersionVector,
): UnreadEvents | undefined {
  if (covers(observed, seen)) return undefined;
  const isUnread = (dot: Dot): boolean => includes(seen, dot) && !includes(observed, dot);
  const withUnreadCopy = [...copies.values()].filter((dots) => dots.some(isUnread)).flat();
  return {
    includesAny: (actor, { first, last }) =>
      isUnread({ actor, seq: last }) ||
      withUnreadCopy.some((dot) => dot.actor === actor && dot.seq >= first && dot.seq <= last),
    mayRemove: deletes.some(isUnread),
  };
}

function findNextOn(operations: readonly FieldOperation[], field: string, from: number): number {
  for (let at = from; at < operations.length; at += 1) if (operations[at]?.field === field) return at;
  return -1;
}

/**
 * Whether a field that resets on delete may be written. If it has no state, the deletes before it must be
 * stable first.
 */
function canRecreate({ fields, deletes }: EntityState, field: string, { isStable }: ClusterView): boolean {
  return fields.has(field) || deletes.every(isStable);
}

function decideDelete({ operations }: EntityCommand, exists: boolean): AcceptedChanges | RejectedCommand {
  if (operations.length === 0) return { kind: 'accepted', changes: [], hasEffect: exists };
  return {
    kind: 'rejected',
    code: 'unknown_operation',
    path: '/operations',
    detail: 'A delete has no operations.',
  };
}

/**
 * The state after the previous operation needs a rebuild from the log (a text in which two writers used the
 * same id), so the next operation cannot be evaluated yet.
 */
function rejectDependentOperation(path: string): RejectedCommand {
  const detail =
    'The result of the previous operations on this field is not known yet. Send the operations one by one.';
  return { kind: 'rejected', code: 'precondition_failed', path, detail };
}

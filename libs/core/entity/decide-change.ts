import { assert } from '../encoding/assert.js';
import { canonicalText } from '../encoding/canonical-json.js';
import { getOrPut } from '../encoding/collections.js';
import type { Json, JsonObject } from '../encoding/json.js';
import { regionOf, type Dot } from '../clocks/dot.js';
import type { HybridTimestamp } from '../clocks/hybrid-timestamp.js';
import { covers, includes, type VersionVector } from '../clocks/version-vector.js';
import { eventDataLengthMax, type DomainEvent } from '../events/annotations.js';
import { operationsMax, type FieldChange } from '../events/event.js';
import { stampOfEvent, stampChange } from '../crdt/duplicates.js';
import type { RegisterChange } from '../crdt/registers/register-change.js';
import { writtenVersion, type EntityState } from './entity-state.js';
import { addsSomething, isDeclared, type EntityType, type Field } from './entity-type.js';
import { isRemovedType, replaceUndeclared } from './removed-fields.js';
import {
  noClusterView,
  isNoop,
  needsRebuild,
  onlyRemoves,
  stepsMax,
  type DecisionStamp,
  type Operation,
  type ClusterView,
  type Rejection,
  type UnreadEvents,
} from '../crdt/policy.js';
import { definitionOf } from '../policies/definition-of.js';
import { needsResolution, resolveOperation, type ResolutionContext } from '../policies/resolve-operation.js';

/** A client's operation on one field: `{ field, op, … }`. */
export interface FieldOperation extends Operation {
  readonly field: string;
}

export interface EntityCommand {
  readonly kind: 'update' | 'delete' | 'erase';
  readonly operations: readonly FieldOperation[];
  /** Whether the client sent the version that it had read. */
  readonly hasObserved: boolean;
  /** The precondition, which the caller has checked. */
  readonly ifMatch?: 'absent' | 'exists' | readonly VersionVector[] | undefined;
  /** The command writes stored data again. A concurrent delete may have removed required fields from it. */
  readonly isRestoring?: boolean;
  readonly isDryRun?: boolean;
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
  /** Further properties of the problem that the client receives. */
  readonly properties?: JsonObject;
}

/** The text of the error `unknown_field`: no region declares the field, or the code of this region does not. */
export function unknownField({ name: type, fields }: EntityType, name: string): string {
  const { declaredIn, declared: ownPolicy, isRemoved } = fields.get(name) ?? {};
  if (isRemoved)
    return `${type}.${name} was removed from the schema. Clients can only clear it, with the value null.`;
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
  // Also of a type that this release does not declare, and of a deleted entity, whose history remains.
  if (command.kind === 'erase') return decideDelete(command, true);
  const plan = planOperations(type, state, command, stamp);
  if ('code' in plan) return plan;
  const { operations, origins } = plan;
  if (operations.length === 0 && !isDeclared(type) && !(command.kind === 'delete' && isRemovedType(type))) {
    const detail = `The release in this region does not declare ${type.name}, so clients can only read it here.`;
    return { kind: 'rejected', code: 'unknown_type', path: '', detail };
  }
  if (command.kind === 'delete') return decideDelete(command, exists);
  const { dot, time, cluster = noClusterView } = stamp;
  const unread = stamp.observed && findUnread(state, stamp.observed);
  const isStrong = type.consistency === 'strong';
  const decisionStamp: DecisionStamp = {
    dot,
    time,
    hasObserved: command.hasObserved,
    cluster,
    isStrong,
    isEntityAbsent: !exists,
    isDryRun: command.isDryRun === true,
  };
  const commandStamp = stampOfEvent(stamp, state.attempts);
  /** Field states after the previous operations, for later operations on the same field. */
  let newStates: Map<string, unknown> | undefined;
  const changes: FieldChange[] = [];
  let hasEffect = operations.length === 0 && !exists;
  let index = -1;
  let steps = 0;
  for (const { field: name, ...operation } of operations) {
    index += 1;
    const at = origins?.[index] ?? index;
    const isAsSent = operations[index] === command.operations[at];
    const field = type.fields.get(name);
    const isClearing = !isAsSent && field?.declaredIn !== undefined;
    const isInternal = field?.policy.internalOperations?.has(operation.op) === true;
    if (field === undefined || (field.declaredIn && !field.disputedWith && !isInternal && !isClearing)) {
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
    if (policy.resetsOnDelete === true && !isStrong && !canRecreate(state, name, cluster)) {
      const detail =
        'The entity was deleted, and not every region has confirmed the delete yet. Retry later.';
      return { kind: 'rejected', code: 'not_yet_stable', path: `/operations/${at}`, detail };
    }
    const fieldState: unknown = state.fields.has(name) ? state.fields.get(name) : policy.initial();
    const before = newStates?.has(name) === true ? newStates.get(name) : fieldState;
    const decided = policy.decide(before, operation, {
      ...decisionStamp,
      // The client cannot read the siblings of a removed field.
      hasObserved: command.hasObserved || isClearing,
      unreadEvents: unread && { ...unread, fieldState },
    });
    if (decided.kind === 'rejected') {
      const detail = `Field '${name}': ${decided.detail}`;
      return {
        ...decided,
        detail,
        path: `/operations/${at}${isAsSent || operation.op === 'set' ? decided.path : ''}`,
      };
    }
    // The value schema can turn a value into null.
    if (field.isRequired && !command.isRestoring && (decided.change as RegisterChange).value === null) {
      const detail = `Field '${name}' is required, so it cannot be null.`;
      return { kind: 'rejected', code: 'invalid_value', path: `/operations/${at}/value`, detail };
    }
    steps += decided.steps ?? 0;
    if (index > 0 && steps > stepsMax && !isInternal) {
      const detail = `Field '${name}': the operations take too much work together. Send at most ${index} of them in one change.`;
      return { kind: 'rejected', code: 'too_large', path: `/operations/${at}`, detail };
    }
    hasEffect ||=
      (!exists && !onlyRemoves(policy, decided.change)) ||
      !isNoop(policy, before, stampChange(commandStamp, decided.change, 'canonical'));
    const next = findNextOn(operations, name, index + 1);
    if (next !== -1) {
      const after: unknown = policy.apply(before, stampChange(commandStamp, decided.change, 'canonical'));
      if (after === needsRebuild) return rejectDependentOperation(`/operations/${origins?.[next] ?? next}`);
      (newStates ??= new Map()).set(name, after);
    }
    changes.push({ field: name, policyVersion: policy.version, change: policy.writeChange(decided.change) });
  }
  if (command.isRestoring) return { kind: 'accepted', changes, hasEffect };
  return (exists ? undefined : checkRequired(type, changes)) ?? { kind: 'accepted', changes, hasEffect };
}

/** For an entity that does not exist. Changes that only take something away do not create it. */
function checkRequired(type: EntityType, changes: readonly FieldChange[]): RejectedCommand | undefined {
  const missing: string[] = [];
  for (const [name, { isRequired }] of type.fields)
    if (isRequired && !changes.some(({ field }) => field === name)) missing.push(name);
  if (missing.length === 0 || !addsSomething(type, { changes })) return undefined;
  const detail = `This ${type.name} does not exist. A write that creates it must set the required fields: ${missing.join(', ')}.`;
  return { kind: 'rejected', code: 'invalid_value', path: '/operations', detail };
}

function findUnread(
  state: EntityState,
  observed: VersionVector,
): Omit<UnreadEvents, 'fieldState'> | undefined {
  if (covers(observed, writtenVersion(state))) return undefined;
  const { seen, attempts, deletes } = state;
  const isUnread = (dot: Dot): boolean => includes(seen, dot) && !includes(observed, dot);
  const withUnreadAttempt = [...attempts.values()].filter((dots) => dots.some(isUnread)).flat();
  return {
    includesAny: (actor, { first, last }) =>
      isUnread({ actor, seq: last }) ||
      withUnreadAttempt.some((dot) => dot.actor === actor && dot.seq >= first && dot.seq <= last),
    mayRemove: deletes.some(isUnread),
  };
}

interface PlannedOperations {
  readonly operations: readonly FieldOperation[];
  /** For each operation, the position of the one in the command that it stands for. Absent: they are the same. */
  readonly origins?: readonly number[];
}

/** Characters of the operations that clear fields in one command. With their event, they stay below its limit. */
const clearingLengthMax = 200_000;

/**
 * Replaces the operations that no policy decides: whole values, the time of the region, and `set` of the fields that the code does not
 * declare. A large set or map is cleared in part, and needs further commands.
 */
function planOperations(
  { name: type, fields, consistency }: EntityType,
  state: EntityState,
  command: EntityCommand,
  { dot, time, cluster = noClusterView }: EntityStamp,
): PlannedOperations | RejectedCommand {
  const isReplaced = (operation: FieldOperation): boolean => {
    const field = fields.get(operation.field);
    return field !== undefined && (field.declaredIn !== undefined || isResolved(field, operation));
  };
  if (command.kind === 'delete' || !command.operations.some(isReplaced))
    return { operations: command.operations };
  const reader = { actor: dot.actor, isStable: cluster.isStable, isStrong: consistency === 'strong' };
  const operations: FieldOperation[] = [];
  const origins: number[] = [];
  /** Each replacement computes the value of its field, so a repeated `set` is skipped. */
  const replacedSets = new Set<string>();
  const values = new Map<string, Json>();
  let length = 0;
  for (const [at, operation] of command.operations.entries()) {
    const { field: name } = operation;
    const field = fields.get(name);
    const room = operationsMax - (command.operations.length - at - 1) - operations.length;
    if (field && isResolved(field, operation)) {
      const { policy } = field;
      const resolved = resolveOperation(definitionOf(policy.description), operation, {
        present: () => getOrPut(values, name, () => policy.value(state.fields.get(name) ?? policy.initial())),
        earlier: operations.filter((earlier) => earlier.field === name),
        basis: basisOf(command),
        wallMillis: time.wallMillis,
      });
      if ('code' in resolved) {
        const { code, path, detail } = resolved;
        return {
          kind: 'rejected',
          code,
          path: `/operations/${at}${path}`,
          detail: `Field '${name}': ${detail}`,
        };
      }
      if (resolved.length > room) {
        const detail = `Field '${name}': its value takes ${resolved.length} operations, and a change has at most ${operationsMax}. Write it in parts.`;
        return { kind: 'rejected', code: 'too_large', path: `/operations/${at}`, detail };
      }
      operations.push(...resolved.map((one) => ({ ...one, field: name })));
      origins.push(...resolved.map(() => at));
      continue;
    }
    const isReplaceable = field?.declaredIn && field.declared === undefined && operation.op === 'set';
    const key = isReplaceable ? canonicalText({ name, value: operation.value } as JsonObject) : '';
    if (replacedSets.has(key)) continue;
    const replaced = isReplaceable
      ? replaceUndeclared(field, state.fields.get(name) ?? field.policy.initial(), operation, reader)
      : undefined;
    if (replaced === 'permanent') {
      const detail = `${type}.${name} cannot be cleared, because its policy ${field?.policy.name} never goes back. Only a delete of the entity removes the value.`;
      return { kind: 'rejected', code: 'invalid_value', path: `/operations/${at}/value`, detail };
    }
    if (replaced === undefined) {
      operations.push(operation);
      origins.push(at);
      // `decideChange` rejects this operation.
      if (isReplaceable) break;
    } else {
      replacedSets.add(key);
      for (const [count, one] of replaced.slice(0, room).entries()) {
        length += JSON.stringify(one).length;
        if (count > 0 && length > clearingLengthMax) break;
        operations.push({ ...one, field: name });
        origins.push(at);
      }
    }
  }
  return { operations, origins };
}

function isResolved({ policy, declaredIn, disputedWith }: Field, operation: FieldOperation): boolean {
  return !declaredIn && !disputedWith && needsResolution(definitionOf(policy.description), operation);
}

function basisOf({ ifMatch, hasObserved }: EntityCommand): ResolutionContext['basis'] {
  if (ifMatch === 'absent') return ifMatch;
  if (typeof ifMatch === 'object') return 'version';
  return hasObserved ? 'observed' : 'none';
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

/** The state after the previous operation needs a rebuild from the log, so the next operation cannot be evaluated yet. */
function rejectDependentOperation(path: string): RejectedCommand {
  const detail =
    'The result of the previous operations on this field is not known yet. Send the operations one by one.';
  return { kind: 'rejected', code: 'precondition_failed', path, detail };
}

/** The domain event of a command as it is stored: with the output of its value schema. */
export function decideDomainEvent(
  type: EntityType,
  { name, data }: DomainEvent,
): DomainEvent | RejectedCommand {
  const checked = type.events?.get(name)?.check(data);
  if (!checked) {
    const advice = type.events
      ? `Its events are ${[...type.events.keys()].join(', ')}`
      : 'Declare it in `events` of the type';
    const detail = `${type.name} has no event '${name}' in this region. ${advice}.`;
    return { kind: 'rejected', code: 'invalid_value', path: '/event/name', detail };
  }
  if (checked.kind === 'invalid')
    return {
      kind: 'rejected',
      code: 'invalid_value',
      path: `/event/data${checked.path}`,
      detail: checked.message,
    };
  if (JSON.stringify(checked.value).length <= eventDataLengthMax) return { name, data: checked.value };
  const detail = `The data of an event has at most ${eventDataLengthMax} characters of JSON.`;
  return { kind: 'rejected', code: 'too_large', path: '/event/data', detail };
}

import { policyOf } from '@atoll/core/crdt/field-key.js';
import { assert } from '@atoll/core/encoding/assert.js';
import { fieldOfOperation, knownKeys } from '@atoll/core/entity/declared-fields.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import { isBoundedCounter, type BoundedCounterPolicy } from '@atoll/core/crdt/escrow/bounded-counter.js';
import type { FieldKey } from '@atoll/core/events/event.js';
import type { ShardActors } from '@atoll/core/lifecycle/shard-actors.js';
import { regionOf, sameDot, type Actor, type Dot } from '@atoll/core/clocks/dot.js';
import { canonicalDotOf } from '@atoll/core/crdt/duplicates.js';
import { votersAgainst, type PendingRevocation } from '@atoll/core/crdt/escrow/revocation.js';
import { OperatingError } from '@atoll/core/errors.js';
import type { EntityState } from '@atoll/core/entity/entity-state.js';
import { actorsWithEscrow, balanceOf, type Escrow } from '@atoll/core/crdt/escrow/escrow.js';

const keysByType = new WeakMap<EntityType, readonly FieldKey[]>();

/** The keys of the bounded counters of a type, declared or not. Otherwise units would stay in a region after its rollback. */
export function boundedFields(type: EntityType | undefined): readonly FieldKey[] {
  if (!type) return [];
  let keys = keysByType.get(type);
  if (!keys) keysByType.set(type, (keys = knownKeys(type).filter((key) => isBoundedCounter(policyOf(key)))));
  return keys;
}

/** The bounded counters whose units the regions hold in escrow. For a strong type, the leader checks the bounds instead. */
export function escrowFields(type: EntityType | undefined): readonly FieldKey[] {
  return type?.consistency === 'strong' ? [] : boundedFields(type);
}

/** The policy of one of these keys. */
export function boundedPolicyOf(fieldKey: FieldKey): BoundedCounterPolicy {
  const policy = policyOf(fieldKey);
  assert(isBoundedCounter(policy), 'only bounded counters have escrow');
  return policy;
}

/** Whether `field` of an operation, a name or a key, is one of these keys. */
export function isAmong(keys: readonly FieldKey[], type: EntityType | undefined, field: string): boolean {
  const fieldKey = type && fieldOfOperation(type, field)?.fieldKey;
  return fieldKey !== undefined && keys.includes(fieldKey);
}

/** The escrow lease of a type's bounded counters, in milliseconds. All declared counters have the same, and come first. */
export function escrowLeaseMillis(type: EntityType | undefined): number | undefined {
  const [first] = boundedFields(type);
  return first && boundedPolicyOf(first).leaseMillis;
}

function* escrowIn(type: EntityType, state: EntityState): Generator<Escrow> {
  for (const fieldKey of boundedFields(type)) {
    const escrow = state.fields.get(fieldKey);
    if (escrow !== undefined) yield escrow as Escrow;
  }
}

/** A revocation covers all counters of an entity, so the first one that has any shows them all. */
export function pendingRevocations(type: EntityType, state: EntityState): readonly PendingRevocation[] {
  for (const { revocations } of escrowIn(type, state))
    if (revocations.pending.length > 0) return revocations.pending;
  return [];
}

/** Whether a shard stores all events of a region that it ever will. Only then may an operator revoke its escrow (ADR 0012). */
export function isRevocable({ removed }: ShardActors, region: string): boolean {
  return removed.get(region)?.isComplete === true;
}

/** Regions that have voted to revoke the actor's escrow. */
export function revocationVoters(type: EntityType, state: EntityState, actor: Actor): readonly string[] {
  return [...escrowIn(type, state)]
    .flatMap(({ revocations }) => votersAgainst(revocations, actor))
    .map(regionOf);
}

/** Whether a revocation has discarded the event's command: then its change of the counters has no effect in any region. */
export function isDiscarded(type: EntityType, state: EntityState, attempt: Dot): boolean {
  const dot = canonicalDotOf(attempt, state.attempts);
  for (const { revocations } of escrowIn(type, state))
    if (revocations.discarded.some((one) => sameDot(one, dot))) return true;
  return false;
}

/** The answer to a command whose event a revocation has discarded. */
export function escrowRevoked(): OperatingError {
  return new OperatingError(
    'escrow_revoked',
    'another region took over the escrow that this change spent; the change has no effect',
  );
}

/** The escrow of a region, summed over all counters of the entity. `undefined` if it has none. */
export function escrowOfRegion(
  type: EntityType,
  state: EntityState,
  region: string,
): { readonly actor: Actor; readonly spend: number; readonly increment: number } | undefined {
  const sums = { spend: 0, increment: 0 };
  let actor: Actor | undefined;
  for (const fieldKey of boundedFields(type)) {
    const escrow = state.fields.get(fieldKey) as Escrow | undefined;
    if (escrow === undefined) continue;
    for (const side of ['spend', 'increment'] as const)
      sums[side] += Number(balanceOf(escrow, boundedPolicyOf(fieldKey).initialEscrow, region, side));
    actor ??= actorsWithEscrow(escrow).find((one) => regionOf(one) === region);
  }
  return actor !== undefined && sums.spend + sums.increment > 0 ? { actor, ...sums } : undefined;
}

import { isMembership } from '@atoll/core/consensus/records.js';
import { internalOperations } from '@atoll/core/crdt/escrow/bounded-counter.js';
import { isWellFormed } from '@atoll/core/encoding/text-limits.js';
import { hasStrongType, type EntityTypes } from '@atoll/core/entity/entity-type.js';
import { OperatingError, type FieldError } from '@atoll/core/errors.js';
import { entityIdLengthMax, isEntityRef } from '@atoll/core/events/event-codec.js';
import { entityKey, groupSizeMax, type EntityRef } from '@atoll/core/events/event.js';
import { mutationIdAheadMillisMax, mutationIdLengthMax, originOf } from '@atoll/core/events/mutation-id.js';
import { partitionKey, shardOfEntity } from '@atoll/core/events/sharding.js';
import { pathOfRead } from '@atoll/core/sessions/conditions.js';
import type { Clock } from '../ports/clock.js';
import { isCheck, type Command, type CommandPart, type TransactionRun } from '../ports/commands.js';
import type { Timing } from '../ports/limits.js';
import type { MutationHorizon } from '../shard/known-mutations.js';

export interface CommandRules {
  readonly types: EntityTypes;
}

/**
 * Rejects what no client may send, whatever the state of the entities is. The batch checks the rest, because
 * it needs that state: values, permitted transitions, and mutation ids that were used before.
 *
 * @throws OperatingError unknown_type, unknown_field, too_large, invalid_request, unknown_operation,
 *   cross_partition, duplicate_entity
 */
export function validateCommand(command: Command, rules: CommandRules): void {
  const parts = partsOf(command);
  for (const { entity } of parts)
    // The list of voters is stored as an entity of an internal type, which clients must not write.
    if (isMembership(entity))
      throw new OperatingError('unknown_type', `there is no entity type ${entity.type}`);
  validateParts(command, rules);
  for (const [index, part] of parts.entries()) {
    // A name with a colon would be read as a field key, the internal name under which a field is stored.
    const colonAt = part.operations.findIndex(({ field }) => field.includes(':'));
    if (colonAt >= 0)
      throw rejection(
        'unknown_field',
        `${pathOf(command, index)}/operations/${colonAt}/field`,
        'a field name must not contain a colon',
      );
    // Internal operations are rejected for any field, also an unknown one: the process that decides the
    // command may know it.
    const at = part.operations.findIndex(({ op }) => internalOperations.has(op));
    if (at < 0) continue;
    const detail = `clients cannot send the operation '${part.operations[at]?.op}': regions use it among themselves`;
    throw rejection('unknown_operation', `${pathOf(command, index)}/operations/${at}/op`, detail);
  }
}

/**
 * Validates a command that another region sends to the leader of a shard. It may change memberships, and
 * contain the operations that regions use among themselves.
 *
 * @throws OperatingError invalid_request, too_large, unknown_type, cross_partition, duplicate_entity
 */
export function validateForwarded(
  command: Command,
  shard: number,
  rules: CommandRules & { readonly shards: number },
): void {
  // An event in the wrong shard would be rejected by every other region, and end the stream of this region.
  if (shardOfEntity(command.entity, rules) !== shard)
    throw new OperatingError('invalid_request', `${entityKey(command.entity)} is not in shard ${shard}`);
  validateParts(command, rules);
}

const partsOf = (command: Command): readonly CommandPart[] =>
  command.also ? [command, ...command.also] : [command];

function validateParts(command: Command, { types }: CommandRules): void {
  const parts = partsOf(command);
  // In a dry run, the parts are successive changes of one entity, and not an atomic change of several.
  const isAtomic = !command.isDryRun;
  if (!isAtomic && parts.some(({ entity }) => entityKey(entity) !== entityKey(command.entity)))
    throw new OperatingError('invalid_request', 'the changes of a dry run must have one entity');
  for (const { entity } of parts)
    if (!isEntityRef(entity))
      throw new OperatingError(
        'too_large',
        `an entity id must not exceed ${entityIdLengthMax} UTF-16 code units`,
      );
  if (command.run) checkRun(command.run, isCheck(command) ? [] : parts, types);
  if (command.also && isAtomic) checkAtomicChange(parts, types);
}

/** One leader must decide all entities that a run of a transaction function has read or written. */
function checkRun(run: TransactionRun, written: readonly CommandPart[], types: EntityTypes): void {
  // Without a strong type, no leader is elected.
  if (!hasStrongType(types))
    throw new OperatingError('cross_partition', 'a transaction needs strong types, but the schema has none');
  const named = [
    ...written.map(({ entity }, index) => ({ entity, path: `/changes/${index}` })),
    ...run.reads.map(({ entity }, index) => ({ entity, path: pathOfRead(index) })),
  ];
  if (new Set(named.map(({ entity }) => entityKey(entity))).size > groupSizeMax)
    throw new OperatingError(
      'too_large',
      `a transaction can read and write at most ${groupSizeMax} entities`,
    );
  for (const { entity, path } of named) {
    const key = partitionKeyOf(entity, types, path);
    if (key === run.partitionKey) continue;
    const detail = `the transaction has the partition key "${run.partitionKey}", but ${entityKey(entity)} has "${key}"`;
    throw rejection('cross_partition', path, `${detail}; \`partitionBy\` takes the key from the id`);
  }
}

/**
 * An atomic change of several entities needs one leader that decides all of it: strong types with a common
 * partition key, and each entity once (PROTOCOL §8).
 */
function checkAtomicChange(parts: readonly CommandPart[], types: EntityTypes): void {
  if (parts.length > groupSizeMax)
    throw new OperatingError(
      'too_large',
      `an atomic change must not have more than ${groupSizeMax} entities`,
    );
  const keys = new Set<string>();
  const indexes = new Map<string, number>();
  for (const [index, { entity }] of parts.entries()) {
    const path = `/changes/${index}`;
    keys.add(partitionKeyOf(entity, types, path));
    const key = entityKey(entity);
    const earlier = indexes.get(key);
    if (earlier !== undefined)
      throw rejection('duplicate_entity', path, `change ${earlier} already names ${key}`);
    if (keys.size > 1)
      throw rejection(
        'cross_partition',
        path,
        `the entities of a transaction need one partition key, but \`partitionBy\` gives "${[...keys].join('" and "')}"`,
      );
    indexes.set(key, index);
  }
}

function partitionKeyOf({ type: name, id }: EntityRef, types: EntityTypes, path: string): string {
  const type = types.get(name);
  if (!type) throw rejection('unknown_type', path, `there is no entity type ${name}`);
  if (type.consistency !== 'strong')
    throw rejection('cross_partition', path, `${name} is not declared strong`);
  if (!type.partitionBy)
    throw rejection('cross_partition', path, `${name} declares no partition key; add \`partitionBy\``);
  return partitionKey(type.partitionBy, id);
}

const clockAdvice =
  'correct the clock of the client. A test that fakes Date must restore it for the write, or give the request an idempotency key without a time, such as randomUUID()';

/**
 * Rejects a mutation id whose record may have been deleted: the command could run twice. The batch rejects an
 * id that was used with another command (`mutation_reused`).
 *
 * @throws OperatingError invalid_mutation_id, mutation_expired
 */
export function checkMutationId(
  id: string,
  {
    clock,
    timing,
    mutationHorizon,
  }: { readonly clock: Clock; readonly timing: Timing; readonly mutationHorizon: MutationHorizon },
): void {
  if (id.length === 0 || id.length > mutationIdLengthMax || !isWellFormed(id))
    throw new OperatingError(
      'invalid_mutation_id',
      `a mutation id must have 1 to ${mutationIdLengthMax} characters`,
    );
  const origin = originOf(id);
  // An idempotency key that the client has chosen contains no time, so its age is unknown.
  if (!origin) return;
  const now = clock.wallMillis();
  const horizonMillis = Math.max(mutationHorizon.millis, now - timing.mutationRetentionMillis);
  if (origin.createdMillis <= horizonMillis)
    throw new OperatingError(
      'mutation_expired',
      `the mutation id is older than the retention of its record; the command was not executed. If the id is new: ${clockAdvice}`,
      { properties: { expiredForMs: Math.floor(horizonMillis - origin.createdMillis) } },
    );
  if (origin.createdMillis > now + mutationIdAheadMillisMax)
    throw new OperatingError(
      'invalid_mutation_id',
      `the mutation id was created in the future; ${clockAdvice}`,
    );
}

/** The prefix for the paths in an error. In a request with a list of changes, paths begin with the change. */
function pathOf({ also }: Command, index: number): string {
  return also ? `/changes/${index}` : '';
}

function rejection(code: FieldError['code'], path: string, detail: string): OperatingError {
  return new OperatingError(code, detail, { fields: [{ path, code, detail }] });
}

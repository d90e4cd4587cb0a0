import type { EntityType } from '@atoll/core/entity/entity-type.js';
import { describeType } from '@atoll/core/entity/describe-type.js';
import { isObject } from '@atoll/core/encoding/json.js';
import { readOperations, type OperationFlags } from '../commands/operations.js';

/** A change that one of the declared types accepts, and a read that shows it. Without the name of the CLI. */
export async function suggestChange(
  types: readonly EntityType[],
  regions: readonly string[],
): Promise<readonly string[]> {
  for (const type of types) {
    for (const field of type.fields.keys()) {
      // One field must be enough to create the entity.
      if ([...type.fields].some(([other, { isRequired }]) => isRequired && other !== field)) continue;
      for (const [option, value] of exampleOptions(field)) {
        if (!(await isAccepted(type, field, { [option]: [value] }))) continue;
        const read = `get ${type.name} 1${regions.length > 1 ? ' --everywhere' : ''}`;
        return [`change ${type.name} 1 --${option} ${value}`, read];
      }
    }
  }
  return [];
}

function exampleOptions(field: string): readonly (readonly [keyof OperationFlags, string])[] {
  return [
    ['increment', `${field}=1`],
    ['increment', `${field}/example=1`],
    ['add', `${field}=example`],
    ['enable', field],
    ['set', `${field}=example`],
    ['set', `${field}=1`],
  ];
}

async function isAccepted(type: EntityType, field: string, flags: OperationFlags): Promise<boolean> {
  const [first] = await readOperations(flags, async () => describeType(type));
  const policy = type.fields.get(field)?.policy;
  if (policy === undefined || !isObject(first)) return false;
  const { field: _field, ...operation } = first;
  const actor = 'example~1';
  const stamp = { dot: { actor, seq: 1 }, time: { wallMillis: 0, counter: 0, actor }, hasObserved: true };
  return policy.decide(policy.initial(), operation, stamp).kind === 'accepted';
}

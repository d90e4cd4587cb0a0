/**
 * A client can make a command depend on what it has read. The command fails with `precondition_failed` unless
 * its conditions hold:
 *
 * - `unchanged`: the listed fields still have the values of which the client sends a digest.
 * - `open`: the conflict that the command resolves is still as the client saw it.
 * - `seen`: the command undoes no write or removal that the client has not seen. A command without conditions
 *   gets this check of its fields for its `observed` version.
 */
import { isOpenAsObserved } from '@atoll/core/conflicts/conflicts.js';
import { findUnseenEffects } from '@atoll/core/conflicts/unseen-effects.js';
import { canonicalText } from '@atoll/core/encoding/canonical-json.js';
import type { JsonObject } from '@atoll/core/encoding/json.js';
import { declaredFields, declaredKey, entityValue } from '@atoll/core/entity/declared-fields.js';
import type { EntityState } from '@atoll/core/entity/entity-state.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import { OperatingError } from '@atoll/core/errors.js';
import type { Event } from '@atoll/core/events/event.js';
import { comparedValue } from '@atoll/core/policies/compared-value.js';
import { pathOfCondition, type Conditions } from '@atoll/core/sessions/conditions.js';
import type { Hashing } from '../ports/record-auth.js';
import { digestOfText, type PreparedCommand } from '../shard/prepared-command.js';
import type { RejectedDecision } from './batch-result.js';

/**
 * Checks the conditions `unchanged` and `open` of a command against the state that the command would change.
 */
export function checkUnchanged(
  { conditions, observed }: PreparedCommand,
  type: EntityType,
  state: EntityState,
  hashing: Hashing,
): RejectedDecision | undefined {
  if (conditions === undefined) return undefined;
  const { unchanged, open } = conditions;
  if (open) {
    const fieldKey = declaredKey(type, open.field);
    const isStillOpen =
      observed && fieldKey && isOpenAsObserved(type, state, { fieldKey, path: open.path }, observed);
    if (!isStillOpen)
      return failure('open', 'the conflict has ended or changed since the observed version; read it again');
  }
  if (unchanged && digestOfText(textOfFields(type, state, unchanged.fields), hashing) !== unchanged.digest)
    return failure('unchanged', "the entity's values differ from those in the condition; read it again");
  return undefined;
}

/**
 * Checks the condition `seen`. It needs the decided event, because a value schema can change the element of a
 * set.
 */
export function checkSeen(
  { conditions, observed }: PreparedCommand,
  type: EntityType,
  state: EntityState,
  event: Event,
): RejectedDecision | undefined {
  const seen = conditions ? conditions.seen : observed;
  if (seen === undefined) return undefined;
  const unseen = findUnseenEffects(type, state, event, seen).filter(
    ({ path }) => conditions ?? path.length > 0,
  );
  if (unseen.length === 0) return undefined;
  const [field] = unseen.flatMap(({ path }) => path);
  const place = field === undefined ? '' : ` of the field '${field}'`;
  const detail = `the change would undo a write or removal${place} that it has not seen; read the entity again`;
  return failure('seen', detail, { unseen });
}

/** The canonical JSON of the named fields. The other fields can be large, and are not computed. */
function textOfFields(type: EntityType, state: EntityState, names: readonly string[]): string {
  const value = entityValue(type, state, undefined, declaredFields(type, names)) ?? null;
  return canonicalText(comparedValue(value, (name) => type.fields.get(name)?.policy.description));
}

function failure(name: keyof Conditions, detail: string, properties: JsonObject = {}): RejectedDecision {
  const code = 'precondition_failed';
  const error = new OperatingError(code, detail, {
    fields: [{ path: pathOfCondition(name), code, detail }],
    properties,
  });
  return { kind: 'rejected', error };
}

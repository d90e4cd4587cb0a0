import { decodeVector, encodeVector } from '../clocks/version-vector.js';
import { custom, list, object, optional, text, type TypeOf } from '../encoding/codec.js';
import { digestLengthMax, fieldNameLengthMax } from '../events/event.js';

/** More than the headers of a request can name. */
const fieldsMax = 20_000;
/** Keys of a path, and characters of a key. More than a header can carry. */
const pathMax = 64_000;

/**
 * What must hold in the region that decides a write. The header `Atoll-Conditions` has them as JSON. They are not part of the
 * command's digest: the retry of a stored command gets its first result, whatever its conditions are.
 */
export const conditionsCodec = object({
  /** The fields have the values that the client has read, and the entity still exists, or is still absent. See `comparedValue`. */
  unchanged: optional(
    object({ fields: list(text(fieldNameLengthMax), fieldsMax), digest: text(digestLengthMax) }),
  ),
  /** This place has an open conflict, and the `observed` version of the write has all its sides. See `isOpenAsObserved`. */
  open: optional(object({ field: text(fieldNameLengthMax), path: list(text(pathMax), pathMax) })),
  /** The version that the client had when it queued the change. See `findUnseenEffects`. */
  seen: optional(custom('a version vector', { write: encodeVector, read: decodeVector })),
});

export type Conditions = TypeOf<typeof conditionsCodec>;

/** The path in the error `precondition_failed` if the entity has to exist, and does not. */
export const pathOfExistence = '/ifMatch';

/** The path in the error `precondition_failed` if this condition does not hold. */
export function pathOfCondition(name: keyof Conditions): string {
  return `/conditions/${name}`;
}

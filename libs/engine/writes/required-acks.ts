import { othersNeeded, strongAcks, type Acks } from '@atoll/core/sessions/acks.js';
import type { EntityTypes } from '@atoll/core/entity/entity-type.js';
import { OperatingError } from '@atoll/core/errors.js';
import type { Command } from '../ports/commands.js';

export interface RequiredAcks {
  /** Regions that have to store the write before it is answered, besides the one that decides it. */
  readonly needed: number;
  /** Whether a strong write is answered before a majority stores it. */
  readonly isEarly: boolean;
}

/**
 * Turns the option `acks` of a write into the number of other regions that must store it before the response.
 * A strong write waits at least for what each of its types demands.
 *
 * @throws OperatingError acks_not_available
 */
export function requiredAcks(
  acks: Acks | undefined,
  { entity, also = [], run }: Pick<Command, 'entity' | 'also' | 'run'>,
  {
    types,
    regions,
    isStrong,
  }: { readonly types: EntityTypes; readonly regions: number; readonly isStrong: boolean },
): RequiredAcks {
  if (isStrong) {
    // Each type can reject the request. All types that accept it give the same result.
    const [first] = [entity, ...also.map((part) => part.entity)].map(({ type }) => {
      // A transaction function (`run`) always needs a majority. A new leader can discard a write with fewer
      // acks, and the retry of the function could then have another result.
      const required = strongAcks(acks, run ? 'majority' : types.get(type)?.acks, regions);
      if (required) return required;
      const subject = run ? 'a transaction function' : `${type} is strong: a write to it`;
      const detail = `${subject} cannot ask for acks '${acks}', which is less than a majority`;
      throw new OperatingError('acks_not_available', detail);
    });
    if (first) return first;
  }
  const needed = othersNeeded(acks ?? 'local', regions);
  if (needed !== undefined) return { needed, isEarly: false };
  throw new OperatingError('acks_not_available', `acks '${acks}' needs more regions than are configured`);
}

import type { JsonObject } from '@atoll/core/encoding/json.js';
import { OperatingError } from '@atoll/core/errors.js';

/**
 * Characters of the values that one request may read together. A response of this size takes a few hundred
 * milliseconds.
 */
const valuesLengthMax = 16 * 1024 * 1024;

/** Ends a read of many entities before their values fill the memory. */
export class ValuesLimit {
  private length = 0;
  private count = 0;

  /**
   * Counts a value towards the limit. A single value may have any size.
   *
   * @throws OperatingError too_large
   */
  add(value: JsonObject | undefined): void {
    this.count += 1;
    this.length += JSON.stringify(value ?? null).length;
    if (this.count > 1 && this.length > valuesLengthMax)
      throw new OperatingError(
        'too_large',
        `The values of the entities exceed ${valuesLengthMax} characters in total: request fewer at a time.`,
      );
  }
}

import { getManyIdsMax } from '@atoll/api/limits.js';
import { chunksOf } from '@atoll/core/encoding/collections.js';
import { RequestRejected } from '../base/errors.js';

/**
 * Reads any number of ids with one request after another, and yields their results in order. A region also
 * limits the size of the values of one request, which the client cannot know in advance. So a request that is
 * too large is retried with half of its ids.
 */
export async function* readInParts<Result>(
  ids: readonly string[],
  read: (some: readonly string[]) => Promise<Result>,
): AsyncGenerator<Result, void> {
  // Each chunk begins with the full size: a few large entities must not slow down the rest of a long read.
  for (let left of chunksOf(ids, getManyIdsMax)) {
    let size = left.length;
    while (left.length > 0) {
      const some = left.slice(0, size);
      try {
        yield await read(some);
        left = left.slice(size);
      } catch (error) {
        if (some.length === 1 || !isTooLargeTogether(error)) throw error;
        size = Math.ceil(some.length / 2);
      }
    }
  }
}

/** An id that is too long has the same code, but also a field error. */
function isTooLargeTogether(error: unknown): boolean {
  return error instanceof RequestRejected && error.code === 'too_large' && error.problem.errors.length === 0;
}

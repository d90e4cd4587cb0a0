/**
 * After a 4xx, a caller believes that its request has failed, and does not retry. But a retry can reject the
 * request because of what its first attempt has written: "not enough", after that attempt has paid. So the
 * regions are asked whether an earlier attempt got further.
 *
 * The check sees only the error of the handler. It sees neither the error of a guard, nor a status that a
 * filter chooses or that the handler sets on the response. It also runs before any write that follows the
 * error, by a filter or a later GraphQL mutation. Such a write makes the retry fail with `mutation_reused`.
 */
import { HttpException } from '@nestjs/common';
import { AtollError } from '@atoll/client';
import { codeSays, isReplayedFailure, sessionContextOf } from '@atoll/client/internal';
import { statusOf } from './atoll-exception.filter.js';
import type { RequestScope } from './request-scope.js';

/**
 * `INVALID_ARGUMENT`, `NOT_FOUND`, `ALREADY_EXISTS`, `PERMISSION_DENIED`, `FAILED_PRECONDITION`, `ABORTED`,
 * `OUT_OF_RANGE` and `UNAUTHENTICATED`.
 */
const grpcRejections: ReadonlySet<unknown> = new Set([3, 5, 6, 7, 9, 10, 11, 16]);

/**
 * @throws AtollError `mutation_reused` if `error` is a rejection and an earlier attempt got further; a
 *   retryable one if that is unknown; otherwise `error`
 */
export async function checkRejection(scope: RequestScope, error: unknown): Promise<never> {
  if (!isRejection(error) || describesEarlierAttempt(error)) throw error;
  // A handler that has called nothing cannot have seen an earlier attempt.
  const used = scope.openSessions.map(sessionContextOf).filter(({ calls }) => calls.hasCalled);
  await Promise.all(used.flatMap(({ steps }) => steps.numbers?.checkRejection(error) ?? []));
  throw error;
}

function isRejection(error: unknown): boolean {
  if (error instanceof AtollError) return !error.retryable && isFinalStatus(statusOf(error).httpStatus);
  if (error instanceof HttpException) return isFinalStatus(error.getStatus());
  // `@nestjs/microservices` is optional, so its exceptions are recognised by their method. Nest also responds
  // with the `statusCode` of an error of `http-errors`.
  const other = Object(error) as { readonly statusCode?: unknown; readonly getError?: unknown };
  if (typeof other.getError !== 'function') return isFinalStatus(other.statusCode);
  return grpcRejections.has((Object(other.getError()) as { readonly code?: unknown }).code);
}

/** Callers retry after 408 and 429. */
function isFinalStatus(status: unknown): boolean {
  return typeof status === 'number' && status >= 400 && status < 500 && status !== 408 && status !== 429;
}

/** The result of the check would be less exact than these errors. */
function describesEarlierAttempt(error: unknown): boolean {
  if (error instanceof AtollError && codeSays(error.code, 'mimicsRejection')) return true;
  return isReplayedFailure(error) || isReplayedFailure((error as Error).cause);
}

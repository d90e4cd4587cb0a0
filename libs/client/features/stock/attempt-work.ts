/**
 * All attempts of a request share its units, and the failure of one says little about the others: a payment
 * provider rejects a second call because the first still runs. So each failure of the work has an unknown
 * outcome, unless the caller declares it a rejection.
 */
import { messageOf } from '@atoll/core/errors.js';
import { AtollError, invalidRequest, mayHaveTakenEffect, OutcomeUnknown } from '../../base/errors.js';

/** The functions of `Session.take`. */
export interface UnitSteps<T> {
  /** The work that needs the units, for example a payment. It must be idempotent: each attempt runs it. */
  work(): Promise<T>;
  /**
   * Returns `true` if this error of `work` proves that no attempt of the request has succeeded or can
   * succeed, such as a declined card. Only then are the units given back. A timeout or "already in progress"
   * proves nothing. Nor does `insufficient_escrow` of an inner `take`, so list all units in one.
   *
   * It is not called for a `retryable` AtollError, for `result_erased` or `client_closed`, or for an error
   * that contains one. The client cannot check your answer: after a wrong `true`, it can give back units that
   * a concurrent attempt has sold.
   */
  isRejection(error: unknown): boolean | Promise<boolean>;
}

/** `error` is the error to throw. */
export type WorkOutcome<T> =
  | { readonly kind: 'done'; readonly result: T }
  | { readonly kind: 'rejected'; readonly error: unknown }
  | { readonly kind: 'unknown'; readonly error: AtollError };

const examples = {
  work: '() => charge()',
  compensate: '(payment) => payBack(payment)',
  isRejection: '(error) => error instanceof CardDeclined',
};

/** Without this check, a missing function would show only after the first failure, with units taken. */
export function checkSteps(method: string, steps: unknown, names: readonly (keyof typeof examples)[]): void {
  const missing = names.find((name) => typeof Reflect.get(Object(steps) as object, name) !== 'function');
  if (missing === undefined) return;
  const example = names.map((name) => `${name}: ${examples[name]}`).join(', ');
  throw invalidRequest(`${method}: ${missing} must be a function; pass { ${example} } as the third argument`);
}

export async function attemptWork<T>(purpose: string, steps: UnitSteps<T>): Promise<WorkOutcome<T>> {
  try {
    return { kind: 'done', result: await steps.work() };
  } catch (error) {
    const doubt = await doubtAbout(error, steps);
    if (doubt === undefined) return { kind: 'rejected', error };
    return { kind: 'unknown', error: asRetryable(purpose, error, `The units were not given back: ${doubt}`) };
  }
}

/** Returns why the error is no rejection, or `undefined` if it is one. */
async function doubtAbout(error: unknown, steps: UnitSteps<unknown>): Promise<string | undefined> {
  let answer: unknown;
  try {
    if (mayHaveTakenEffect(error))
      return 'the error of the work contains an AtollError that can follow a write, so isRejection was not called';
    answer = await steps.isRejection(error);
  } catch (failure) {
    return `isRejection must return true or false, but the check threw: ${messageOf(failure)}`;
  }
  if (answer === true) return undefined;
  if (answer) return `isRejection must return true or false, but returned a value of type ${typeof answer}`;
  return 'if this error of the work proves that no attempt can succeed, return true for it from isRejection';
}

/** After a retryable error, the caller retries with the same key, and `RequestSteps` repeats the step. */
export function asRetryable(purpose: string, error: unknown, advice: string): AtollError {
  return error instanceof AtollError && error.retryable ? error : new OutcomeUnknown(purpose, error, advice);
}

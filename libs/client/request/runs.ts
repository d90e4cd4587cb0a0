/**
 * The application passes functions to `retry`, `take`, `withReservation` and `transact`, and calls the same
 * session inside and beside them. Only the async context shows which run of such a function a call belongs
 * to.
 *
 * ```
 *   handler ─┬─ retry ── run ── update      belongs to the run
 *            │            └──── lock ┄┄┐
 *            └─ update                 ┆    comes from the handler, or from where the run began: beside it
 *   another request ── unlock ── update     comes from neither: rejected
 * ```
 */
import { AsyncLocalStorage } from 'node:async_hooks';
import { AtollError, invalidRequest } from '../base/errors.js';

/**
 * A request has one session per deployment. They share `request`, because the work of one can write through
 * another.
 */
export interface RunOwner {
  readonly request: object;
  readonly deployment?: string | undefined;
  /** The `request` whose async context the calling code has, if a framework has marked it. */
  readonly asyncContext?: () => unknown;
}

/** A run of a transaction function, as the calls of its session see it. */
export interface RunningTransaction {
  newId(purpose: string): string;
  /** Fails the run, and throws the error. */
  fail(error: unknown): never;
}

/** What a run executes. `call` is a call to another service, which runs no function of the application. */
export type Work =
  | { readonly kind: 'retry' | 'take' | 'reserve' | 'call'; readonly purpose: string }
  | { readonly kind: 'transaction'; readonly transaction: RunningTransaction };

/** One execution of some work. */
export interface Run {
  readonly request: object;
  readonly deployment: string;
  readonly work: Work;
  readonly parent: Run | undefined;
  /** A run of `retry` lasts until the next one begins, because its branches can continue in the pause. */
  isRunning: boolean;
  hasFailed: boolean;
  /** The run that repeats this one after its failure. */
  next?: Run;
  /** It may have taken effect, and has left its repeat to the caller. */
  hasGivenUp?: boolean;
}

interface AsyncContext {
  /** The idempotency key of the request that this code handles. */
  readonly key?: string | undefined;
  /** The runs around the calling code, innermost first. */
  readonly runs: readonly Run[];
}

const contexts = new AsyncLocalStorage<AsyncContext | undefined>();

/** See `Runs.outside`. */
const ownCalls: AsyncContext = { runs: [] };

/** The running functions of each request with a key, and the async context in which each has begun. */
const origins = new WeakMap<object, Map<Run, readonly [unknown, unknown]>>();

/**
 * Makes the async context of a request differ from those of others. The mark can outlive its request, for
 * example on a connection. That is harmless, because it is only compared, and never chooses a session.
 *
 * A session with another key replaces the mark. So while the work of `take` or `retry` runs, its session
 * rejects writes from code that has since created such a session. The remedy is to create both sessions
 * first.
 */
export function markAsyncContext(key: string): void {
  const context = contexts.getStore();
  if (context?.key !== key) contexts.enterWith({ key, runs: context?.runs ?? [] });
}

/** The runs of one request. */
export class Runs {
  readonly request: object;
  readonly deployment: string;
  /** The async context in which the session was created. */
  private readonly home = contexts.getStore();

  /** @param hasKey a session without a key may serve many requests at the same time */
  constructor(
    private readonly owner: RunOwner,
    private readonly hasKey: boolean,
  ) {
    this.request = owner.request;
    this.deployment = owner.deployment ?? '';
  }

  /** The innermost run around the calling code, even if it has ended. Transactions have no steps. */
  get current(): Run | undefined {
    return this.find(({ work }) => work.kind !== 'transaction');
  }

  /** The transaction function that is running around the calling code. */
  get transaction(): RunningTransaction | undefined {
    const work = this.find((run) => run.work.kind === 'transaction' && run.isRunning)?.work;
    return work?.kind === 'transaction' ? work.transaction : undefined;
  }

  async run<T>(work: Work, execute: (run: Run) => T | Promise<T>): Promise<T> {
    const { request, deployment } = this;
    const run: Run = { request, deployment, work, parent: this.current, isRunning: true, hasFailed: false };
    const around = contexts.getStore();
    if (this.hasKey && work.kind !== 'call')
      origins.set(
        request,
        (origins.get(request) ?? new Map()).set(run, [around, this.owner.asyncContext?.()]),
      );
    // Without the filter, the list would grow for ever if each job starts the next one.
    const outer = around?.runs.filter(({ isRunning }) => isRunning) ?? [];
    try {
      return await contexts.run({ key: around?.key, runs: [run, ...outer] }, execute, run);
    } catch (error) {
      run.hasFailed = true;
      throw error;
    } finally {
      run.isRunning = false;
      origins.get(request)?.delete(run);
    }
  }

  /** For the calls that Atoll makes on behalf of a run, such as the reads of `tx`. */
  outside<T>(work: () => T): T {
    return contexts.run(ownCalls, work);
  }

  /**
   * Call it before a write, a run, or a call to another service.
   *
   * @throws AtollError `invalid_request` if a transaction function has started the calling code; the error of
   *   `checkContext`
   */
  checkEffect(): void {
    const work = this.find((run) => run.work.kind === 'transaction')?.work;
    if (work?.kind === 'transaction')
      work.transaction.fail(
        invalidRequest(
          'a transaction function can run many times, so neither it nor code that it has started can write, retry or call a service through the session; write through tx, or do this after the transaction',
        ),
      );
    this.checkContext();
  }

  /**
   * A step outside its run would get another id than in an attempt in which the lock was free.
   *
   * @throws AtollError `unavailable` if it is unknown whether the calling code belongs to a running function
   */
  checkContext(): void {
    if (!this.isForeign()) return;
    const detail =
      'a shared object, such as a lock, has run this code outside its request. So it is unknown whether it belongs to the running take, withReservation, retry or transact, and nothing was sent; wrap the callback in AsyncLocalStorage.bind, or take one lock around all these calls';
    throw new AtollError('unavailable', detail, { retryable: true });
  }

  /** True if a transaction function is running, and the calling code may belong to it. */
  mayBeInTransaction(): boolean {
    const running = origins.get(this.request);
    if (!running?.size || contexts.getStore() === ownCalls) return false;
    return [...running.keys()].some(({ work }) => work.kind === 'transaction') && this.isForeign();
  }

  /**
   * The async context does not show every lock. This misses a lock that two parallel works of the same
   * request share. Without Nest, it also misses a lock that other code releases, if a helper has created the
   * session after an `await`. A retry can then count twice, unless the callback is wrapped in
   * `AsyncLocalStorage.bind`.
   */
  private isForeign(): boolean {
    const running = origins.get(this.request);
    if (!running?.size || this.find(isRunningOrRepeated)) return false;
    const [own, framework] = [contexts.getStore(), this.owner.asyncContext?.()];
    // A lock around a run gives it a foreign origin, while the handler continues beside it.
    const isHandler = this.owner.asyncContext ? framework === this.request : own === this.home;
    if (isHandler && !this.find(() => true)) return false;
    for (const origin of running.values()) if (origin[0] === own && origin[1] === framework) return false;
    return true;
  }

  private find(matches: (run: Run) => boolean): Run | undefined {
    return contexts.getStore()?.runs.find((run) => run.request === this.request && matches(run));
  }
}

/** A branch of a failed run can continue while the next run does the same. */
function isRunningOrRepeated({ isRunning, next }: Run): boolean {
  return isRunning || (next !== undefined && isRunningOrRepeated(next));
}

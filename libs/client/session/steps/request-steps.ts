import { AsyncLocalStorage } from 'node:async_hooks';
import type { TransactionChange } from '@atoll/api/types.js';
import { parseDot } from '@atoll/core/clocks/dot.js';
import { canonicalText } from '@atoll/core/encoding/canonical-json.js';
import { getOrPut } from '@atoll/core/encoding/collections.js';
import { exactJson } from '@atoll/core/encoding/exact-json.js';
import type { Json } from '@atoll/core/encoding/json.js';
import { parseTrustedJson } from '@atoll/core/encoding/parse-json.js';
import { withoutBasis } from '@atoll/core/policies/resolve-operation.js';
import { AtollError, invalidRequest, mayHaveTakenEffect } from '../../errors.js';
import { digestOf } from '../../request-ids.js';
import { FailedWrites } from './failed-writes.js';
import type { PositionWarnings } from './position-warnings.js';

export interface WriteStep {
  readonly name: string;
  /**
   * Call it before the changes are sent.
   *
   * @throws AtollError `unavailable` if an earlier write of their field has failed: see `FailedWrites`
   */
  checkOrder(changes: readonly TransactionChange[]): void;
  /**
   * Call it with the result of each change.
   *
   * @throws AtollError `mutation_reused` if an earlier attempt has stored this delete too early: see
   *   `RequestSteps.checkStored`
   */
  checkStored(change: TransactionChange, result: { readonly dot: string; readonly changed: boolean }): void;
  /** Call it with the final error of the write. */
  failed(error: unknown): void;
}

/**
 * A request has one session per deployment. They share `request`, because the work of one can write through
 * another.
 */
export interface StepOwner {
  readonly request: object;
  readonly deployment?: string | undefined;
}

/** One execution of the work of a step. */
interface Run {
  readonly request: object;
  readonly prefix: string;
  readonly parent: Run | undefined;
  readonly step: Step;
  state: 'running' | 'ended' | 'repeated';
}

interface Step {
  readonly name: string;
  readonly subject: string;
  /** The run that has numbered the step. */
  readonly run: Run | undefined;
  /** True if the write requires that its entity does not exist yet. */
  readonly creates?: boolean;
  /** The latest run of the step's own work. */
  lastRun?: Run;
  /** True if the latest run has failed, so it may not have repeated the writes of earlier runs. */
  hasFailed?: boolean;
}

interface Failure {
  readonly step: Step;
  /** The next call with this content takes the step. */
  readonly content?: string | undefined;
  /** How many writes the session had begun before this one. Its repeat keeps that number. */
  readonly sequence?: number;
  /** The changes of the write. Those of a transaction function are from its last run that had any. */
  readonly sent?: readonly TransactionChange[];
  /** How many later writes were not sent because of this one. */
  blockedCount?: number;
  /** The next conditional write takes the step, with any values. */
  readonly isRoundOfLoop?: boolean;
  /**
   * The content of a rejected write. The next attempt of the request may succeed at its first call, so a
   * repeat takes the step. Only in the same run: that attempt may skip the work of a failed `take`.
   */
  readonly rejectedContent?: string | undefined;
  /** A write that drops the condition is no repeat: in the next attempt, the condition would seem to hold. */
  readonly wasConditional?: boolean;
}

/** The write of a session that a region has stored last, of those that create or update an entity. */
interface StoredUpdate {
  readonly dot: string;
  readonly run: Run | undefined;
  /** How many writes the session had begun when this one succeeded. */
  readonly writeCount: number;
}

/**
 * After these errors, a handler reads again and retries. How often it does so differs between the attempts of
 * a request.
 */
const loopCodes: ReadonlySet<string> = new Set(['precondition_failed', 'mutation_reused', 'not_caught_up']);

/** A loop that retries with new values would never end, so the error then stops being retryable. */
const blockedWritesMax = 100;

/** The runs around the calling code, innermost first. */
const runs = new AsyncLocalStorage<readonly Run[]>();

/**
 * Gives a step the same name in each attempt of a request: what it changes, its purpose, and how many such
 * steps came before.
 *
 * Attempts fail at different places, so failures must not change the names. A call that repeats a failed one
 * therefore takes its step. A repeated `take` also repeats the writes of its work that had succeeded. So each
 * run of such work counts from 1, under the name of its step.
 */
export class RequestSteps {
  private readonly counts = new WeakMap<Run | RequestSteps, Map<string, number>>();
  private readonly failures = new Map<string, Failure[]>();
  private readonly failedWrites = new FailedWrites<Failure>();
  private readonly storedUpdates = new Map<string, StoredUpdate>();
  private writeCount = 0;

  /**
   * @param hasKey a session without a key may live as long as its process, and needs no names
   * @param warnings absent if the session belongs to no request
   */
  constructor(
    private readonly hasKey: boolean,
    private readonly owner: StepOwner = { request: {} },
    readonly warnings?: PositionWarnings,
  ) {}

  next(...changed: readonly Json[]): string {
    return this.hasKey ? this.newStep(canonicalText(changed)).name : '';
  }

  nextWrite(changed: readonly Json[], changes: readonly TransactionChange[], purpose?: string): WriteStep {
    const forget = this.warnings?.checkWrite(changes, purpose);
    if (!this.hasKey)
      return {
        name: '',
        checkOrder: () => undefined,
        checkStored: () => undefined,
        failed: () => forget?.(),
      };
    const subject = canonicalText(purpose === undefined ? changed : [...changed, purpose]);
    const canLoop = changes.some(isConditional);
    const creates = changes.some(({ ifNoneMatch }) => ifNoneMatch !== undefined);
    const ownContent = this.failures.get(subject)?.length ? contentOf(changes) : undefined;
    const isEqual = (content: string | undefined) => content !== undefined && content === ownContent;
    // If an update took the name of a rejected create, that create would seem to succeed in the next attempt.
    const isNextRound = ({ isRoundOfLoop = false, rejectedContent, wasConditional, step }: Failure) =>
      ((canLoop && isRoundOfLoop) || (canLoop === wasConditional && isEqual(rejectedContent))) &&
      step.run === this.currentRun &&
      (creates || !step.creates);
    const repeated = this.takeFailed(subject, ({ content }) => isEqual(content));
    const earlier = repeated ?? this.takeFailed(subject, isNextRound);
    const step = earlier?.step ?? { ...this.newStep(subject), creates };
    const sequence = repeated?.sequence ?? this.writeCount++;
    let sent = repeated?.sent ?? changes;
    return {
      name: step.name,
      checkOrder: (toSend) => {
        sent = toSend;
        this.checkOrder(toSend, sequence);
      },
      checkStored: (change, { dot, changed: hasEffect }) => {
        // An update without an effect has not created its entity.
        if (hasEffect || change.kind === 'delete') this.checkStored(change, dot, step.run, sequence);
      },
      failed: (error) => {
        forget?.();
        const isRoundOfLoop = canLoop && error instanceof AtollError && loopCodes.has(error.code);
        if (error instanceof AtollError && isTransient(error)) {
          const failure = { step, sequence, sent, isRoundOfLoop, content: contentOf(changes) };
          this.addFailure(failure);
          if (error.retryable) this.failedWrites.add(failure, sent);
        } else
          this.addFailure({
            step,
            isRoundOfLoop,
            rejectedContent: contentOf(changes),
            wasConditional: canLoop,
          });
      },
    };
  }

  /**
   * The step of a transaction function. Its name does not depend on its writes, which differ between its
   * runs.
   */
  nextTransaction(partitionKey: string, purpose: string): WriteStep {
    const forget = this.warnings?.checkCall('transact', partitionKey, purpose);
    const step = this.nextWrite(['transaction function', partitionKey], [], purpose);
    return {
      ...step,
      failed: (error) => {
        forget?.();
        step.failed(error);
      },
    };
  }

  /**
   * Runs a step whose work can have steps of its own.
   *
   * `changed` names the step. After a retryable error, the next call with equal `changed` and `content` takes
   * the same step.
   *
   * @param work gets the name of the step, and a function to call if it fails before it has stored anything.
   *   The next equal call then takes the step too
   * @param shouldRepeat is called after each retryable error, if the request has a key
   */
  async run<T>(
    { changed, content }: { readonly changed: readonly Json[]; readonly content: string },
    work: (name: string, storedNothing: () => void) => Promise<T>,
    shouldRepeat?: (failedRuns: number) => Promise<boolean>,
  ): Promise<T> {
    const { warnings } = this;
    let hasStored = true;
    const start = (name: string) => work(name, () => (hasStored = false));
    const runWork = warnings ? (name: string) => warnings.within(changed, () => start(name)) : start;
    if (!this.hasKey) return runWork('');
    const subject = canonicalText(changed);
    const step =
      this.takeFailed(subject, (failure) => failure.content === content)?.step ?? this.newStep(subject);
    const { request, deployment = '' } = this.owner;
    const prefix = `${step.name} in ${deployment}: `;
    // Without the filter, the list would grow for ever if each job starts the next one.
    const outer = runs.getStore()?.filter(({ state }) => state === 'running') ?? [];
    for (let count = 1; ; count += 1) {
      if (step.lastRun) step.lastRun.state = 'repeated';
      const run: Run = { request, prefix, parent: this.currentRun, step, state: 'running' };
      step.hasFailed = false;
      step.lastRun = run;
      try {
        return await runs.run([run, ...outer], runWork, step.name);
      } catch (error) {
        if (hasStored && !mayHaveTakenEffect(error)) throw error;
        if (error instanceof AtollError && error.retryable && (await shouldRepeat?.(count))) continue;
        step.hasFailed = true;
        this.addFailure({ step, content });
        throw error;
      } finally {
        run.state = 'ended';
      }
    }
  }

  private get currentRun(): Run | undefined {
    return runs.getStore()?.find(({ request }) => request === this.owner.request);
  }

  private newStep(subject: string): Step {
    const run = this.currentRun;
    const counts = this.counts.get(run ?? this) ?? new Map<string, number>();
    const count = (counts.get(subject) ?? 0) + 1;
    this.counts.set(run ?? this, counts.set(subject, count));
    return { name: `${run?.prefix ?? ''}${subject} ${count}`, subject, run };
  }

  private checkOrder(changes: readonly TransactionChange[], sequence: number): void {
    const isEarlier = (failure: Failure) =>
      (failure.sequence ?? 0) < sequence && !isRepeated(failure.step.run);
    for (const change of changes) {
      const blocker = this.failedWrites.findBlocker(change, isEarlier);
      if (blocker === undefined) continue;
      blocker.blockedCount = (blocker.blockedCount ?? 0) + 1;
      const cause = `the write of ${change.type} "${change.id}" was not sent, because an earlier write of this request to the same field has failed`;
      if (blocker.blockedCount > blockedWritesMax)
        throw invalidRequest(
          `${cause}. A loop must repeat a failed write with the same values; to write new values, use a transaction function`,
        );
      const detail = `${cause}. Repeat the failed writes in their order, or retry the request`;
      throw new AtollError('unavailable', detail, { retryable: true });
    }
  }

  /**
   * Example: a handler updates an entity, and deletes it in `finally`. Its first attempt fails before the
   * update, and stores the delete. The retry stores the update, which creates the entity again. Its delete is
   * a duplicate and has no effect, so it must not succeed.
   */
  private checkStored(
    { type, id, kind }: TransactionChange,
    dot: string,
    run: Run | undefined,
    sequence: number,
  ): void {
    const entity = `${type}/${id}`;
    const update = this.storedUpdates.get(entity);
    const isReversed =
      update !== undefined &&
      update.writeCount <= sequence &&
      !isRepeated(update.run) &&
      isKnownAsEarlier(dot, update.dot);
    if (!isReversed) {
      if (kind === 'delete') this.storedUpdates.delete(entity);
      else this.storedUpdates.set(entity, { dot, run, writeCount: this.writeCount });
    }
    if (!isReversed || kind !== 'delete') return;
    const detail = `an earlier attempt of this request has deleted ${type} "${id}", and a later attempt has written it again. So it still exists; delete it in a new request. One cause is a delete in catch or finally after a retryable error`;
    throw new AtollError('mutation_reused', detail, { retryable: false });
  }

  private addFailure(failure: Failure): void {
    getOrPut(this.failures, failure.step.subject, () => []).push(failure);
  }

  private takeFailed(subject: string, matches: (failure: Failure) => boolean): Failure | undefined {
    const failures = this.failures.get(subject) ?? [];
    const index = failures.findIndex((failure) => this.canTakeFrom(failure.step.run) && matches(failure));
    const [failure] = index < 0 ? [] : failures.splice(index, 1);
    if (failure) this.failedWrites.delete(failure);
    return failure;
  }

  /** A run that has ended leaves its failed steps to its caller, until it is repeated. */
  private canTakeFrom(run: Run | undefined): boolean {
    return run === this.currentRun || (run?.state === 'ended' && this.canTakeFrom(run.parent));
  }
}

/** Whether a later run makes the writes of this run again, in their order. */
function isRepeated(run: Run | undefined): boolean {
  return run !== undefined && ((run.state === 'repeated' && !run.step.hasFailed) || isRepeated(run.parent));
}

/** Dots show the order of two events only if the same region has stored both. */
function isKnownAsEarlier(dot: string, other: string): boolean {
  const [a, b] = [parseDot(dot)?.dot, parseDot(other)?.dot];
  return a !== undefined && a.actor === b?.actor && a.seq < b.seq;
}

/** A session gets `session_lost_writes` only once, so the same write can succeed afterwards. */
function isTransient({ retryable, code }: AtollError): boolean {
  return retryable || code === 'session_lost_writes';
}

function isConditional({ ifMatch, ifNoneMatch, observed }: TransactionChange): boolean {
  return (ifMatch ?? ifNoneMatch ?? observed) !== undefined;
}

/**
 * A digest of the parts that a region compares to recognise a retry. `undefined` for a malformed write, which
 * no region stores.
 */
function contentOf(changes: readonly TransactionChange[]): string | undefined {
  try {
    const texts = changes.map(({ type, id, operations = [], event }) =>
      exactJson({ type, id, event, operations: operations.map(withoutBasis) }),
    );
    return digestOf(texts.map((text) => canonicalText(parseTrustedJson(text) as Json)).toSorted());
  } catch {
    return undefined;
  }
}

/**
 * A retried request must give each write the same mutation id, in any process, although its attempts run
 * their branches in another order and fail at different places. So a step is named by what it changes, its
 * purpose, and how many such steps came before. A call that repeats a failed one takes its step, and each run
 * of `retry` or `take` counts from 1, under its own name.
 *
 * ```
 *   attempt 1                               attempt 2                 name
 *   update cart/42   fails                  update cart/42            cart/42 1
 *   update cart/42   the same values again                            cart/42 1
 *   update cart/42                          update cart/42            cart/42 2
 *   retry "pay"      run 1: update cart/42  run 1: update cart/42     retry pay 1 in: cart/42 1
 *                    run 2: update cart/42                            retry pay 1 in: cart/42 1
 * ```
 */
import type { TransactionChange } from '@atoll/api/types.js';
import { canonicalText } from '@atoll/core/encoding/canonical-json.js';
import { getOrPut } from '@atoll/core/encoding/collections.js';
import { exactJson } from '@atoll/core/encoding/exact-json.js';
import type { Json } from '@atoll/core/encoding/json.js';
import { parseTrustedJson } from '@atoll/core/encoding/parse-json.js';
import { withoutBasis } from '@atoll/core/policies/resolve-operation.js';
import { AtollError, invalidRequest, mayHaveTakenEffect } from '../base/errors.js';
import type { Failover } from '../failover/failover.js';
import { digestOf } from './request-ids.js';
import type { SessionSender } from './session-sender.js';
import { FailedWrites } from './failed-writes.js';
import type { PositionWarnings } from './position-warnings.js';
import type { Run, Runs, Work } from './runs.js';
import { WriteNumbers, type WriteNumber } from './write-numbers.js';

/** One command, before it has a name. */
export interface Write {
  /** What the command changes. */
  readonly subject: readonly Json[];
  /** Empty for a transaction function, whose changes differ between its runs. */
  readonly changes: readonly TransactionChange[];
  readonly purpose: string | undefined;
  /** Named by the id of a request without a key. Default: the region that gets the next call. */
  readonly region?: string | undefined;
}

export interface WriteStep {
  readonly mutationId: string;
  /** Absent if the write has a purpose, or its request has no key. */
  readonly number?: WriteNumber | undefined;
  /** @throws AtollError `unavailable` if an earlier write of their field has failed: see `FailedWrites` */
  readonly checkOrder: (changes: readonly TransactionChange[]) => void;
}

export type SendWrite<T> = (step: WriteStep) => Promise<T>;

interface Step {
  readonly name: string;
  readonly subject: string;
  /** The run that has counted the step. */
  readonly run: Run | undefined;
  /** True if the write requires that its entity does not exist yet. */
  readonly creates?: boolean;
  number?: WriteNumber | undefined;
  /** The latest run of the step's own work. */
  lastRun?: Run;
}

/** A write that was begun. Its repeat keeps its place. */
interface Begun {
  readonly step: Step;
  /** How many writes the session had begun before this one. */
  readonly sequence: number;
  /** Those of a transaction function are from its last run that had any. */
  sent: readonly TransactionChange[];
}

/** A step that a later call can take. */
type Failure =
  /** The write may be stored. The next call with this content takes the step. */
  | (Begun & {
      readonly kind: 'write';
      readonly content: string | undefined;
      /** The next conditional write takes the step too, with any values. */
      readonly isRoundOfLoop: boolean;
      /** How many later writes were not sent because of this one. */
      blockedCount: number;
    })
  /**
   * The write was rejected. The next attempt of the request may succeed at its first call, so a repeat takes
   * the step. Only in the same run: that attempt may skip the work of a failed `take`.
   */
  | {
      readonly kind: 'rejection';
      readonly step: Step;
      readonly content: string | undefined;
      readonly isRoundOfLoop: boolean;
      /**
       * A write without the condition is no repeat: in the next attempt, the condition would seem to hold.
       */
      readonly wasConditional: boolean;
    }
  /** Work may have taken effect. The next call with this content takes the step. */
  | { readonly kind: 'work'; readonly step: Step; readonly content: string };

type FailedWrite = Extract<Failure, { readonly kind: 'write' }>;

/** A batch that has thrown. While a failed change is not repeated, the same batch is its retry. */
interface FailedBatch {
  readonly failed: readonly Step[];
  /** The changes that have succeeded, by their subject and content. */
  readonly stored: Map<string, Begun[]>;
}

/** What one session has counted in one run, or outside any. */
interface Counts {
  readonly steps: Map<string, number>;
  readonly numbers: WriteNumbers;
  /** The numbers that the run has taken, with the runs inside it. */
  readonly taken: WriteNumber[];
}

interface Parts {
  readonly failover: Failover;
  readonly sender: SessionSender;
  readonly runs: Runs;
  readonly warnings: PositionWarnings | undefined;
}

/**
 * After these errors, a handler reads again and retries. How often it does so differs between the attempts of
 * a request.
 */
const loopCodes: ReadonlySet<string> = new Set(['precondition_failed', 'mutation_reused', 'not_caught_up']);

/** A loop that retries with new values would never end, so the error then stops being retryable. */
const blockedWritesMax = 100;

/** The start of the names of the steps in each run. All sessions of the request use it. */
const prefixes = new WeakMap<Run, string>();
/** The results of `newId` in all sessions of each request. */
const newIdsOfRequests = new WeakMap<object, Set<string>>();
const noIds: ReadonlySet<string> = new Set();

/** The steps of one session. A session without a key may live as long as its process, and remembers none. */
export class RequestSteps {
  /** The numbers of the writes outside the work that needs units. Absent without a key. */
  readonly numbers: WriteNumbers | undefined;
  private readonly counts = new WeakMap<Run | RequestSteps, Counts>();
  private readonly failures = new Map<string, Failure[]>();
  private readonly failedWrites = new FailedWrites<FailedWrite>();
  private readonly failedBatches = new Map<string, FailedBatch>();
  private writeCount = 0;

  constructor(private readonly parts: Parts) {
    if (parts.sender.canBeRetried) this.numbers = this.countsIn(undefined).numbers;
  }

  /** See `Session.newId`. */
  nextEntityId(purpose: string): string {
    const { sender, runs, warnings } = this.parts;
    const { transaction } = runs;
    if (transaction) return transaction.newId(purpose);
    runs.checkContext();
    warnings?.checkNewId(purpose);
    const id = sender.entityId(this.nextName('new id', purpose));
    if (sender.canBeRetried)
      newIdsOfRequests.set(runs.request, (newIdsOfRequests.get(runs.request) ?? new Set<string>()).add(id));
    return id;
  }

  nextCallKey(purpose: string): string {
    const { sender, runs, failover } = this.parts;
    runs.checkEffect();
    return sender.callKey(this.nextName('call', purpose), failover.current.region);
  }

  /** @param region as in `Write` */
  mutationId(name: string, region = this.parts.failover.current.region): string {
    return this.parts.sender.mutationId(name, region);
  }

  /** Call it before a write that has a mutation id of its own, such as a restore. */
  checkUnnamedWrite(): void {
    this.parts.runs.checkEffect();
    this.parts.sender.identify();
  }

  /** The life of each write: name it, check its order, send it, and record its failure. */
  async write<T>(write: Write, send: SendWrite<T>): Promise<T> {
    return this.begin(write, send, this.checkPositions([write])[0]).result;
  }

  /**
   * Begins the changes of a batch in their order, each as `write` does.
   *
   * @param send is called for each change that may be sent, before this method returns
   * @returns the result of each change, and a function to call if the batch then throws
   */
  writeAll<W extends Write, T>(
    writes: readonly W[],
    send: (write: W, step: WriteStep) => Promise<T>,
  ): { readonly results: readonly Promise<T>[]; keepForRetry(isStored: readonly boolean[]): void } {
    const keyOfChange = (write: Write) => `${subjectTextOf(write)} ${contentOf(write.changes)}`;
    // A conditional change gets new values in each round of a loop.
    const partOfKey = (write: Write) =>
      (write.changes.some(isConditional) ? subjectTextOf : keyOfChange)(write);
    const keyOfBatch = () => digestOf(writes.map(partOfKey).toSorted());
    const stored = this.failedBatches.size > 0 ? this.takeFailedBatch(keyOfBatch()) : undefined;
    const repeats = writes.map((write) => stored?.get(keyOfChange(write))?.shift());
    // All changes are checked before the first one is sent.
    const forgets = this.checkPositions(writes.map((write, index) => (repeats[index] ? undefined : write)));
    const started = writes.map((write, index) =>
      this.begin(write, (step) => send(write, step), forgets[index], repeats[index]),
    );
    const keepForRetry = (isStored: readonly boolean[]): void => {
      const batch = { failed: [] as Step[], stored: new Map<string, Begun[]>() };
      for (const [index, { begun }] of started.entries()) {
        if (!begun) return;
        if (isStored[index]) getOrPut(batch.stored, keyOfChange(writes[index] as W), () => []).push(begun);
        else batch.failed.push(begun.step);
      }
      this.failedBatches.set(keyOfBatch(), batch);
    };
    return { results: started.map(({ result }) => result), keepForRetry };
  }

  /**
   * Runs a step whose work can have steps of its own. After a retryable error, the next call with equal
   * `work` and `content` takes the same step.
   *
   * @param execute gets the name of the step, and a function to call if it fails before it has stored
   *   anything. The next equal call then takes the step too
   * @param shouldRepeat is called after each retryable error, if the request has a key
   */
  async run<T>(
    { content, ...work }: Extract<Work, { readonly purpose: string }> & { readonly content: string },
    execute: (name: string, storedNothing: () => void) => Promise<T>,
    shouldRepeat?: (failedRuns: number) => Promise<boolean>,
  ): Promise<T> {
    const { runs, warnings } = this.parts;
    runs.checkEffect();
    let hasStored = true;
    const start = (name: string) => execute(name, () => (hasStored = false));
    if (!this.numbers) return warnings ? runs.run(work, () => start('')) : start('');
    if (needsUnits(work)) this.numbers.hasReachedMark = true;
    const subject = canonicalText([work.kind, work.purpose]);
    const step =
      this.takeFailed(subject, (failure) => failure.content === content)?.step ?? this.newStep(subject);
    for (let count = 1; ; count += 1) {
      const outcome = await runs.run(work, async (run) => {
        this.beginRun(step, run);
        try {
          return { result: await start(step.name) };
        } catch (error) {
          run.hasFailed = true;
          if (hasStored && !mayHaveTakenEffect(error)) throw error;
          if (error instanceof AtollError && error.retryable && (await shouldRepeat?.(count)))
            return undefined;
          run.hasGivenUp = true;
          this.addFailure({ kind: 'work', step, content });
          throw error;
        }
      });
      if (outcome) return outcome.result;
    }
  }

  private beginRun(step: Step, run: Run): void {
    const { lastRun } = step;
    step.lastRun = run;
    prefixes.set(run, `${step.name} in ${run.deployment}: `);
    if (!lastRun) return;
    lastRun.next = run;
    const counts = this.counts.get(lastRun);
    counts?.numbers.rewind(counts.taken.splice(0));
  }

  /**
   * @returns for each write, a function to call if it fails
   * @throws AtollError `invalid_request`. None of the writes is recorded then
   */
  private checkPositions(writes: readonly (Write | undefined)[]): readonly ((() => void) | undefined)[] {
    const { runs, warnings } = this.parts;
    runs.checkEffect();
    const forgets: ((() => void) | undefined)[] = [];
    try {
      for (const write of writes) forgets.push(write && warnings?.checkWrite(write.changes, write.purpose));
    } catch (error) {
      for (const forget of forgets) forget?.();
      throw error;
    }
    return forgets;
  }

  /** @param stored the same change of a failed batch, which has succeeded */
  private begin<T>(
    write: Write,
    send: SendWrite<T>,
    forget: (() => void) | undefined,
    stored?: Begun,
  ): { readonly begun: Begun | undefined; readonly result: Promise<T> } {
    const { changes, purpose } = write;
    const begun = stored ?? (this.numbers && this.nameWrite(write));
    const mutationId = this.mutationId(begun?.step.name ?? '', write.region);
    if (begun && purpose === undefined) begun.step.number ??= this.takeNumber(mutationId, changes);
    const checkOrder = (sent: readonly TransactionChange[]) => {
      if (!begun) return;
      begun.sent = sent;
      this.checkOrder(begun);
    };
    const sendInOrder = async (): Promise<T> => {
      try {
        if (changes.length > 0) checkOrder(changes);
        const result = await send({ mutationId, number: begun?.step.number, checkOrder });
        if (this.numbers && purpose !== undefined) this.numbers.hasReachedMark = true;
        return result;
      } catch (error) {
        forget?.();
        if (begun) this.recordFailure(begun, changes, error);
        throw error;
      }
    };
    return { begun, result: sendInOrder() };
  }

  private nameWrite(write: Write): Begun {
    const { changes } = write;
    const subject = subjectTextOf(write);
    const canLoop = changes.some(isConditional);
    const creates = changes.some(({ ifNoneMatch }) => ifNoneMatch !== undefined);
    const ownContent = this.failures.get(subject)?.length ? contentOf(changes) : undefined;
    const isEqual = ({ content }: Failure) => content !== undefined && content === ownContent;
    const repeated = this.takeFailed(subject, (failure) => failure.kind === 'write' && isEqual(failure));
    if (repeated?.kind === 'write')
      return { step: repeated.step, sequence: repeated.sequence, sent: repeated.sent };
    // If an update took the name of a rejected create, that create would seem to succeed in the next attempt.
    const isNextRound = (failure: Failure) =>
      failure.kind !== 'work' &&
      ((canLoop && failure.isRoundOfLoop) ||
        (failure.kind === 'rejection' && canLoop === failure.wasConditional && isEqual(failure))) &&
      failure.step.run === this.parts.runs.current &&
      (creates || !failure.step.creates);
    const step = this.takeFailed(subject, isNextRound)?.step ?? { ...this.newStep(subject), creates };
    return { step, sequence: this.writeCount++, sent: changes };
  }

  private takeNumber(mutationId: string, changes: readonly TransactionChange[]): WriteNumber {
    const { current, request } = this.parts.runs;
    const { numbers } = this.countsIn(current);
    const number = numbers.take(mutationId, changes, newIdsOfRequests.get(request) ?? noIds);
    for (let run = current; run && this.countsIn(run).numbers === numbers; run = run.parent)
      this.countsIn(run).taken.push(number);
    return number;
  }

  private recordFailure(begun: Begun, changes: readonly TransactionChange[], error: unknown): void {
    const wasConditional = changes.some(isConditional);
    const isRoundOfLoop = wasConditional && error instanceof AtollError && loopCodes.has(error.code);
    const content = contentOf(changes);
    const { number } = begun.step;
    if (error instanceof AtollError && error.code === 'precondition_failed')
      number?.owner.noteUnmetCondition(number, changes);
    if (!(error instanceof AtollError && isTransient(error)))
      return this.addFailure({ kind: 'rejection', step: begun.step, content, isRoundOfLoop, wasConditional });
    const failure: FailedWrite = { kind: 'write', ...begun, content, isRoundOfLoop, blockedCount: 0 };
    this.addFailure(failure);
    if (error.retryable) this.failedWrites.add(failure, begun.sent);
  }

  private nextName(...subject: readonly Json[]): string {
    return this.numbers ? this.newStep(canonicalText(subject)).name : '';
  }

  private newStep(subject: string): Step {
    const run = this.parts.runs.current;
    const { steps } = this.countsIn(run);
    const count = (steps.get(subject) ?? 0) + 1;
    steps.set(subject, count);
    return { name: `${prefixOf(run)}${subject} ${count}`, subject, run };
  }

  /** A retry skips the work of units that were given back. So only that work has numbers of its own. */
  private countsIn(run: Run | undefined): Counts {
    const { failover, sender } = this.parts;
    const counts = this.counts.get(run ?? this) ?? {
      steps: new Map<string, number>(),
      numbers:
        run && !needsUnits(run.work)
          ? this.countsIn(run.parent).numbers
          : new WriteNumbers(failover, sender, prefixOf(run)),
      taken: [],
    };
    this.counts.set(run ?? this, counts);
    return counts;
  }

  private checkOrder({ sent, sequence }: Begun): void {
    const isEarlier = (failure: FailedWrite) => failure.sequence < sequence && !isRepeated(failure.step.run);
    for (const change of sent) {
      const blocker = this.failedWrites.findBlocker(change, isEarlier);
      if (blocker === undefined) continue;
      blocker.blockedCount += 1;
      const cause = `the write of ${change.type} "${change.id}" was not sent, because an earlier write of this request to the same field has failed`;
      if (blocker.blockedCount > blockedWritesMax)
        throw invalidRequest(
          `${cause}. A loop must retry a failed write with the same values; to write new values, use a transaction function`,
        );
      const detail = `${cause}. Retry the failed writes in order, or retry the request`;
      throw new AtollError('unavailable', detail, { retryable: true });
    }
  }

  private addFailure(failure: Failure): void {
    getOrPut(this.failures, failure.step.subject, () => []).push(failure);
  }

  private takeFailed(subject: string, matches: (failure: Failure) => boolean): Failure | undefined {
    const failures = this.failures.get(subject) ?? [];
    const index = failures.findIndex((failure) => this.canTakeFrom(failure.step.run) && matches(failure));
    const [failure] = index < 0 ? [] : failures.splice(index, 1);
    if (failure?.kind === 'write') this.failedWrites.delete(failure);
    return failure;
  }

  private takeFailedBatch(key: string): FailedBatch['stored'] | undefined {
    const batch = this.failedBatches.get(key);
    const isOpen = (step: Step) =>
      this.canTakeFrom(step.run) && this.failures.get(step.subject)?.some((failure) => failure.step === step);
    if (!batch?.failed.some(isOpen)) return undefined;
    this.failedBatches.delete(key);
    return batch.stored;
  }

  /** A run that has ended leaves its failed steps to its caller, until it is repeated. */
  private canTakeFrom(run: Run | undefined): boolean {
    if (run === this.parts.runs.current) return true;
    return run !== undefined && !run.isRunning && !run.next && this.canTakeFrom(run.parent);
  }
}

function subjectTextOf({ subject, purpose }: Write): string {
  return canonicalText(purpose === undefined ? subject : [...subject, purpose]);
}

function prefixOf(run: Run | undefined): string {
  return (run && prefixes.get(run)) ?? '';
}

function needsUnits({ kind }: Work): boolean {
  return kind === 'take' || kind === 'reserve';
}

/**
 * Whether a later run makes the writes of this run again, in their order. One that has failed may not have.
 */
function isRepeated(run: Run | undefined): boolean {
  if (run === undefined) return false;
  let last = run;
  while (last.next) last = last.next;
  return (last !== run && !last.hasGivenUp) || isRepeated(run.parent);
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

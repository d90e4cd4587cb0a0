import type { TransactionChange } from '@atoll/api/types.js';
import { invalidRequest } from '../base/errors.js';
import { digestOf } from './request-ids.js';
import { warnOncePerCallSite } from '../base/warn-once.js';
import { innermostOf } from '../base/operations-of.js';
import type { Run, Runs } from './runs.js';

/**
 * Two such operations with equal arguments have twice the effect of one. So a region cannot notice that one
 * has the id of another.
 */
const relativeOperators: ReadonlySet<unknown> = new Set([
  ...['increment', 'spend', 'refund', 'splice'],
  ...['reserve', 'transfer'],
]);

/** A job or a stream can run for a long time. The check forgets the writes and calls at this limit. */
const usesMax = 10_000;
const listRead = 'list';
/** A list, a query or `readMany`: a retry can find fewer entities. */
const manyRead = 'many';
const examples = {
  transact: 'transact(key, `refund ${meeting.id}`, work)',
  take: 'take(`order ${order.id}`, units, steps)',
  withReservation: 'withReservation(`order ${order.id}`, units, steps)',
};
const advice = 'Give each write its own purpose: update(id, fields, { purpose: `refund ${meeting.id}` }).';
const guide = 'See "Handlers that are safe to repeat" in docs/guides/writing.md.';

/**
 * The sessions of a request share their uses: a list of one deployment can decide the calls of `newId` in
 * another.
 */
const usesOfRequests = new WeakMap<object, Map<string, Run | undefined>>();

/**
 * Warns if only the order of two steps of a request distinguishes them. A retry that skips one, or makes them
 * in another order, then gives one the id of the other.
 *
 * It does not use the names of the steps, so it also works without an idempotency key. A call that has failed
 * does not count, because the handler may repeat it.
 *
 * One case is an error: a request with a key has read many entities, and changes one field again and again.
 * It is probably a loop, whose retry finds fewer entities, and mistakes its first change for a stored one.
 */
export class PositionWarnings {
  /** What the request has done, each with the run that did it. */
  private readonly uses: Map<string, Run | undefined>;

  constructor(
    private readonly runs: Runs,
    private readonly hasKey: boolean,
  ) {
    this.uses = usesOfRequests.get(runs.request) ?? new Map<string, Run | undefined>();
    usesOfRequests.set(runs.request, this.uses);
  }

  /**
   * @param changes those of one command
   * @returns a function to call if the command fails
   * @throws AtollError `invalid_request`
   */
  checkWrite(changes: readonly TransactionChange[], purpose: string | undefined): () => void {
    // The other entities of a transaction distinguish it, as a purpose does.
    const entities =
      changes.length > 1 ? digestOf(changes.map(({ type, id }) => `${type}/${id}`).toSorted()) : '';
    const fields = new Map<string, string>();
    for (const { type, id, operations = [] } of changes)
      for (const operation of operations) {
        const { inner, keys } = innermostOf(operation);
        if (relativeOperators.has(inner['op']))
          fields.set(
            this.useOf([purpose ?? '', entities, type, id, operation.field, ...keys]),
            `${type}.${operation.field}`,
          );
      }
    const [, repeated] = [...fields].find(([use]) => this.has(use)) ?? [];
    if (repeated !== undefined && purpose === undefined && this.hasKey && this.has(manyRead))
      throw invalidRequest(
        `this request has read a list, a query or readMany, and changes ${repeated} of one entity twice without a purpose. Its retry could find fewer entities, and lose a change. ${advice} ${guide}`,
      );
    if (repeated !== undefined)
      warn(
        `A request changes ${repeated} of one entity twice, ${describePurpose(purpose)}. ` +
          'If its retry skips one change, or makes them in another order, a change can be lost or made twice. ' +
          advice,
      );
    const added = [...fields.keys()].filter((use) => !this.has(use));
    for (const use of added) this.add(use);
    return () => {
      for (const use of added) this.uses.delete(use);
    };
  }

  /**
   * @param names the partition key and purpose. Empty inside a run, which has the purpose
   * @returns a function to call if the call fails. It is not needed inside a run
   */
  checkCall(method: keyof typeof examples, ...names: readonly string[]): () => void {
    const use = this.useOf([method, ...names]);
    if (!this.has(use)) {
      this.add(use);
      // After a failure, the next call with this purpose is the retry. The client cannot detect that the
      // handler means a different item. So it warns only if an earlier call with this purpose has succeeded.
      return () => this.uses.delete(use);
    }
    warn(
      `A request calls ${method} twice, with the same purpose. ` +
        'If its retry skips one call, or makes them in another order, one call gets the result of the other. ' +
        `Give each call its own purpose: ${examples[method]}.`,
    );
    return () => undefined;
  }

  noteList(): void {
    if (!this.has(listRead)) this.add(listRead);
    this.noteReadOfMany();
  }

  noteReadOfMany(): void {
    if (!this.has(manyRead)) this.add(manyRead);
  }

  checkNewId(purpose: string): void {
    const use = this.useOf([purpose]);
    if (!this.has(use)) this.add(use);
    else if (this.has(listRead))
      warn(
        `A request that has read a query or a list calls newId() twice, ${describePurpose(purpose)}. ` +
          'If its retry finds other entities, it uses the same id for another one. ' +
          'Give each call its own purpose: newId(`copy of ${card.id}`).',
      );
  }

  private useOf(parts: readonly unknown[]): string {
    return `${pathOf(this.runs.current)}${JSON.stringify([this.runs.deployment, ...parts.map(String)])}`;
  }

  /** A branch of a failed run can continue while the next run does the same. */
  private has(use: string): boolean {
    return this.uses.has(use) && !isInFailed(this.uses.get(use)) && !isInFailed(this.runs.current);
  }

  private add(use: string): void {
    const { uses } = this;
    const currentRun = this.runs.current;
    if (isInFailed(currentRun)) return;
    if (uses.size === usesMax) for (const old of uses.keys()) if (old !== manyRead) uses.delete(old);
    uses.set(use, currentRun);
  }
}

/** What a run and those around it are for, without their counts. */
function pathOf(run: Run | undefined): string {
  return run ? `${pathOf(run.parent)}${JSON.stringify([run.deployment, run.work])}` : '';
}

function isInFailed(run: Run | undefined): boolean {
  return run !== undefined && (run.hasFailed || isInFailed(run.parent));
}

function describePurpose(purpose: string | undefined): string {
  return purpose ? 'with the same purpose' : 'without a purpose';
}

function warn(message: string): void {
  warnOncePerCallSite('ATOLL_MISSING_PURPOSE', `${message} ${guide}`);
}

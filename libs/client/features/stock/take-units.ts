/**
 * A checkout takes the units of several counters, all or none, and then does its work. No transaction spans
 * these counters. The process can die after any write, and a retry can run beside the first attempt, in
 * another region. Still, units must not be given back while an attempt sells them.
 *
 * So each step is a write whose id every attempt derives again, and an attempt looks for the writes of the
 * others. In this example, a cup arrives while two attempts take tea and a cup:
 *
 * ```
 *   attempt A                                attempt B
 *   spend tea
 *   spend cup: not enough                    spend tea: a replay
 *                        (a cup arrives)     spend cup
 *                                            no announcement, no return: do the work
 *   announce the shortage in every region
 *   spend cup again: B's spend is found
 *   decide "keep", do the work
 * ```
 *
 * A announces before it looks for spends again, and B spends before it looks for an announcement. As in
 * Dekker's algorithm, at least one of them sees the other. An attempt that knows of an announcement proposes
 * to keep or to return the units, and one region stores the first proposal. All paths are:
 *
 * ```
 *                  no announcement
 *   spend 1, 2, … ─────────────────────────────────────▶ work ──▶ done
 *     │         └── an announcement ──┐          keep ┌───┘│ a declared rejection
 *     ▼ not enough                    ▼               │    ▼
 *   announce ──▶ spend the rest ──▶ decide ───────────┴─▶ return 1, 2, … ──▶ failed
 * ```
 *
 * Further rules:
 * - Spend 1 and return 1 come before the others. The note of a return has the failure. A deleted entity gets
 *   no return, even if it was created again.
 * - Announcements and proposals go to the first item that exists. Attempts can differ on that, if an item is
 *   deleted and created again. So each reads the proposals of all items after it has stored its own, and acts
 *   only if they agree.
 * - A retry must take the same units, because the first attempt may have sold them. The ids of part 1 do not
 *   depend on the units, and the note of each spend has a digest of all units.
 */
import type { WriteResult, WriteStatus } from '@atoll/api/types.js';
import { messageOf } from '@atoll/core/errors.js';
import { AtollError, invalidRequest, OutcomeUnknown, RequestRejected } from '../../base/errors.js';
import { digestOf } from '../../request/request-ids.js';
import { checkedOptions } from '../../base/check-arguments.js';
import { attemptWork, checkSteps, type UnitSteps } from './attempt-work.js';
import {
  checkKeyAge,
  checkPurpose,
  failureIn,
  findWrite,
  isNoteOfFailure,
  noteOf,
  otherUnits,
} from './earlier-attempt.js';
import type { SendOptions } from '../../session/session-calls.js';
import type { SessionContext } from '../../session/session-context.js';

/** Units of a bounded counter, for example of a stock item. */
export interface Units {
  readonly type: string;
  readonly id: string;
  readonly field: string;
  /** A whole number above 0. */
  readonly by: number;
}

export const unitNames = ['type', 'id', 'field', 'by'] satisfies (keyof Units)[];

type Step = 'spend' | 'announce' | 'decide' | 'return';

/** All units of one counter, with the mutation ids that a retried request derives again. */
interface Part extends Units {
  readonly ids: Readonly<Record<Step, string>>;
  /** The note of the writes that take the units. */
  readonly note: string;
}

interface Taken extends Part {
  readonly isByEarlierAttempt: boolean;
  /** A region that has the spend. */
  readonly storedIn: string;
  /** Unknown if only a lookup has found the spend. */
  readonly result?: SpendResult;
}

/**
 * `seen` is the entity's version after the spend. A region rejects the return after a delete that this
 * version does not include. With the token `session`, a region accepts or rejects the return only after it
 * has applied the spend.
 */
type SpendResult = Pick<WriteResult, 'seen' | 'session'>;

/** An error: the units were not taken. */
type Spent = Taken | AtollError;

/**
 * Time for a region to receive the earlier writes of the request. A partitioned region then continues without
 * them.
 */
const catchUpMillis = 1_000;

/** See `Session.take`. */
export async function takeUnits<T>(
  context: SessionContext,
  purpose: string,
  units: readonly Units[],
  steps: UnitSteps<T>,
): Promise<T> {
  checkPurpose(purpose);
  if (!Array.isArray(units)) throw invalidRequest('take: expected an array of units');
  checkSteps('take', steps, ['work', 'isRejection']);
  const listed = unitsByCounter(units);
  const digest = digestOf(listed.map(([counter, { by }]) => [counter, by]));
  const note = `units taken for ${purpose} (${digest})`;
  const partsOf = (step: string) =>
    listed.map(([counter, unit], index): Part => {
      const idOf = (name: Step) =>
        context.steps.mutationId(`${step} ${name} ${index === 0 ? 'first' : counter}`);
      const ids = {
        spend: idOf('spend'),
        // One lookup finds the announcement, whichever item has it.
        announce: context.steps.mutationId(`${step} announce first`),
        decide: idOf('decide'),
        return: idOf('return'),
      };
      return { ...unit, ids, note };
    });
  return context.steps.run({ kind: 'take', purpose, content: digest }, async (step, storedNothing) => {
    context.warnings?.checkCall('take');
    const taken = await takeParts(context, purpose, partsOf(step), storedNothing);
    const outcome = await attemptWork(purpose, steps);
    if (outcome.kind === 'done') return outcome.result;
    // Also without a key, lost units are better than units that are sold twice.
    if (outcome.kind === 'unknown') throw outcome.error;
    throw await giveBack(context, taken, outcome.error);
  });
}

async function takeParts(
  context: SessionContext,
  purpose: string,
  parts: readonly Part[],
  storedNothing: () => void,
): Promise<readonly Taken[]> {
  const [first] = parts;
  if (first === undefined) return [];
  await checkKeyAge(context.failover, first.ids.spend);

  const { earlier, silentCount } = await findAny(context, parts.length > 1 ? [first] : [], 'spend');
  const soldOut = silentCount > 0 ? await findSoldOut(context, parts) : undefined;
  const spent = soldOut ? [soldOut] : await spendAll(context, purpose, first, parts.slice(1));
  const rejection = rejectionAmong(spent);
  if (rejection?.code === 'mutation_reused') throw otherUnits(purpose, rejection);
  if (spent[0] instanceof AtollError) {
    storedNothing();
    throw spent[0];
  }
  // A partitioned region does not report a retry as replayed. A region that does not respond may have the
  // earlier spend.
  const mayBeRetry =
    earlier !== undefined || silentCount > 0 || takenAmong(spent).some((part) => part.isByEarlierAttempt);
  return holdAllOrNone(context, first, parts, { spent, mayBeRetry }).catch(failWithUnits(purpose));
}

/** Replaces `client_closed` once units are taken, because that error says that nothing is stored. */
function failWithUnits(purpose: string): (error: unknown) => never {
  return (error) => {
    if (!(error instanceof AtollError) || error.code !== 'client_closed') throw error;
    throw new OutcomeUnknown(purpose, error, 'The client was closed, and the units stay taken');
  };
}

/** Ends if the first part is rejected. */
async function spendAll(
  context: SessionContext,
  purpose: string,
  first: Part,
  others: readonly Part[],
): Promise<readonly Spent[]> {
  const taken = await spend(context, first, { holdsUnits: false });
  if (taken instanceof AtollError) return [taken];
  const spending = Promise.all(others.map((part) => spend(context, part)));
  return [taken, ...(await spending.catch(failWithUnits(purpose)))];
}

/**
 * Resolves if the request holds all units, and no attempt can return them for a shortage.
 *
 * @throws the failure of the request, as `giveBack` returns it
 */
async function holdAllOrNone(
  context: SessionContext,
  first: Part,
  parts: readonly Part[],
  { spent, mayBeRetry }: { readonly spent: readonly Spent[]; readonly mayBeRetry: boolean },
): Promise<readonly Taken[]> {
  const rejection = rejectionAmong(spent);
  const taken = takenAmong(spent);
  if (rejection && (rejection.retryable || !context.sender.canBeRetried))
    throw await giveBack(context, taken, rejection);
  const [{ earlier: returned }, announced] = await Promise.all([
    // If the first item was deleted, only the others have a return.
    findAny(context, mayBeRetry ? parts : [first], 'return'),
    findAny(context, parts.length > 1 ? [first] : [], 'announce'),
  ]);
  if (returned) throw await giveBack(context, taken, failureIn(returned.note));
  const { names } = context.failover;
  if (!rejection && !announced.earlier && announced.silentCount < names.length) return taken;

  // The announcement is written through every region. So while one region's link to the leader is cut, a
  // `take` with a key that finds too few units of a strong type fails with `unavailable`.
  if (rejection)
    for (const region of names)
      await storeNote(context, parts, { step: 'announce', region, note: `not all ${first.note}` });
  const spentAgain = await Promise.all(
    parts.map(async (part) => taken.find(({ ids }) => ids === part.ids) ?? spend(context, part)),
  );
  const failure = await decide(context, first, parts, rejectionAmong(spentAgain));
  if (failure) throw await giveBack(context, takenAmong(spentAgain), failure);
  return takenAmong(spentAgain);
}

/**
 * Proposes to fail with the rejection, or without one to keep the units. Returns the failure of the first
 * proposal.
 */
async function decide(
  context: SessionContext,
  first: Part,
  parts: readonly Part[],
  rejection: AtollError | undefined,
): Promise<AtollError | undefined> {
  if (rejection?.retryable) throw rejection;
  const region = context.failover.names.reduce((a, b) => (a < b ? a : b));
  const note = rejection ? noteOf(rejection) : `all ${first.note}`;
  const notes = await storeNote(context, parts, { step: 'decide', region, note });
  // An erasure removes the note of a proposal.
  if (notes.includes(null) || new Set(notes.map(isNoteOfFailure)).size > 1) {
    const detail =
      'an item was erased or created again during the request; the units stay taken, because another attempt may have sold them';
    throw new AtollError('precondition_failed', detail, { retryable: false });
  }
  const failed = notes.find(isNoteOfFailure);
  return failed ? (rejection ?? failureIn(failed)) : undefined;
}

/**
 * Stores a write without operations in one region, for the first item that exists. Returns the notes that the
 * region has for this step, of all items. Each is that of the first attempt.
 *
 * @throws AtollError `precondition_failed` if no item exists; otherwise `unavailable`, and the units stay
 *   taken
 */
async function storeNote(
  context: SessionContext,
  parts: readonly Part[],
  { step, region, note }: { readonly step: Step; readonly region: string; readonly note: string },
): Promise<readonly (string | null)[]> {
  const options = { onlyRegion: region, maxWaitMillis: catchUpMillis, failsFast: true };
  for (const { type, id, ids } of parts) {
    const [entity, mutationId] = [{ type, id }, ids[step]];
    const otherIds = parts.map((part) => part.ids[step]).filter((other) => other !== mutationId);
    try {
      const { statuses } = await context.write([{ type, id }], options, async (client, call) => {
        const change = { operations: [], note };
        const { session } = await client.change(entity, change, { ...call, mutationId, ifMatch: '*' });
        // The leader of a strong type can respond before this region has the write.
        await client.read(entity, { ...call, session, consistency: 'session' });
        const statusOf = (one: string) => client.writeStatus(one, { signal: call.signal });
        const others = otherIds.map(async (other) => {
          const status = await statusOf(other).catch(ignore('write_not_found'));
          // A discarded write has no note, and no attempt has acted on it.
          return status?.state === 'discarded' ? undefined : status;
        });
        return { session, statuses: await Promise.all([statusOf(mutationId), ...others]) };
      });
      return statuses.flatMap((status) => (status ? [status.note] : []));
    } catch (cause) {
      // A later item has the announcement.
      if (cause instanceof AtollError && cause.code === 'mutation_reused') continue;
      // A partitioned region may not have received the entity, which is no delete.
      const { result } = await context.read(type, {}, (client, call) => client.read(entity, call));
      const detail = `the units stay taken until the request is retried, because ${region} did not store its outcome: ${messageOf(cause)}`;
      if (result.value !== null) throw new AtollError('unavailable', detail, { retryable: true, cause });
    }
  }
  throw new AtollError('precondition_failed', 'the items were deleted during the request', {
    retryable: false,
  });
}

function takenAmong(spent: readonly Spent[]): readonly Taken[] {
  return spent.filter((one): one is Taken => !(one instanceof AtollError));
}

/** Prefers the errors after which no units may be given back. */
function rejectionAmong(spent: readonly Spent[]): AtollError | undefined {
  const errors = spent.filter((one) => one instanceof AtollError);
  return (
    errors.find(({ code }) => code === 'mutation_reused') ??
    errors.find(({ retryable }) => retryable) ??
    errors[0]
  );
}

/**
 * Groups the units by counter. The result has a fixed order, because the order of the list can differ when
 * the request is retried.
 */
function unitsByCounter(units: readonly Units[]): readonly (readonly [string, Units])[] {
  const counters = new Map<string, Units>();
  for (const given of units) {
    const unit = checkedOptions(given, unitNames);
    const counter = `${unit.type}/${unit.id}/${unit.field}`;
    if (!Number.isSafeInteger(unit.by) || unit.by < 1) {
      const detail = `units of ${counter}: expected a whole number above 0, got ${JSON.stringify(unit.by)}`;
      throw new AtollError('invalid_request', detail, { retryable: false });
    }
    counters.set(counter, { ...unit, by: unit.by + (counters.get(counter)?.by ?? 0) });
  }
  return [...counters].toSorted(([a], [b]) => (a < b ? -1 : 1));
}

/**
 * While a region is down, a request keeps its first units when others are rejected (see `findSpend`). So it
 * takes none if an item is sold out.
 *
 * @returns the error `insufficient_escrow` in that case
 */
async function findSoldOut(context: SessionContext, parts: readonly Part[]): Promise<AtollError | undefined> {
  const types = await context.client.types.fresh();
  const isSoldOut = async ({ type, id, field, by }: Part): Promise<boolean> => {
    const declared = types.find(({ name }) => name === type);
    const { min } = (declared?.fields[field]?.policy ?? {}) as { readonly min?: number };
    if (min === undefined) return false;
    const level = declared?.consistency === 'strong' ? ({ consistency: 'strong' } as const) : {};
    const { result } = await context.read(type, level, (region, call) => region.read({ type, id }, call));
    const counter = result.value?.[field] as { readonly value: number } | undefined;
    return (counter?.value ?? 0) - by < min;
  };
  const part = parts[(await Promise.all(parts.map(isSoldOut))).indexOf(true)];
  if (part === undefined || (await findAny(context, parts, 'spend')).earlier !== undefined) return undefined;
  const detail = `${part.field} of ${part.type}/${part.id} has fewer than ${part.by} units left`;
  return new AtollError('insufficient_escrow', detail, { retryable: false });
}

/**
 * The first of these writes that an earlier attempt has made. `silentCount`: regions that have not responded.
 */
async function findAny(
  { sender, failover }: SessionContext,
  parts: readonly Part[],
  step: Step,
): Promise<{ readonly earlier: WriteStatus | undefined; readonly silentCount: number }> {
  const mutationIds = parts.map(({ ids }) => ids[step]);
  const found = sender.canBeRetried
    ? await Promise.all(mutationIds.map((id) => findWrite(failover, id)))
    : [];
  return {
    earlier: found.find(({ earlier }) => earlier !== undefined)?.earlier,
    silentCount: new Set(found.flatMap(({ silent }) => silent)).size,
  };
}

interface SpendOptions {
  /** The request has taken other units, which a rejection would give back. */
  readonly holdsUnits: boolean;
}

async function spend(
  context: SessionContext,
  part: Part,
  options: SpendOptions = { holdsUnits: true },
): Promise<Spent> {
  let taken: Taken;
  try {
    const result = await write(context, part, 'spend', part.note);
    taken = { ...part, isByEarlierAttempt: result.replayed, storedIn: result.region, result };
  } catch (error) {
    if (!(error instanceof AtollError)) throw error;
    if (!context.sender.canBeRetried || error.retryable || isRejectedEverywhere(error)) return error;
    if (!options.holdsUnits && error.code !== 'insufficient_escrow') return error;
    return findSpend(context, part, options, error);
  }
  return taken.isByEarlierAttempt ? findSpend(context, part, options, taken) : taken;
}

/**
 * Asks all regions whether another attempt took the units. The region that rejected them may not have
 * received that write.
 *
 * @param own the outcome of this attempt's spend
 */
async function findSpend(
  context: SessionContext,
  part: Part,
  { holdsUnits }: SpendOptions,
  own: Spent,
): Promise<Spent> {
  const { earlier, silent } = await findWrite(context.failover, part.ids.spend);
  if (earlier !== undefined && earlier.note !== part.note)
    return new AtollError('mutation_reused', 'an earlier attempt took other units', { retryable: false });
  if (!(own instanceof AtollError)) return own;
  if (earlier !== undefined) return { ...part, isByEarlierAttempt: true, storedIn: earlier.region };
  if (!holdsUnits || silent.length === 0) return own;
  // An earlier attempt may have taken all units there and done the work, even if no other region has an event
  // of it.
  const detail = `it is unknown whether an earlier attempt of the request took ${part.by} of ${part.type}/${part.id} in ${silent.join(' or ')}, which does not respond`;
  return new AtollError('unavailable', detail, { retryable: true, cause: own });
}

/** Whether no other region can have accepted the write. The leader of a strong type names no `regions`. */
function isRejectedEverywhere(error: AtollError): boolean {
  if (error.code !== 'insufficient_escrow') return error.code === 'mutation_reused';
  return error instanceof RequestRejected && !('regions' in error.problem);
}

/**
 * Gives units back, unless the failure is transient: the work may have been done then, and the units stay
 * taken until the request is retried.
 *
 * @returns the error to throw
 */
async function giveBack(
  context: SessionContext,
  parts: readonly Taken[],
  failure: unknown,
): Promise<unknown> {
  if (failure instanceof AtollError && failure.retryable && context.sender.canBeRetried) return failure;
  const errors = new Map<Taken, unknown>();
  const returnAll = (some: readonly Taken[]) =>
    Promise.all(
      some.map((part) =>
        returnPart(context, part, noteOf(failure)).catch((error: unknown) => errors.set(part, error)),
      ),
    );
  await returnAll(parts.slice(0, 1));
  // An attempt that has found no earlier spend looks only for return 1. So if that return fails, the others
  // wait too.
  const waitsForRetry = errors.size > 0 && context.sender.canBeRetried;
  if (!waitsForRetry) await returnAll(parts.slice(1));
  if (errors.size === 0) return failure;
  const [cause] = errors.values();
  const stillTaken = waitsForRetry ? parts : parts.filter((part) => errors.has(part));
  const taken = stillTaken.map(({ type, id, by }) => `${by} of ${type}/${id}`).join(', ');
  const until = context.sender.canBeRetried
    ? ' until the request is retried with the same idempotency key'
    : '';
  const detail = `not all units could be given back (${taken}). They stay taken${until}. The request failed with: ${messageOf(failure)}`;
  return new AtollError('unavailable', detail, { retryable: context.sender.canBeRetried, cause });
}

/** Returns the units of one counter, unless its entity was deleted after the spend. */
async function returnPart(context: SessionContext, part: Taken, note: string): Promise<void> {
  const refund = (options: StepOptions) =>
    write(context, part, 'return', note, { ...options, waitsForRoom: true }).catch(
      ignore('precondition_failed'),
    );
  if (await refund({ seen: part.result?.seen ?? {} })) return;
  // A region also rejects the return if it has not applied the entity's events. Without `seen`, it also
  // rejects it after a delete that preceded the spend. So ask the region that has the spend. A replay of the
  // spend returns its result.
  const there = { onlyRegion: part.storedIn, isIndependent: true, waitsForRoom: true };
  const { seen, session } = part.result ?? (await write(context, part, 'spend', part.note, there));
  await refund({ ...there, seen, session });
}

function ignore(code: AtollError['code']): (error: unknown) => undefined {
  return (error) => {
    if (!(error instanceof AtollError) || error.code !== code) throw error;
  };
}

type StepOptions = Pick<SendOptions, 'onlyRegion' | 'isIndependent' | 'waitsForRoom'> & Partial<SpendResult>;

async function write(
  context: SessionContext,
  { type, id, field, by, ids }: Part,
  step: 'spend' | 'return',
  note: string,
  { seen, session, ...options }: StepOptions = {},
): Promise<WriteResult> {
  const op = step === 'spend' ? 'spend' : 'refund';
  const ifMatch = op === 'spend' ? undefined : '*';
  const change = { operations: [{ field, op, by }], note };
  const conditions = seen && { seen };
  return context.write([{ type, id }], options, (region, call) =>
    region.change({ type, id }, change, {
      ...call,
      session: session ?? call.session,
      mutationId: ids[step],
      ifMatch,
      conditions,
    }),
  );
}

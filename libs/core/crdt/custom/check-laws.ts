import { emptyVector } from '../../clocks/version-vector.js';
import type { Actor, Dot } from '../../clocks/dot.js';
import { canonicalText } from '../../encoding/canonical-json.js';
import type { Json } from '../../encoding/json.js';
import { parseJson } from '../../encoding/parse-json.js';
import { messageOf } from '../../errors.js';
import { needsRebuild, type AnyPolicy, type Operation, type StampedChange } from '../policy.js';

/**
 * - `samples`: no sample operation was accepted, so nothing was checked.
 * - `deterministic`: a function returned two results for the same arguments.
 * - `pure`: a function changed its arguments.
 * - `convergent`: two orders of concurrent changes led to two states.
 * - `codec`: a state or a change differs after it was encoded and decoded.
 * - `total`: a function threw, or peers would reject a change that `decide` returned.
 */
export type Law = 'samples' | 'deterministic' | 'pure' | 'convergent' | 'codec' | 'total';

export interface LawViolation {
  readonly law: Law;
  readonly detail: string;
  /** The history that breaks the law. */
  readonly example: Json;
}

/** Enough to try every pair of about ten sample operations, in well below a second. */
const historyCount = 400;

/**
 * Searches for counter-examples to the laws of merge policies. It generates histories in which up to three regions execute
 * sample operations concurrently, after a common prefix. The same samples always give the same result.
 *
 * @returns for each broken law the violation with the shortest example. An empty result is no proof.
 */
export function checkLaws(policy: AnyPolicy, samples: readonly Operation[]): readonly LawViolation[] {
  const violations = new Map<Law, LawViolation>();
  const draw = randomBelow(samples.length);
  let accepted = 0;
  for (let count = 0; count < historyCount && samples.length > 0; count += 1) {
    const drawUpTo = (lengthMax: number): readonly Operation[] =>
      Array.from({ length: draw(lengthMax + 1) }, () => samples[draw(samples.length)] as Operation);
    const history = { prefix: drawUpTo(3), branches: [drawUpTo(2), drawUpTo(2), drawUpTo(1)] };
    const result = checkHistory(policy, history);
    accepted += result.accepted;
    for (const violation of result.violations) {
      const known = violations.get(violation.law);
      if (known === undefined || sizeOf(violation) < sizeOf(known)) violations.set(violation.law, violation);
    }
  }
  if (accepted === 0 && violations.size === 0) {
    const detail = 'No sample operation was accepted. Add samples that are valid for a new field.';
    return [{ law: 'samples', detail, example: samples }];
  }
  return [...violations.values()];
}

function sizeOf({ example }: LawViolation): number {
  return canonicalText(example).length;
}

interface History {
  /** Operations that all regions have seen. */
  readonly prefix: readonly Operation[];
  /** Concurrent operations, per region. */
  readonly branches: readonly (readonly Operation[])[];
}

interface HistoryResult {
  readonly accepted: number;
  readonly violations: readonly LawViolation[];
}

/** One accepted operation. */
interface Step {
  readonly operation: Operation;
  readonly stamped: StampedChange<unknown>;
}

function checkHistory(policy: AnyPolicy, history: History): HistoryResult {
  const violations: LawViolation[] = [];
  const report: Report = (law, detail, more = {}) => {
    violations.push({ law, detail, example: { ...more, ...(history as unknown as Record<string, Json>) } });
  };
  try {
    const prefix = execute(policy, policy.initial(), { actor: 'a~1', operations: history.prefix, report });
    const branches = history.branches.map((operations, at) => {
      const branch = { actor: `${'bcd'.charAt(at)}~1`, operations, report, known: prefix.steps };
      return execute(policy, prefix.state, branch);
    });
    checkOrders(policy, { start: prefix.state, branches: branches.map(({ steps }) => steps), report });
    for (const { state } of [prefix, ...branches]) checkCodec(policy, state, report);
    const accepted = [prefix, ...branches].reduce((sum, { steps }) => sum + steps.length, 0);
    return { accepted, violations };
  } catch (thrown) {
    report('total', `A function threw: ${messageOf(thrown)}`);
    return { accepted: 1, violations };
  }
}

type Report = (law: Law, detail: string, more?: Record<string, Json>) => void;

interface Branch {
  readonly actor: Actor;
  readonly operations: readonly Operation[];
  readonly known?: readonly Step[];
  readonly report: Report;
}

/** Executes the operations of one region in order. Rejected operations have no effect. */
function execute(
  policy: AnyPolicy,
  from: unknown,
  { actor, operations, known = [], report }: Branch,
): { readonly state: unknown; readonly steps: readonly Step[] } {
  let state = from;
  const steps: Step[] = [];
  for (const operation of operations) {
    const dot = { actor, seq: steps.length + 1 };
    const time = { wallMillis: known.length + steps.length + 1, counter: 0, actor };
    const before = textOf(policy, state);
    const sent = canonicalText(operation);
    const stamp = { dot, time, hasObserved: true };
    const decided = policy.decide(state, operation, stamp);
    const again = policy.decide(state, operation, stamp);
    if (canonicalText(decided as unknown as Json) !== canonicalText(again as unknown as Json)) {
      report('deterministic', 'decide returned two results for the same arguments.', { operation });
    }
    if (textOf(policy, state) !== before || canonicalText(operation) !== sent) {
      report('pure', 'decide changed its arguments.', { operation });
    }
    if (decided.kind === 'rejected') continue;
    const change = readBack(policy, decided.change, report);
    const step = { operation, stamped: stamped(change, { dot, time, known: [...known, ...steps] }) };
    state = applied(policy, state, step, report);
    steps.push(step);
  }
  return { state, steps };
}

function readBack(policy: AnyPolicy, change: unknown, report: Report): unknown {
  const written = canonicalText(policy.writeChange(change));
  const read: unknown = policy.readChange(parseJson(written) as Json);
  if (read === undefined) {
    report('total', 'Peers would reject a change that decide returned.', { change: written });
    return change;
  }
  if (canonicalText(policy.writeChange(read)) !== written) {
    report('codec', 'A change differs after it was encoded and decoded.', { change: written });
  }
  return read;
}

interface KnownSteps {
  readonly dot: Dot;
  readonly time: StampedChange<unknown>['time'];
  readonly known: readonly Step[];
}

function stamped(change: unknown, { dot, time, known }: KnownSteps): StampedChange<unknown> {
  const dots = new Set(
    [dot, ...known.map((step) => step.stamped.dot)].map(({ actor, seq }) => `${actor}:${seq}`),
  );
  const covers = ({ actor, seq }: Dot): boolean => dots.has(`${actor}:${seq}`);
  return {
    change,
    dot,
    time,
    event: { dot, time, context: emptyVector },
    covers,
    everyAttemptCovers: covers,
    observes: covers,
    canonicalDotOf: (same) => same,
    isEffective: true,
    role: 'canonical',
  };
}

function applied(policy: AnyPolicy, state: unknown, { operation, stamped }: Step, report: Report): unknown {
  const before = textOf(policy, state);
  const change = canonicalText(policy.writeChange(stamped.change));
  const next: unknown = policy.apply(state, stamped);
  const again: unknown = policy.apply(state, stamped);
  if (textOf(policy, state) !== before || canonicalText(policy.writeChange(stamped.change)) !== change) {
    report('pure', 'apply changed its arguments.', { operation });
  }
  if (next === needsRebuild || again === needsRebuild) return state;
  if (textOf(policy, next) !== textOf(policy, again)) {
    report('deterministic', 'apply returned two results for the same arguments.', { operation });
  }
  return next;
}

interface Orders {
  readonly start: unknown;
  readonly branches: readonly (readonly Step[])[];
  readonly report: Report;
}

/** Applies the branches one after another in every order, and once interleaved. Each of these is a causal order. */
function checkOrders(policy: AnyPolicy, { start, branches, report }: Orders): void {
  const outcomes = new Map<string, readonly Step[]>();
  for (const order of [...permutations(branches).map((order) => order.flat()), interleave(branches)]) {
    let state = start;
    for (const step of order) state = applied(policy, state, step, report);
    outcomes.set(textOf(policy, state), order);
  }
  const [one, other] = [...outcomes];
  if (one === undefined || other === undefined) return;
  const arrivals = ([, order]: readonly [string, readonly Step[]]): Json =>
    order.map(({ operation }) => operation);
  report('convergent', 'Two orders of arrival led to two states.', {
    orders: [arrivals(one), arrivals(other)],
    states: [parseJson(one[0]) as Json, parseJson(other[0]) as Json],
  });
}

function permutations<T>(items: readonly T[]): readonly (readonly T[])[] {
  if (items.length < 2) return [items];
  return items.flatMap((first, at) => permutations(items.toSpliced(at, 1)).map((rest) => [first, ...rest]));
}

function interleave<T>(lists: readonly (readonly T[])[]): readonly T[] {
  const longest = Math.max(0, ...lists.map((list) => list.length));
  return Array.from({ length: longest }, (_, at) => lists.flatMap((list) => list.slice(at, at + 1))).flat();
}

function checkCodec(policy: AnyPolicy, state: unknown, report: Report): void {
  const text = textOf(policy, state);
  const read: unknown = policy.decode(parseJson(text) as Json);
  if (textOf(policy, read) === text && shown(policy, read) === shown(policy, state)) return;
  report('codec', 'A state differs after it was encoded and decoded.', { state: text });
}

function textOf(policy: AnyPolicy, state: unknown): string {
  return canonicalText(policy.encode(state));
}

function shown(policy: AnyPolicy, state: unknown): string {
  return canonicalText(policy.value(state));
}

/** Reproducible pseudo-random integers below a bound (Lehmer, MINSTD). */
function randomBelow(seed: number): (below: number) => number {
  let last = (seed % 2_147_483_646) + 1;
  return (below) => {
    last = (last * 48_271) % 2_147_483_647;
    return Math.floor((last / 2_147_483_647) * below);
  };
}

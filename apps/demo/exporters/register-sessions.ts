import type { Json, JsonObject } from '@atoll/core/encoding/json.js';
import { fieldModels, placeOf, writtenValue } from '../history/field-model.js';
import { partsOf, type OperationLine, type Part } from '../history/history-line.js';
import { stableText } from '../history/stable-json.js';

/** Which operations form a session for the checker. */
export type SessionRule =
  /** Operations that share a chain of session tokens. Each operation without a token is a session by itself. */
  | 'token'
  /** All operations of one sequential client. */
  | 'process';

/** A read or write of one register. */
export interface RegisterStep {
  readonly kind: 'read' | 'write';
  /** From 1. */
  readonly register: number;
  /** From 1, unique in the whole history; 0 is the initial value. */
  readonly value: number;
}

interface RegisterTransaction {
  readonly steps: readonly RegisterStep[];
  /** `false` for a failed write, whose value must not be read. */
  readonly committed: boolean;
}

export interface RegisterSessions {
  /** Transactions of each session in order of invocation. */
  readonly sessions: readonly (readonly RegisterTransaction[])[];
  readonly registers: number;
  /** Operations that concern no register, or whose outcome is unknown and whose value was never read. */
  readonly discarded: number;
}

/**
 * Converts the registers of a history to sessions of transactions. A successful compare-and-set is a read and a write in one transaction; one whose
 * condition did not hold is left out. A write of unknown outcome counts as committed if its value was read.
 */
export function registerSessions(operations: readonly OperationLine[], rule: SessionRule): RegisterSessions {
  const models = fieldModels(operations);
  const isRegister = (part: Part): boolean => models.get(placeOf(part)) === 'register';
  const numbers = new Numbers();
  const seen = valuesRead(operations, isRegister);
  const sessions = new Map<string, RegisterTransaction[]>();
  let discarded = 0;
  const inOrder = operations.toSorted((a, b) => (BigInt(a.invoked) < BigInt(b.invoked) ? -1 : 1));
  for (const [at, line] of inOrder.entries()) {
    const parts = partsOf(line).filter(isRegister);
    const wasSeen = parts.some((part) => part.kind !== 'read' && seen.has(valueKey(part)));
    const isDone = line.outcome === 'ok' || (line.outcome === 'unknown' && wasSeen);
    // Skipped operations take no numbers.
    const isKnown = isDone || line.outcome === 'fail';
    const steps = isKnown ? parts.flatMap((part) => stepsOf(part, numbers, isDone)) : [];
    if (steps.length === 0) {
      discarded += 1;
      continue;
    }
    const name = sessionName(line, rule, at);
    const session = sessions.get(name) ?? [];
    session.push({ steps, committed: isDone });
    sessions.set(name, session);
  }
  return { sessions: [...sessions.values()], registers: numbers.registers(), discarded };
}

/** A write without a response is a session by itself: nothing is ordered after it. */
function sessionName({ session, process, outcome }: OperationLine, rule: SessionRule, at: number): string {
  if (outcome !== 'ok') return `alone ${at}`;
  if (rule === 'process') return `process ${process}`;
  return session === null ? `alone ${at}` : `session ${session}`;
}

function valueKey(part: Part): string {
  return `${placeOf(part)}\n${stableText(writtenValue(part))}`;
}

function valuesRead(
  operations: readonly OperationLine[],
  isRegister: (part: Part) => boolean,
): ReadonlySet<string> {
  const reads = operations
    .filter(({ outcome }) => outcome === 'ok')
    .flatMap(partsOf)
    .filter((part) => part.kind === 'read' && isRegister(part));
  return new Set(reads.map((part) => `${placeOf(part)}\n${stableText(part.output)}`));
}

/** Of a failed operation only the writes are exported, so that a checker can find a read of their values. */
function stepsOf(part: Part, numbers: Numbers, isDone: boolean): readonly RegisterStep[] {
  const register = numbers.register(placeOf(part));
  const step = (kind: 'read' | 'write', value: Json): RegisterStep => ({
    kind,
    register,
    value: numbers.value(placeOf(part), value),
  });
  if (part.kind === 'read') return isDone ? [step('read', part.output)] : [];
  const write = step('write', writtenValue(part));
  if (part.kind !== 'cas' || !isDone) return [write];
  return [step('read', (part.input as JsonObject)['expected'] ?? null), write];
}

/** Numbers registers and values in order of appearance. */
class Numbers {
  private readonly registerNumbers = new Map<string, number>();
  private readonly values = new Map<string, number>();

  register(place: string): number {
    return numberOf(this.registerNumbers, place);
  }

  value(place: string, value: Json): number {
    return value === null ? 0 : numberOf(this.values, `${place}\n${stableText(value)}`);
  }

  registers(): number {
    return this.registerNumbers.size;
  }
}

function numberOf(numbers: Map<string, number>, name: string): number {
  const number = numbers.get(name) ?? numbers.size + 1;
  numbers.set(name, number);
  return number;
}

import type { Json, JsonObject } from '@atoll/core/encoding/json.js';
import { fieldModels, placeOf, writtenValue } from '../history/field-model.js';
import { partsOf, type OperationLine, type Part } from '../history/history-line.js';
import { stableText } from '../history/stable-json.js';
import type { Exported } from './exported.js';

type MicroOperation = readonly ['r' | 'w', string, Json];

interface ElleOperation {
  readonly type: 'invoke' | 'ok' | 'fail' | 'info';
  readonly f: 'txn';
  readonly value: readonly MicroOperation[];
  readonly process: number;
  /** Nanoseconds. */
  readonly time: bigint;
}

/**
 * The input of `elle-cli --model rw-register`: one array of
 * `{"index", "type", "f":"txn", "value":[["w","x/1/f","v"],["r","x/1/f",null]], "process", "time"}`, with an invocation and a completion per
 * operation, in order of time. `info` is an unknown outcome. A compare-and-set is a read and a write in one transaction.
 */
export function toElle(operations: readonly OperationLine[]): Exported {
  const models = fieldModels(operations);
  const processes = new Processes(operations);
  const end = momentAfter(operations);
  const events: ElleOperation[] = [];
  let discarded = 0;
  for (const line of operations.toSorted((a, b) => (BigInt(a.invoked) < BigInt(b.invoked) ? -1 : 1))) {
    const parts = partsOf(line).filter((part) => models.get(placeOf(part)) === 'register');
    if (parts.length === 0) {
      discarded += 1;
      continue;
    }
    const process = processes.of(line);
    const requested = parts.flatMap((part) => microOperations(part, false));
    const completed =
      line.outcome === 'ok' ? parts.flatMap((part) => microOperations(part, true)) : requested;
    const type = ({ ok: 'ok', fail: 'fail', unknown: 'info' } as const)[line.outcome];
    events.push({ type: 'invoke', f: 'txn', value: requested, process, time: BigInt(line.invoked) });
    // An operation without a response ends with the history.
    const time = line.completed === null ? end : BigInt(line.completed);
    events.push({ type, f: 'txn', value: completed, process, time });
  }
  return { text: render(events), operations: operations.length - discarded, discarded };
}

function microOperations(part: Part, isAnswered: boolean): readonly MicroOperation[] {
  const { type, id, field, kind, input, output } = part;
  const key = `${type}/${id}/${field}`;
  if (kind === 'read') return [['r', key, isAnswered ? scalar(output) : null]];
  const write: MicroOperation = ['w', key, scalar(writtenValue(part))];
  if (kind !== 'cas') return [write];
  return [['r', key, isAnswered ? scalar((input as JsonObject)['expected'] ?? null) : null], write];
}

/** Elle compares values by identity, so lists and objects are exported as text. */
function scalar(value: Json): Json {
  return typeof value === 'object' && value !== null ? stableText(value) : value;
}

/** A time after all operations. */
function momentAfter(operations: readonly OperationLine[]): bigint {
  return operations.reduce((latest, { invoked, completed }) => {
    const at = BigInt(completed ?? invoked);
    return at >= latest ? at + 1n : latest;
  }, 0n);
}

/** After an unknown outcome a process continues under a new number, as Jepsen expects. */
class Processes {
  private readonly numbers = new Map<number, number>();
  private next: number;

  constructor(operations: readonly OperationLine[]) {
    this.next = operations.reduce((most, { process }) => Math.max(most, process), 0) + 1;
  }

  of({ process, outcome }: OperationLine): number {
    const number = this.numbers.get(process) ?? process;
    if (outcome === 'unknown') this.numbers.set(process, this.next++);
    return number;
  }
}

function render(events: readonly ElleOperation[]): string {
  const inOrder = events.toSorted((a, b) => (a.time < b.time ? -1 : a.time > b.time ? 1 : 0));
  const lines = inOrder.map(({ type, f, value, process, time }, index) =>
    JSON.stringify({ index, type, f, value, process, time: Number(time) }),
  );
  return `[${lines.join(',\n')}]\n`;
}

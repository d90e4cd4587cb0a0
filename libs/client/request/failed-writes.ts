import type { TransactionChange } from '@atoll/api/types.js';
import { getOrPut } from '@atoll/core/encoding/collections.js';
import { innermostOf } from '../base/operations-of.js';
import { comparableText } from './comparable-text.js';

/** Two such operations of one field give the same value in either order. */
const commutativeOperators: ReadonlySet<unknown> = new Set([
  ...['increment', 'spend', 'refund', 'reserve', 'confirm', 'cancel', 'transfer'],
  ...['raise', 'lower', 'advance', 'update'],
]);

/** An operation or a delete, without references to objects that the application can change. */
interface Effect {
  /** The field, its map keys and its set element, each followed by a line break. Empty for a delete. */
  readonly path: string;
  readonly isCommutative: boolean;
  /** The whole operation. Equal operations give the same value in either order. */
  readonly text: string;
}

/**
 * The writes of a request that have failed with a retryable error, and were not repeated yet.
 *
 * Such a write may or may not be stored, so no later write may give its field another value. Example: a
 * handler sets `status` to 'busy', and in `finally` to 'idle'. The first write is lost on its way. If the
 * second were stored, the retry of the request would store only the first, and leave 'busy'.
 */
export class FailedWrites<Write> {
  private readonly byEntity = new Map<string, Map<Write, readonly Effect[]>>();
  private readonly entitiesOf = new Map<Write, readonly string[]>();

  add(write: Write, changes: readonly TransactionChange[]): void {
    this.entitiesOf.set(write, changes.map(entityOf));
    for (const change of changes)
      getOrPut(this.byEntity, entityOf(change), () => new Map()).set(write, effectsOf(change));
  }

  delete(write: Write): void {
    for (const entity of this.entitiesOf.get(write) ?? []) {
      const writes = this.byEntity.get(entity);
      writes?.delete(write);
      if (writes?.size === 0) this.byEntity.delete(entity);
    }
    this.entitiesOf.delete(write);
  }

  /** Finds an earlier write whose order with `change` decides the value of the entity. */
  findBlocker(change: TransactionChange, isEarlier: (write: Write) => boolean): Write | undefined {
    const writes = this.byEntity.get(entityOf(change));
    if (writes === undefined) return undefined;
    const effects = effectsOf(change);
    for (const [write, others] of writes)
      if (isEarlier(write) && effects.some((effect) => others.some((other) => dependOnOrder(effect, other))))
        return write;
    return undefined;
  }
}

function entityOf({ type, id }: TransactionChange): string {
  return `${type}/${id}`;
}

function effectsOf({ kind, operations = [], ifNoneMatch }: TransactionChange): readonly Effect[] {
  if (kind === 'delete') return [{ path: '', isCommutative: false, text: kind }];
  // Only a delete has a path that overlaps with this one.
  if (ifNoneMatch && operations.length === 0) return [{ path: '\n', isCommutative: false, text: 'create' }];
  return operations.map((operation) => {
    const { inner, keys } = innermostOf(operation);
    const parts = [operation.field, ...keys, inner['key'], inner['element']];
    return {
      path: parts.map((part) => (part === undefined ? '' : `${comparableText(part)}\n`)).join(''),
      isCommutative: commutativeOperators.has(inner['op']),
      text: comparableText(operation),
    };
  });
}

function dependOnOrder(a: Effect, b: Effect): boolean {
  const overlap = a.path.startsWith(b.path) || b.path.startsWith(a.path);
  return overlap && a.text !== b.text && !(a.isCommutative && b.isCommutative);
}

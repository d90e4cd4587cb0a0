import { isDeepStrictEqual } from 'node:util';
import type { FieldOperation, TransactionChange } from '@atoll/api/types.js';
import { innermostOf } from './operations-of.js';

/** Two such operations of one field give the same value in either order. */
const commutativeOperators: ReadonlySet<unknown> = new Set([
  ...['increment', 'spend', 'refund', 'reserve', 'confirm', 'cancel', 'transfer'],
  ...['raise', 'lower', 'advance', 'operations'],
]);

/** Whether the order of two writes can decide the value of an entity, as with two titles for one card. */
export function dependOnOrder(
  write: readonly TransactionChange[],
  otherWrite: readonly TransactionChange[],
): boolean {
  return write.some((change) => otherWrite.some((other) => changesDependOnOrder(change, other)));
}

function changesDependOnOrder(a: TransactionChange, b: TransactionChange): boolean {
  if (a.type !== b.type || a.id !== b.id) return false;
  if (a.kind === 'delete' || b.kind === 'delete') return a.kind !== b.kind;
  const { operations = [] } = a;
  return operations.some((operation) =>
    b.operations?.some((other) => operationsDependOnOrder(operation, other)),
  );
}

function operationsDependOnOrder(a: FieldOperation, b: FieldOperation): boolean {
  if (a.field !== b.field || isDeepStrictEqual(a, b)) return false;
  if ([a, b].every((operation) => commutativeOperators.has(innermostOf(operation).op))) return false;
  const [path, otherPath] = [pathOf(a), pathOf(b)];
  return isDeepStrictEqual(path.slice(0, otherPath.length), otherPath.slice(0, path.length));
}

/** The keys of maps, and the element of a set, that an operation changes. Empty for the whole field. */
function pathOf(operation: FieldOperation): readonly unknown[] {
  const { keys, inner } = innermostOf(operation);
  const { key, element } = inner;
  return [...keys, key, element].filter((part) => part !== undefined);
}

/**
 * Remembers the objects that came with a request. Otherwise the body `{"role":{"set":"admin"}}` would pass
 * the check `role === 'admin'`, and then act as an operator.
 *
 * The marks go by identity, so they survive a shallow copy of the body, but not a deep one. Only an object
 * with the name of an operator gets a mark, because `operationsOf` rejects any other object anyway.
 */
import { isOperatorName, isPlainObject, type IsReceived } from './operations-of.js';

const receivedByProcess = new WeakSet<object>();
const isReceivedByProcess: IsReceived = (object) => receivedByProcess.has(object);

/**
 * Marks what a transport has delivered, for all sessions: a handler can pass it on to a job or a queue, and
 * its sender has still chosen it.
 */
export function markReceived(content: unknown): void {
  for (const object of findOperators(content)) receivedByProcess.add(object);
}

/**
 * The test for one session. The application puts `content` together, and can include its own constants. So
 * these marks do not apply to other sessions.
 */
export function receivedWith(content: unknown): IsReceived {
  if (content === undefined) return isReceivedByProcess;
  const own = new Set(findOperators(content));
  return (object) => own.has(object) || receivedByProcess.has(object);
}

/**
 * Visits each object once, without recursion, and calls no getter. So the size of the request bounds the
 * time and the memory. A limit on the depth or the count would let a sender hide an operator behind it.
 */
function findOperators(content: unknown): readonly object[] {
  if (typeof content !== 'object' || content === null) return [];
  const found: object[] = [];
  const objects = new Set([content]);
  const visit = (value: unknown): void => {
    if (typeof value === 'object' && value !== null) objects.add(value);
  };
  // The loop also reaches the objects that it adds.
  for (const object of objects) {
    if (Array.isArray(object)) Object.values(object).forEach(visit);
    else if (object instanceof Map || object instanceof Set) object.forEach(visit);
    else if (isPlainObject(object) && !isStream(object)) {
      const names = Object.keys(object);
      if (names.some(isOperatorName)) found.push(object);
      for (const name of names) visit(Object.getOwnPropertyDescriptor(object, name)?.value);
    }
  }
  return found;
}

/** A stream, a socket or an observable refers to its server, and so to much of the application. */
function isStream(object: Readonly<Record<string, unknown>>): boolean {
  return typeof object['pipe'] === 'function' || typeof object['emit'] === 'function';
}

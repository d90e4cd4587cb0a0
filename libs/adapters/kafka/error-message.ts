/**
 * The message of an error with those of its causes. Kafka clients wrap errors several times: a wrong password
 * is the cause of the cause of "cannot connect". Of an `AggregateError`, it uses the first error: the others
 * are further attempts at the same operation.
 */
export function messageOf(error: unknown): string {
  if (!(error instanceof Error)) return String(error);
  const { message } = error;
  const inner: unknown = error instanceof AggregateError ? error.errors[0] : error.cause;
  if (inner === undefined || inner === null) return message;
  const innerMessage = messageOf(inner);
  return message.includes(innerMessage) ? message : `${message.replace(/\.$/, '')}: ${innerMessage}`;
}

/**
 * A broker has closed a connection on which the login had succeeded, without responding to a request. It may
 * have stopped, or the request may exceed its `socket.request.max.bytes`.
 */
export class ClosedDuringRequest extends Error {
  override readonly name = 'ClosedDuringRequest';

  constructor(address: string, cause: unknown) {
    super(`${address} closed the connection during a request`, { cause });
  }
}

/** The error and all its causes. */
export function causesOf(error: unknown): readonly Error[] {
  if (!(error instanceof Error)) return [];
  const inner: readonly unknown[] = 'errors' in error && Array.isArray(error.errors) ? error.errors : [];
  return [error, ...[...inner, error.cause].flatMap(causesOf)];
}

/**
 * The codes of an error and its causes: those of Kafka's protocol, such as `MESSAGE_TOO_LARGE`,
 * which @platformatic/kafka has in `apiId` and kafkajs in `type`, and those of Node, such as `ECONNREFUSED`.
 */
export function codesOf(error: unknown): readonly string[] {
  return causesOf(error)
    .flatMap((one) => ['apiId', 'type', 'code'].map((name): unknown => Reflect.get(one, name)))
    .filter((code) => typeof code === 'string');
}

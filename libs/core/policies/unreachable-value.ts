import type { Json } from '../encoding/json.js';

/** No operations of a policy lead to the wanted value. The message says why. */
export class UnreachableValue extends Error {
  /** @param advice for the author of a `set` */
  constructor(
    message: string,
    readonly advice?: string,
  ) {
    super(message);
  }
}

export function expected(what: string, value: Json): UnreachableValue {
  return new UnreachableValue(`expected ${what}, got ${excerpt(value)}`);
}

/** @param operator accepts the wanted value, and keeps one that is already beyond it */
export function onlyMoves(direction: string, present: Json, operator?: string): UnreachableValue {
  const advice = operator && `To accept that without an error, write ${operator}`;
  return new UnreachableValue(`it only ${direction}, and is ${excerpt(present)} now`, advice);
}

const excerptLengthMax = 80;

/** A value for a message. */
export function excerpt(value: Json): string {
  const text = JSON.stringify(value);
  return text.length > excerptLengthMax ? `${text.slice(0, excerptLengthMax).toWellFormed()}…` : text;
}

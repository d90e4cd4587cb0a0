import type { Json } from '../encoding/json.js';

/** No operations of a policy lead to the wanted value. The message says why. */
export class UnreachableValue extends Error {}

export function expected(what: string, value: Json): UnreachableValue {
  return new UnreachableValue(`expected ${what}, got ${excerpt(value)}`);
}

export function onlyMoves(direction: string, present: Json): UnreachableValue {
  return new UnreachableValue(`it only ${direction}, and is ${excerpt(present)} now`);
}

const excerptLengthMax = 80;

/** A value for a message. */
export function excerpt(value: Json): string {
  const text = JSON.stringify(value);
  return text.length > excerptLengthMax ? `${text.slice(0, excerptLengthMax).toWellFormed()}…` : text;
}

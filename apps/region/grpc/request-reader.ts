import protobuf, { type Field, type Type } from 'protobufjs';
import { z } from 'zod';
import { bodyBytesMax, jsonDepthMax, jsonValuesMax } from '@atoll/api/limits.js';
import type { OperationDefinition } from '@atoll/api/operations/definition.js';
import { isObject, type Json } from '@atoll/core/encoding/json.js';
import { isWellFormed } from '@atoll/core/encoding/text-limits.js';
import { OperatingError, type ErrorCode } from '@atoll/core/errors.js';
import { escapePointer, parseJsonBody, type ValueBudget } from '../operations/parse-json-body.js';

export type Message = Readonly<Record<string, unknown>>;

/**
 * Converts a message to the parts of the same request over HTTP, which are not validated yet.
 *
 * @throws OperatingError
 */
export type RequestReader = (message: Message) => {
  readonly path: Message;
  readonly query: Message;
  readonly body: unknown;
};

/** A message has the parameters of the path and the query, and the properties of the body, side by side. */
export function requestReader(type: Type, operation: OperationDefinition): RequestReader {
  const inPath = Object.keys(operation.path?.shape ?? {});
  const inQuery = Object.keys(operation.query?.shape ?? {});
  const inBody = type.fieldsArray.filter(({ name }) => !inPath.includes(name) && !inQuery.includes(name));
  // A body without fixed properties, such as a patch, is one field.
  const wholeBody = operation.body instanceof z.ZodObject ? undefined : inBody[0];
  return (message) => {
    const reader = new BodyReader(operation.bodyBytesMax ?? bodyBytesMax);
    const body = wholeBody
      ? reader.readField(wholeBody, message[wholeBody.name], '', 0)
      : reader.readFields(inBody, message, '', 0);
    return { path: pick(message, inPath), query: pick(message, inQuery), body };
  };
}

function pick(message: Message, names: readonly string[]): Message {
  const picked: Record<string, unknown> = {};
  for (const name of names) if (message[name] !== undefined) picked[name] = message[name];
  return picked;
}

/**
 * Reads the body of one request, with the checks of an HTTP body. All its JSON texts share the limits. `path`
 * and `depth` say where a value is in the HTTP body.
 */
class BodyReader {
  private readonly budget: ValueBudget = { left: jsonValuesMax };
  private bytes = 0;

  constructor(private readonly bytesMax: number) {}

  /** A field `x_json` becomes the property `x`. */
  readFields(fields: readonly Field[], message: Message, path: string, depth: number): Message {
    const read: Record<string, unknown> = {};
    for (const field of fields) {
      const { name } = field;
      if (message[name] === undefined || message[name] === null) continue;
      const property = name.endsWith('Json') ? name.slice(0, -'Json'.length) : name;
      const value = this.readField(field, message[name], `${path}/${property}`, depth + 1);
      if (value !== undefined) read[property] = value;
    }
    return read;
  }

  readField(field: Field, value: unknown, path: string, depth: number): unknown {
    // An optional field, which is part of a oneof, is only here if the caller has set it. An empty condition
    // must not count as none.
    if (field.name.endsWith('Json') && field.partOf && value === '')
      throw invalid(path, 'Expected JSON. Give the field a value, or do not set it.');
    if (field.name.endsWith('Json')) return this.readJson(value as string, path, depth);
    if (Array.isArray(value))
      return value.map((item, index) => this.readValue(field, item, `${path}/${index}`, depth + 1));
    if (!field.map) return this.readValue(field, value, path, depth);
    const entries = Object.entries(value as Message).map(([key, item]) => [
      key,
      this.readValue(field, item, `${path}/${escapePointer(key)}`, depth + 1),
    ]);
    // An absent map arrives as an empty one.
    return entries.length === 0 ? undefined : Object.fromEntries(entries);
  }

  private readValue({ resolvedType: type }: Field, value: unknown, path: string, depth: number): unknown {
    if (typeof value === 'string' && !isWellFormed(value))
      throw invalid(path, 'The string contains U+0000 or a lone surrogate.', 'invalid_value');
    if (!(type instanceof protobuf.Type)) return value;
    if (type.name === 'Operation') return this.readOperation(value as Message, path, depth);
    return this.readFields(type.fieldsArray, value as Message, path, depth);
  }

  /** Over HTTP, the arguments are further properties: `{ field, op, …arguments }`. */
  private readOperation({ field, op, argumentsJson }: Message, path: string, depth: number): Message {
    const parsed = argumentsJson === '' ? {} : this.readJson(argumentsJson as string, path, depth);
    if (!isObject(parsed)) throw invalid(path, 'The arguments of an operation must be a JSON object.');
    for (const name of ['field', 'op']) {
      if (Object.hasOwn(parsed, name))
        throw invalid(`${path}/${name}`, `Set '${name}' in its own field of the message.`);
    }
    return { field, op, ...parsed };
  }

  private readJson(text: string, path: string, depth: number): Json | undefined {
    if (text === '') return undefined;
    const bytes = Buffer.from(text, 'utf8');
    this.bytes += bytes.length;
    if (this.bytes > this.bytesMax)
      throw new OperatingError(
        'too_large',
        `The JSON of this request must not exceed ${this.bytesMax} bytes.`,
      );
    try {
      return parseJsonBody(bytes, { depthMax: jsonDepthMax - depth, budget: this.budget });
    } catch (error) {
      if (!(error instanceof OperatingError)) throw error;
      const fields = error.fields.map((field) => ({ ...field, path: path + field.path }));
      throw new OperatingError(error.code, error.message, { fields, cause: error });
    }
  }
}

function invalid(path: string, detail: string, code: ErrorCode = 'invalid_request'): OperatingError {
  return new OperatingError(code, detail, { fields: [{ path, code, detail }] });
}

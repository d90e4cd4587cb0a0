/** The descriptions that a browser gets, from its service or from the file of `atoll schema browser`. */
import type { Json, JsonObject } from '@atoll/api/types.js';
import { hashOfText, type FieldDescriptions, type Shapes } from './wire.js';

/** Leaves out the names of other types, and the value schemas, which each response would repeat. */
export function fieldsForBrowsers(fields: FieldDescriptions): FieldDescriptions {
  const withoutValueSchema = (policy: Json): Json => {
    const { schema: _schema, of, ...rest } = policy as JsonObject;
    return of === undefined ? rest : { ...rest, of: withoutValueSchema(of) };
  };
  return Object.fromEntries(
    Object.entries(fields).map(([name, { policy, fallback, required }]) => [
      name,
      { policy: withoutValueSchema(policy), fallback, ...(required && { required }) },
    ]),
  );
}

/** Two policies with the same shape have values of the same form. Their other options can differ. */
export function shapeOfPolicy(policy: Json | undefined): string {
  if (policy === undefined) return '';
  const { name, of } = policy as JsonObject;
  return `${String(name)}(${shapeOfPolicy(of)})`;
}

/** An entry of `Shapes`. It changes when the type gains or loses a field. */
export function shapeOfType(type: string, fields: FieldDescriptions): Shapes {
  const shapes = Object.entries(fields).map(([name, { policy }]) => `${name}:${shapeOfPolicy(policy)}`);
  return { [hashOfText(type)]: hashOfText(shapes.sort().join()) };
}

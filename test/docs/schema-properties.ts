import { z } from 'zod';

/** A property in a reference: its declaration in TypeScript, and what it means. */
export interface Property {
  readonly code: string;
  readonly docstring: string;
}

/** The properties of a type that is derived from a schema of the API. A schema whose id is one of `names` appears as that name. */
export function propertiesOfSchema({ shape }: z.ZodObject, names: readonly string[]): readonly Property[] {
  return Object.entries<z.ZodType>(shape).map(([name, schema]) => ({
    code: `${name}${schema instanceof z.ZodOptional ? '?' : ''}: ${typeOf(schema, names)}`,
    docstring: schema.description === undefined ? '' : `${schema.description}.`,
  }));
}

function typeOf(schema: z.core.$ZodType, names: readonly string[]): string {
  const id = z.globalRegistry.get(schema)?.id;
  if (id !== undefined && names.includes(id)) return id;
  if (schema instanceof z.ZodOptional) return typeOf(schema.unwrap(), names);
  if (schema instanceof z.ZodNullable) return `${typeOf(schema.unwrap(), names)} | null`;
  if (schema instanceof z.ZodArray) return `readonly ${typeOf(schema.element, names)}[]`;
  if (schema instanceof z.ZodRecord) return `Record<string, ${typeOf(schema.valueType, names)}>`;
  if (schema instanceof z.ZodEnum) return schema.options.map((option) => `'${option}'`).join(' | ');
  if (schema instanceof z.ZodUnknown) return 'Json';
  if (!(schema instanceof z.ZodObject)) return schema._zod.def.type;
  const properties = propertiesOfSchema(schema, names).map(({ code }) => code);
  return `{ ${properties.join('; ')} }`;
}

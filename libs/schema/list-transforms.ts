import type { StandardSchema } from './standard-schema.js';

/** A schema or a check of zod 4. */
interface ZodPart {
  readonly _zod: { readonly def: ZodDefinition; readonly innerType?: ZodPart };
}

interface ZodDefinition {
  readonly type?: string;
  readonly checks?: readonly ZodPart[];
  /** The function of `overwrite`, which also implements `trim` and `toLowerCase`. */
  readonly tx?: (value: unknown) => unknown;
  /** The function of `transform`, `preprocess` or a codec. */
  readonly transform?: (value: unknown, context: object) => unknown;
  /** The option of `z.url()`. */
  readonly normalize?: boolean;
  readonly innerType?: ZodPart;
  readonly in?: ZodPart;
  readonly out?: ZodPart;
  readonly left?: ZodPart;
  readonly right?: ZodPart;
  readonly options?: readonly ZodPart[];
  readonly shape?: Readonly<Record<string, ZodPart>>;
  readonly items?: readonly ZodPart[];
  readonly element?: ZodPart;
  readonly rest?: ZodPart | null;
  readonly catchall?: ZodPart;
  readonly keyType?: ZodPart;
  readonly valueType?: ZodPart;
}

interface Transform {
  /** Such as `.address.city` or `[]`; empty for the whole value. */
  readonly path: string;
  /** It runs without the checks around it, so it can throw. */
  readonly apply: (value: unknown) => unknown;
}

/** Getters can make a recursive schema endless. */
const depthMax = 4;

/**
 * The steps of a value schema that change a value. JSON Schema does not show most of them.
 *
 * @returns `undefined` for a library other than zod 4
 */
export function listTransforms(schema: StandardSchema): readonly Transform[] | undefined {
  return '_zod' in schema ? transformsIn(schema as unknown as ZodPart, [], []) : undefined;
}

function transformsIn(
  part: ZodPart | null | undefined,
  steps: readonly string[],
  ancestors: readonly ZodPart[],
): readonly Transform[] {
  if (!part || steps.length > depthMax || ancestors.includes(part)) return [];
  const { def } = part._zod;
  const within = (parts: readonly (ZodPart | null | undefined)[], ...step: string[]): readonly Transform[] =>
    parts.flatMap((inner) => transformsIn(inner, [...steps, ...step], [...ancestors, part]));
  const wrapped = def.type === 'lazy' ? part._zod.innerType : def.innerType;
  const apply = functionOf(def);
  return [
    ...within([wrapped, def.in, def.left, def.right, ...(def.options ?? [])]),
    ...Object.entries(def.shape ?? {}).flatMap(([name, property]) => within([property], `.${name}`)),
    ...within([...(def.items ?? []), def.element, def.rest, def.catchall, def.keyType, def.valueType], '[]'),
    ...(apply ? [{ path: steps.join(''), apply }] : []),
    ...within([def.out, ...(def.checks ?? [])]),
  ];
}

function functionOf({ tx, transform, normalize }: ZodDefinition): Transform['apply'] | undefined {
  if (transform) return (value) => transform(value, { value, issues: [], addIssue: () => undefined });
  // zod has no function for this option, and a constant identifies it just as well.
  return normalize === true ? () => 'normalized URL' : tx;
}

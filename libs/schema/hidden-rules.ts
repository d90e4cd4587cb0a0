import type { StandardSchema } from './standard-schema.js';

/** A schema or a check of zod. */
interface ZodPart {
  readonly _zod: { readonly def: ZodDefinition };
}

interface ZodDefinition {
  readonly type?: string;
  readonly check?: string;
  readonly coerce?: boolean;
  readonly checks?: readonly ZodPart[];
  readonly format?: string;
  readonly pattern?: RegExp;
  /** The test of a custom format. */
  readonly fn?: unknown;
  readonly protocol?: RegExp;
  readonly hostname?: RegExp;
  readonly normalize?: boolean;
  readonly alg?: string;
  readonly keyType?: ZodPart;
  readonly mode?: string;
  readonly innerType?: ZodPart;
  /** The alternatives of a union. */
  readonly options?: readonly ZodPart[];
}

/** `z.regexes.unicodeEmail`. This package does not depend on zod. */
const unicodeEmail = /^[^\s@"]{1,64}@[^\s@]{1,255}$/u;

/**
 * True if a value schema has rules that its JSON Schema does not show. A library throws for a part that it
 * cannot express. zod also omits some rules silently, but passes each schema to `override`.
 */
export function hasHiddenRules({ jsonSchema }: StandardSchema['~standard']): boolean {
  if (!jsonSchema?.output) return true;
  const parts: ZodPart[] = [];
  const override = ({ zodSchema }: { readonly zodSchema: ZodPart }): void => void parts.push(zodSchema);
  const options = { target: 'draft-2020-12', libraryOptions: { override } };
  try {
    jsonSchema.input(options);
    jsonSchema.output(options);
    return parts.some(losesRules);
  } catch {
    return true;
  }
}

function losesRules(schema: ZodPart): boolean {
  const rules = listRules(schema);
  const isLost = (rule: ZodDefinition): boolean =>
    runsCode(rule) || losesOptions(rule) || losesFallback(rule) || losesKeyRules(rule);
  return rules.some(isLost) || losesFormat(rules) || losesChecks(rules);
}

/** The definitions of a schema and of its checks, in order. */
function listRules({ _zod: { def } }: ZodPart): readonly ZodDefinition[] {
  return [def, ...(def.checks ?? []).flatMap(listRules)];
}

function runsCode({ type, check: kind = type ?? '', coerce = false, fn, pattern }: ZodDefinition): boolean {
  if (kind === 'string_format' && fn !== undefined && !pattern) return true;
  return coerce || ['pipe', 'custom', 'overwrite', 'property', 'properties'].includes(kind);
}

function losesOptions({ format, pattern, protocol, hostname, normalize, alg }: ZodDefinition): boolean {
  if (format === 'url') return protocol !== undefined || hostname !== undefined || normalize === true;
  if (format === 'jwt') return alg !== undefined;
  const isBuiltIn = format === 'emoji' || String(pattern) === String(unicodeEmail);
  // The flags `d` and `g` do not change what a pattern matches.
  return !isBuiltIn && /[^dg]/.test(pattern?.flags ?? '');
}

/** The JSON Schema has all patterns, but only the last format. A URL and a JWT have no pattern. */
function losesFormat(rules: readonly ZodDefinition[]): boolean {
  const formats = rules.filter(({ check }) => check === 'string_format');
  return formats.slice(0, -1).some(({ pattern }) => !pattern);
}

/** The JSON Schema shows only the checks of strings, numbers and arrays, and not those of a union. */
function losesChecks([schema, ...checks]: readonly ZodDefinition[]): boolean {
  return checks.some(isCheck) && !['string', 'number', 'array', 'tuple'].includes(schema?.type ?? '');
}

function isCheck({ check }: ZodDefinition): boolean {
  return check !== undefined && check !== 'describe' && check !== 'meta';
}

/** `catch` looks like `default` in the JSON Schema, and that of the output does not show `prefault`. */
function losesFallback({ type }: ZodDefinition): boolean {
  return type === 'catch' || type === 'prefault';
}

/**
 * A loose record keeps only the patterns of its key, and zod does not pass that key to `override`. Without a
 * pattern, it looks like a record that rejects other keys.
 */
function losesKeyRules({ keyType, mode }: ZodDefinition): boolean {
  if (!keyType) return false;
  if (mode !== 'loose') return hasNumericLimits(keyType);
  const checks = listRules(keyType).filter(isCheck);
  return keyType._zod.def.type !== 'string' || checks.some(({ pattern }) => !pattern) || losesRules(keyType);
}

/** The keys of a JSON object are strings, so a numeric key shows only whether it is an integer. */
function hasNumericLimits(key: ZodPart): boolean {
  const { type, innerType, options = innerType ? [innerType] : [] } = key._zod.def;
  if (type !== 'number') return options.some(hasNumericLimits);
  return listRules(key).some((rule) => isCheck(rule) && rule.format !== 'safeint');
}

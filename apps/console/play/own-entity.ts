import type { EntityTypeDescription, Json } from '@atoll/api/types.js';
import { definitionOf, valueDefinitionOf } from '@atoll/core/policies/definition-of.js';
import { jsonExamples } from '@atoll/core/policies/example-values.js';
import { isObject } from '@atoll/core/encoding/json.js';
import { buildOperation, formsOf, type OperationForm } from '../entities/operation-forms.js';
import { formatField, formatPlain } from '../format-value.js';
import { electionMillisMax, travelling, type Action, type Row, type Situation } from './situation.js';

/** Path of the situations for declared types: `own-<type>`. */
export const ownPath = 'own-';

/** The field and the values that the visitor plays with. */
export interface OwnChoice {
  readonly field: string;
  /** The string that each region writes, if the field accepts any string. Otherwise empty. */
  readonly texts: readonly string[];
}

/** The declared types that have a field whose operations need no program. */
export function ownTypes(types: readonly EntityTypeDescription[]): readonly EntityTypeDescription[] {
  return types.filter((type) => playableFields(type).length > 0);
}

export function playableFields({ fields }: EntityTypeDescription): readonly string[] {
  return Object.entries(fields).flatMap(([field, { policy }]) => (formsOf(policy).length > 0 ? field : []));
}

/**
 * Chooses the field and the values to play with. Without `field`, it prefers one that is not set to a string:
 * an invented string makes no sense for a password hash.
 */
export function defaultChoice(type: EntityTypeDescription, field?: string): OwnChoice {
  const firstForm = (name: string) => playableForms(type.fields[name]?.policy ?? null)[0];
  const playable = playableFields(type);
  const preferred = playable.find((name) => firstForm(name)?.op !== 'set' || !takesText(firstForm(name)));
  const chosen = field ?? preferred ?? playable[0] ?? '';
  if (!takesText(firstForm(chosen))) return { field: chosen, texts: [] };
  const { valueSchema } = valueDefinitionOf(type.fields[chosen]?.policy ?? null);
  const isEmail = isObject(valueSchema) && valueSchema['format'] === 'email';
  const texts = isEmail
    ? ['ada', 'ben', 'cleo'].map((name) => `${name}@example.com`)
    : ['one', 'two', 'three'];
  return { field: chosen, texts };
}

function takesText(form: OperationForm | undefined): boolean {
  if (form?.argument === undefined || form.argument === 'by' || ['raise', 'lower'].includes(form.op))
    return false;
  return form.input === 'text' || form.input === 'json';
}

/** A story about any declared type: each region changes the chosen field while the links are cut. */
export function ownEntity(
  description: EntityTypeDescription,
  { field, texts }: OwnChoice = defaultChoice(description),
): Situation {
  const { name: type, fields, consistency } = description;
  const isStrong = consistency === 'strong';
  const forms = playableForms(fields[field]?.policy ?? null);
  const actionOf = (form: OperationForm, region: number, value: Json): Action => {
    const text = takesText(form) ? (texts[region] ?? '') : argumentFor(form, region, value);
    const label = [
      form.name.toLowerCase(),
      form.key === 'none' ? '' : 'a',
      takesText(form) ? formatPlain(text) : text,
    ]
      .filter(Boolean)
      .join(' ');
    return {
      name: label,
      description: `${field}: ${label}`,
      label: `${field}: ${label}`,
      type,
      operations: [buildOperation(field, form, { key: 'a', text: quoted(form, text) })],
      replaces: isStrong ? 'agreed' : 'shown',
      ...(isStrong && { maxWaitMillis: electionMillisMax }),
    };
  };
  const firstActions = (region: number): readonly Action[] =>
    forms.slice(0, 1).map((form) => actionOf(form, region, null));
  const required = Object.entries(fields).flatMap(([name, { policy, required }]) =>
    required
      ? { field: name, op: 'set', value: jsonExamples(definitionOf(policy).valueSchema ?? null)[0] as Json }
      : [],
  );
  return {
    path: `${ownPath}${type}`,
    title: `Your own entity: ${type}`,
    question: 'Any declared type',
    types: [type],
    clients: ['Client 1', 'Client 2', 'Client 3'],
    // The first change of a bounded counter with a maximum waits until all regions know who has its units.
    first: firstActions(0).map((action) => ({
      ...action,
      operations: [...required, ...action.operations],
      maxWaitMillis: electionMillisMax,
    })),
    cuts: 'all',
    steps: [1, 2].map((region) => ({ region, actions: firstActions(region) })),
    ...(isStrong && { needsRealSpeed: true }),
    rows(values, region): readonly Row[] {
      const value = values.get(type)?.[field] ?? null;
      const actions = forms.slice(0, 2).map((form) => actionOf(form, region, value));
      return [{ label: field, text: formatField(definitionOf(fields[field]?.policy), value), actions }];
    },
    sentence({ phase, differ }) {
      switch (phase) {
        case 'starting':
          return `The first ${type} travels to the other regions.`;
        case 'ready':
          return `All regions have the same ${type}. Cut the links, and change it in each region.`;
        case 'apart':
          return differ
            ? `Each region continues with its own ${type}. Connect the regions to see how they merge.`
            : 'The regions cannot reach each other. Change it in one of them.';
        case 'travelling':
          return travelling;
        case 'equal':
          return `All regions have the same ${type} again. Its merge policies have decided.`;
      }
    },
  };
}

/**
 * The operations of a field. The first one works on a new entity, whose bounded counter is usually at its
 * minimum.
 */
function playableForms(policy: Json): readonly OperationForm[] {
  const forms = formsOf(policy);
  if (!isObject(policy) || definitionOf(policy).kind !== 'units') return forms;
  const startsAtMaximum = typeof policy['max'] === 'number' && policy['max'] <= 0;
  return startsAtMaximum ? forms : forms.toReversed();
}

/** The argument that a region enters into a form that takes no string. */
function argumentFor({ argument, input, op }: OperationForm, region: number, value: Json): string {
  if (argument === undefined) return '';
  if (argument === 'by') return '1';
  if (op === 'raise') return String(Number(value ?? 0) + 10 * (region + 1));
  if (op === 'lower') return String(Number(value ?? 100) - 10 * (region + 1));
  if (op === 'advance' && typeof input !== 'string')
    return input[Math.min(input.indexOf(String(value)) + 1, input.length - 1)] ?? '';
  if (typeof input !== 'string') return input[region % input.length] ?? '';
  return String(region + 1);
}

const quoted = ({ input }: OperationForm, text: string): string =>
  input === 'json' ? JSON.stringify(text) : text;

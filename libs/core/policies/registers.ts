import { canonicalText } from '../encoding/canonical-json.js';
import { isObject, type Json, type JsonObject } from '../encoding/json.js';
import {
  fromArgument,
  setScalar,
  step,
  type Define,
  type DefinePreview,
  type PolicyDetails,
  type PolicyPreview,
  type Step,
} from './policy-definition.js';
import { excerpt, expected, onlyMoves } from './unreachable-value.js';

export const registers = {
  'last-writer-wins': lastWriterWinsDetails,
  'multi-value': multiValueDetails,
  'max-register': (): PolicyDetails => ({
    ...extremumDetails(highest, {
      summary: 'The highest value stays',
      label: 'Raise to',
      direction: 'rises',
    }),
    keepsHighest: true,
  }),
  'min-register': () =>
    extremumDetails(lowest, { summary: 'The lowest value stays', label: 'Lower to', direction: 'falls' }),
  'ordered-status': orderedStatusDetails,
} satisfies Record<string, Define>;

export const registerPreviews: Record<keyof typeof registers, DefinePreview> = {
  'last-writer-wins': lastWriterWinsPreview,
  'multi-value': () => ({ ...lastWriterWinsPreview(), kind: 'siblings' }),
  'max-register': () => extremumPreview(highest),
  'min-register': () => extremumPreview(lowest),
  'ordered-status': orderedStatusPreview,
};

function lastWriterWinsPreview(): PolicyPreview {
  return {
    kind: 'register',
    initial: null,
    operations: {
      set: {
        preview: (_present, { value }) => value,
        combine: (_first, second) => second,
      },
      serverTime: {
        preview: (_present, { estimate }) => estimate,
        combine: (_first, second) => second,
      },
    },
  };
}

function lastWriterWinsDetails({ schema }: JsonObject): PolicyDetails {
  return {
    summary: 'Last write wins',
    forms: { set: { label: 'Set to', argument: 'value' } },
    valueSchema: schema,
    column: 'from-value-schema',
    index: { by: 'value', orderBy: 'value' },
    addsUp: false,
    difference: (_from, value) => [step({ op: 'set', value })],
    touch: (value) => ({ op: 'set', value }),
    sample: () => null,
    operationOf: fromArgument('set', 'value'),
  };
}

function multiValueDetails(description: JsonObject): PolicyDetails {
  return {
    ...lastWriterWinsDetails(description),
    summary: 'All values stay until a user decides',
    column: 'jsonb',
    index: { by: 'siblings' },
    difference: siblingSteps,
    touch: (value) => (siblingsOf(value).length === 1 ? { op: 'set', value } : undefined),
  };
}

/**
 * The steps between two values of a multi-value register. Each sibling is a change of its own. It does not
 * replace the earlier ones, because `observed` does not have them.
 */
function siblingSteps(from: Json, to: Json): readonly Step[] {
  const [present, wanted] = [byText(siblingsOf(from)), byText(siblingsOf(to))];
  if (present.size === wanted.size && [...wanted.keys()].every((text) => present.has(text))) return [];
  return [...wanted.values()].map((value, round) => step({ op: 'set', value }, round));
}

export function siblingsOf(value: Json): readonly Json[] {
  const siblings = isObject(value) && Object.keys(value).length === 1 ? value.siblings : undefined;
  return Array.isArray(siblings) && siblings.length > 1 ? (siblings as readonly Json[]) : [value];
}

function byText(values: readonly Json[]): ReadonlyMap<string, Json> {
  return new Map(values.map((value) => [canonicalText(value), value]));
}

interface Extremum {
  readonly op: string;
  readonly choose: (a: number, b: number) => number;
}

const highest: Extremum = { op: 'raise', choose: Math.max };
const lowest: Extremum = { op: 'lower', choose: Math.min };

function extremumPreview({ op, choose }: Extremum): PolicyPreview {
  return {
    kind: 'scalar',
    initial: null,
    operations: {
      set: setScalar,
      [op]: {
        preview: (present, { value }) =>
          typeof value === 'number' ? choose(value, (present as number | null) ?? value) : undefined,
        combine: (first, second) =>
          typeof first.value === 'number' && typeof second.value === 'number'
            ? { ...second, value: choose(first.value, second.value) }
            : undefined,
      },
    },
  };
}

function extremumDetails(
  { op, choose }: Extremum,
  { summary, label, direction }: Readonly<Record<'summary' | 'label' | 'direction', string>>,
): PolicyDetails {
  return {
    summary,
    forms: { [op]: { label, argument: 'value' } },
    valueSchema: { type: 'number' },
    column: 'numeric',
    index: { by: 'value', orderBy: 'value' },
    addsUp: false,
    difference(from, to) {
      if (to !== null && typeof to !== 'number') throw expected('a number', to);
      if (from !== null && (to === null || choose(from as number, to) !== to))
        throw onlyMoves(direction, from, to === null ? undefined : `{ ${op}: ${to} }`);
      return [step({ op, value: to })];
    },
    touch: (value) => (value === null ? undefined : { op, value }),
    sample: () => 0,
    operationOf: fromArgument(op, 'value'),
  };
}

function orderedStatusPreview(description: JsonObject): PolicyPreview {
  const statuses = description.statuses as readonly string[];
  const rankOf = (status: Json | undefined): number => statuses.indexOf(status as string);
  return {
    kind: 'scalar',
    initial: statuses[0] ?? null,
    operations: {
      set: setScalar,
      advance: {
        preview: (present, { to }) => (rankOf(to) > rankOf(present) ? to : present),
      },
    },
  };
}

function orderedStatusDetails(description: JsonObject): PolicyDetails {
  const statuses = description.statuses as readonly string[];
  const rankOf = (status: Json | undefined): number => statuses.indexOf(status as string);
  return {
    summary: 'The furthest state stays',
    forms: { advance: { label: 'Advance to', argument: 'to' } },
    valueSchema: { type: 'string', enum: statuses },
    column: 'text',
    index: { by: 'value' },
    isRanked: true,
    addsUp: false,
    difference(from, to) {
      // The present status can be one that only another release declares.
      if (rankOf(to) === -1 && to !== from) throw expected(`one of ${statuses.join(', ')}`, to);
      if (rankOf(to) < rankOf(from)) throw onlyMoves('advances', from, `{ advance: ${excerpt(to)} }`);
      return [step({ op: 'advance', to })];
    },
    touch: (to) => ({ op: 'advance', to }),
    sample: () => statuses[0] ?? null,
    operationOf: fromArgument('advance', 'to'),
  };
}

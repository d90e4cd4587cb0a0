import { withoutValueSchemas } from '../crdt/from-description.js';
import { canonicalText } from '../encoding/canonical-json.js';
import type { Json } from '../encoding/json.js';
import type { EntityTypes } from './entity-type.js';
import {
  findDifferences,
  combineDescriptions,
  combinePolicies,
  type FieldDescription,
  type TypeDescription,
} from './type-compatibility.js';

/*
 * Decides what a region stores of the descriptions of another region (PROTOCOL §12), in this order:
 *
 * 1. `withinLimits` drops the types and fields for which there is no room.
 * 2. `learnedFrom` marks the fields as learned, and notes what the other region declares or has written.
 * 3. `withoutLoneRevisions` keeps a single region from replacing a declared policy.
 * 4. `isNew` drops what is stored already.
 */

/** Length of the descriptions that a process keeps of each other region, to compare them (INV-15). A type usually has 1,000 characters. */
export const descriptionsLengthMax = 16 * 1024 * 1024;

/*
 * Beyond these limits, nothing is learned from other regions. What a faulty region describes is stored for ever and passed on, and
 * regions apply each other's events only after they have compared their descriptions. So the limits are well below what a
 * response can hold, and what other regions keep.
 */
const typesMax = 1_000;
const fieldsMax = 1_000;
const typeLengthMax = 1024 * 1024;
const learnedLengthMax = descriptionsLengthMax / 2;

/** What a process knows before it learns. Each map is by the name of the type. */
export interface TypeKnowledge {
  /** What the code of this region declares. */
  readonly declared: EntityTypes;
  /** The declared types and the learned ones. */
  readonly known: EntityTypes;
  /** Everything that the database of this region describes. */
  readonly stored: ReadonlyMap<string, TypeDescription>;
}

/** Where a description comes from. An event may be old, so it says nothing about what the code of its region declares now. */
interface Source {
  readonly kind: 'response' | 'event';
  readonly region: string;
}

/**
 * Learns what another region declares, or has learned itself.
 *
 * @returns `accepted`: the descriptions as far as there is room for them. `added`: what has to be stored
 */
export function learnFromRegion(
  knowledge: TypeKnowledge,
  region: string,
  descriptions: readonly TypeDescription[],
): { readonly accepted: readonly TypeDescription[]; readonly added: readonly TypeDescription[] } {
  const source: Source = { kind: 'response', region };
  const accepted = withinLimits(knowledge, source, descriptions);
  return { accepted, added: additions(knowledge, source, accepted) };
}

/**
 * Learns the description in an event. A region that was taken out of the settings may have lost a dispute, and the region that passes
 * its events on has the descriptions. So of such a region, it is only noted that it has written a field under another policy.
 *
 * @returns what has to be stored; nothing if the type differs as a whole
 */
export function learnFromEvent(
  knowledge: TypeKnowledge,
  { region, isConfigured }: { readonly region: string; readonly isConfigured: boolean },
  described: TypeDescription,
): readonly TypeDescription[] {
  const source: Source = { kind: 'event', region };
  const before = knowledge.stored.get(described.name);
  const description = isConfigured ? described : before && withDifferingFields(before, described);
  // First, because `withinLimits` measures all stored descriptions.
  if (!description || !isNew(before, learnedFrom(source, description))) return [];
  if (before && findDifferences(before, description).some(({ field }) => field === undefined)) return [];
  return additions(knowledge, source, withinLimits(knowledge, source, [description]));
}

/** The description with only those fields that have another policy than before, and without their revisions. */
function withDifferingFields(before: TypeDescription, description: TypeDescription): TypeDescription {
  const differing = new Set(findDifferences(before, description).map(({ field }) => field));
  const fields = Object.entries(description.fields)
    .filter(([name]) => differing.has(name))
    .map(([name, { policy, fallback }]) => [name, { policy, fallback }] as const);
  return { ...description, fields: Object.fromEntries(fields) };
}

/** Whether a description brings a revision to a type that was described before. Stored states may then be outdated. */
export function replacesPolicy(before: TypeDescription | undefined, { fields }: TypeDescription): boolean {
  const fieldsBefore = fieldsOf(before);
  return Object.entries(fields).some(
    ([name, { revision }]) => before !== undefined && fieldsBefore.get(name)?.revision !== revision,
  );
}

/** The descriptions, one per type, without the types and fields for which there is no room. */
function withinLimits(
  { known, stored }: TypeKnowledge,
  source: Source,
  descriptions: readonly TypeDescription[],
): readonly TypeDescription[] {
  const accepted: TypeDescription[] = [];
  let typesLeft = typesMax - known.size;
  let lengthLeft = learnedLengthMax - lengthOf([...stored.values()]);
  for (const description of new Map(descriptions.map((one) => [one.name, one])).values()) {
    if (!known.has(description.name)) {
      if (typesLeft <= 0) continue;
      typesLeft -= 1;
    }
    const before = stored.get(description.name);
    const room = Math.min(lengthLeft, typeLengthMax - lengthOf(before));
    const merged = combineDescriptions(before, learnedFrom(source, description));
    const { fields, length } = fieldsThatFit(description, { before, merged, room });
    lengthLeft -= length;
    accepted.push({ ...description, fields });
  }
  return accepted;
}

/**
 * The fields of a description that can be stored, and by how many characters they lengthen the stored one.
 *
 * `before`: the stored description. `merged`: the same with all fields of `description`. `room`: the characters that it may grow by.
 */
function fieldsThatFit(
  description: TypeDescription,
  { before, merged, room }: { before: TypeDescription | undefined; merged: TypeDescription; room: number },
): { readonly fields: TypeDescription['fields']; readonly length: number } {
  const fieldsBefore = fieldsOf(before);
  const fields: [string, FieldDescription][] = [];
  let count = fieldsBefore.size;
  let length = 0;
  for (const [name, field] of Object.entries(description.fields)) {
    const isAdded = !fieldsBefore.has(name);
    const growth =
      lengthOf(merged.fields[name]) - lengthOf(fieldsBefore.get(name)) + (isAdded ? name.length : 0);
    const fits = length + growth <= room && (!isAdded || count < fieldsMax);
    if (growth > 0 && !fits) continue;
    fields.push([name, field]);
    length += Math.max(0, growth);
    if (isAdded) count += 1;
  }
  return { fields: Object.fromEntries(fields), length };
}

function additions(
  knowledge: TypeKnowledge,
  source: Source,
  accepted: readonly TypeDescription[],
): readonly TypeDescription[] {
  return accepted
    .map((description) => withoutLoneRevisions(knowledge, learnedFrom(source, description)))
    .filter((description) => isNew(knowledge.stored.get(description.name), description));
}

/** The description as the database of another region stores it. */
function learnedFrom({ kind, region }: Source, { fields, ...type }: TypeDescription): TypeDescription {
  const learned = Object.entries(fields).map(([name, field]): [string, FieldDescription] => {
    const { policy, fallback, isLearned, revision, declared = isLearned === true ? null : policy } = field;
    return [
      name,
      {
        policy,
        fallback,
        isLearned: true,
        ...(kind === 'event' ? { writers: { [region]: policy } } : { others: { [region]: declared } }),
        ...(revision !== undefined && { revision }),
        ...(field.isFinal === true && { isFinal: true }),
        ...(field.finalSince !== undefined && { finalSince: field.finalSince }),
      },
    ];
  });
  return { ...type, fields: Object.fromEntries(learned) };
}

/**
 * A revision means that one region took the policy of another. So it replaces a policy that the code of this region declares only
 * when two other regions declare the new one. Until then the field is disputed, and keeps its values.
 */
function withoutLoneRevisions(
  { declared, stored }: TypeKnowledge,
  learned: TypeDescription,
): TypeDescription {
  const fieldsBefore = fieldsOf(stored.get(learned.name));
  const fields = Object.entries(learned.fields).map(([name, field]): [string, FieldDescription] => {
    const own = declared.get(learned.name)?.fields.get(name)?.policy.description;
    const before = fieldsBefore.get(name);
    const isAlike = (policy: Json): boolean => combinePolicies(field.policy, policy) !== undefined;
    if (!before || isAlike(before.policy)) return [name, field];
    const { revision: _revision, ...disputed } = field;
    if (own === undefined || isAlike(withoutValueSchemas(own))) return [name, field];
    const declaring = Object.values({ ...before.others, ...field.others }).filter(isAlike);
    return [name, declaring.length >= 2 ? field : disputed];
  });
  return { ...learned, fields: Object.fromEntries(fields) };
}

/** Whether a description has something that the one before does not have. */
function isNew(before: TypeDescription | undefined, description: TypeDescription): boolean {
  return !before || canonicalText(combineDescriptions(before, description)) !== canonicalText(before);
}

/** As a map, because another region may give a field the name of a property of `Object`. */
function fieldsOf(description: TypeDescription | undefined): ReadonlyMap<string, FieldDescription> {
  return new Map(Object.entries(description?.fields ?? {}));
}

function lengthOf(json: Json | undefined): number {
  return json === undefined ? 0 : canonicalText(json).length;
}

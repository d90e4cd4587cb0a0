import { canonicalText } from '../encoding/canonical-json.js';
import { isObject, type Json, type JsonObject } from '../encoding/json.js';
import { policyFromDescription, withoutValueSchemas } from '../crdt/from-description.js';
import { statusesOf } from '../crdt/registers/ordered-status.js';
import type { DeleteRule, EntityType } from './entity-type.js';

/**
 * Everything about a type that affects how its events are applied and read, as JSON. Regions exchange it, so that each can
 * apply what the others write, and every database keeps it with the events (PROTOCOL §12).
 *
 * Declared as a type, because interfaces are not assignable to `Json`.
 */
export type TypeDescription = {
  readonly name: string;
  readonly schemaVersion: number;
  readonly onDelete: DeleteRule;
  readonly consistency: EntityType['consistency'];
  readonly fields: Readonly<Record<string, FieldDescription>>;
  readonly partitionBy?: { readonly idBefore: string };
};

export type FieldDescription = {
  /** Name, version and options of the policy, without its value schemas. */
  readonly policy: Json;
  readonly fallback: Json;
  /** Whether the code of the region requires it. In the database: always did, since the first event of the type. Default: false. */
  readonly isRequired?: boolean;
  /** Whether the region applies the field although its code does not declare it. In the database: never did, with this policy. Default: false. */
  readonly isLearned?: boolean;
  /** How often the policy was replaced. The highest revision holds in all regions. Default: 0. */
  readonly revision?: number;
  /** Whether this policy is the last one. Default: false. */
  readonly isFinal?: boolean;
  /** The revision at which the policy became final, if a later one has kept it. */
  readonly finalSince?: number;
  /** The policy that the code of the region declares, if it differs. */
  readonly declared?: Json;
  /** In the database only: by region, the policy that its code declares, if it differs. `null`: none any more. */
  readonly others?: Readonly<Record<string, Json>>;
  /** In the database only, until the field has a revision: by region, another policy under which it has written the field. */
  readonly writers?: Readonly<Record<string, Json>>;
};

export function describeType(type: EntityType): TypeDescription {
  const { name, schemaVersion, onDelete, consistency, fields, partitionBy } = type;
  const described: [string, FieldDescription][] = [];
  for (const [
    field,
    { policy, fallback, isRequired, declaredIn, revision, isFinal, finalSince, declared },
  ] of fields)
    described.push([
      field,
      {
        policy: withoutValueSchemas(policy.description),
        fallback: fallback ?? null,
        ...(isRequired && { isRequired }),
        ...(declaredIn && { isLearned: true }),
        ...(revision !== undefined && { revision }),
        ...(isFinal && { isFinal }),
        ...(finalSince !== undefined && { finalSince }),
        ...(declared !== undefined && { declared }),
      },
    ]);
  const whole = { name, schemaVersion, onDelete, consistency, fields: Object.fromEntries(described) };
  return partitionBy ? { ...whole, partitionBy: { idBefore: partitionBy.idBefore } } : whole;
}

/** A type for clients: without its removed fields, with its value schemas, and with the regions that declare a field which this region does not. */
export function describeForClients(type: EntityType) {
  const shown = [...type.fields].filter(([, { isRemoved }]) => !isRemoved);
  const fields = shown.map(([name, { policy, fallback = null, isRequired, declaredIn }]) => {
    const origin = declaredIn && { declaredIn: [...declaredIn] };
    return [
      name,
      { policy: policy.description, fallback, ...(isRequired && { required: true }), ...origin },
    ] as const;
  });
  const indexes = [...(type.indexes ?? [])].map(
    ([name, { by, orderBy }]) =>
      [name, { by: by.map((field) => field.name), orderBy: orderBy?.name ?? null }] as const,
  );
  return {
    ...describeType(type),
    ...(type.publish && { published: true }),
    fields: Object.fromEntries(fields),
    indexes: Object.fromEntries(indexes),
  };
}

/** A difference between two descriptions of a type. */
export interface Difference {
  /** Absent: the type as a whole. */
  readonly field?: string;
  /** What differs and how to correct it. Starts with the name of the type. */
  readonly detail: string;
}

/**
 * Finds what a schema cannot read of the events that were written under an earlier one: what is applied differently now, and
 * fields with custom policies that are no longer declared. Other missing fields are applied by their stored descriptions. A field
 * that becomes required needs a default, for the entities that were created without it.
 *
 * A field that only other regions declare is no obstacle: it is disputed, or its events wait. Neither is a policy that another region
 * declares, unless the one before is final.
 *
 * @param now absent: the code no longer declares the type
 */
export function findIncompatibilities(
  stored: TypeDescription,
  now: TypeDescription = { ...stored, fields: {} },
): readonly Difference[] {
  const missing = Object.entries(stored.fields).filter(
    ([field, { policy, isLearned }]) =>
      isLearned !== true && !Object.hasOwn(now.fields, field) && !policyFromDescription(policy),
  );
  const different = findDifferences(stored, now).filter(({ field }) => {
    const before = field === undefined ? undefined : stored.fields[field];
    const is = field === undefined ? undefined : now.fields[field];
    return !before || !is || !(before.isLearned === true || isRevisable(before, is));
  });
  const newlyRequired = Object.entries(now.fields).filter(
    ([field, { isRequired, fallback }]) =>
      isRequired === true && fallback === null && !wasRequired(stored, field),
  );
  return [
    ...different,
    // Without `field`, because any event of the type counts.
    ...newlyRequired.map(([field]) => ({
      detail: `${now.name}.${field} is required, and stored entities may be missing it; give it a default`,
    })),
    ...missing.map(([field]) => ({
      field,
      detail: `${now.name}.${field} is no longer declared; declare it again, because stored events use its custom policy`,
    })),
  ];
}

/** True also for a type that only other regions have declared so far: these check their own releases. */
function wasRequired({ fields }: TypeDescription, field: string): boolean {
  return fields[field]?.isRequired === true || Object.values(fields).every(({ isLearned }) => isLearned);
}

/** Whether events of the type, or changes of one field, may have been deleted. */
export function hasFinalField({ fields }: TypeDescription, only?: string): boolean {
  return Object.entries(fields).some(([name, { isFinal }]) => isFinal === true && name === (only ?? name));
}

/** Whether the field can take the policy that the code declares now, because another region declares it too. */
function isRevisable({ others = {}, isFinal }: FieldDescription, now: FieldDescription): boolean {
  if (isFinal === true) return false;
  return Object.values(others).some((policy) => combinePolicies(now.policy, policy) !== undefined);
}

/**
 * Finds what two schemas apply differently. Fields that only one of them has are no difference, and neither are value schemas and
 * defaults: a value is checked where it is written.
 */
export function findDifferences(before: TypeDescription, now: TypeDescription): readonly Difference[] {
  const { name } = now;
  const found: Difference[] = [];
  if (before.onDelete !== now.onDelete)
    found.push({ detail: `${name}: onDelete was '${before.onDelete}' and is '${now.onDelete}'` });
  if (before.consistency !== now.consistency) {
    const detail = `consistency was '${before.consistency}' and is '${now.consistency}'`;
    found.push({ detail: `${name}: ${detail}; declare it as it was, and move it with 'atoll type move'` });
  }
  if (before.partitionBy?.idBefore !== now.partitionBy?.idBefore)
    found.push({ detail: `${name}: partitionBy decides the shard of an entity, and differs from before` });
  for (const [field, { policy: was }] of Object.entries(before.fields)) {
    const is = Object.hasOwn(now.fields, field) ? now.fields[field]?.policy : undefined;
    if (is === undefined || combinePolicies(was, is) !== undefined) continue;
    const detail = `was ${nameOf(was)} and is ${nameOf(is)}; keep it as it was and declare a new field`;
    found.push({ field, detail: `${name}.${field} ${detail}` });
  }
  return found;
}

/**
 * The first description, with the fields and statuses that only the second one has, and its policies of a higher revision. A final
 * policy stays.
 *
 * @param type `undefined`: the type was not described before
 */
export function combineDescriptions(
  type: TypeDescription | undefined,
  other: TypeDescription,
): TypeDescription {
  if (!type) return combineDescriptions({ ...other, fields: {} }, other);
  const fields = Object.entries(other.fields).map(([field, described]): [string, FieldDescription] => {
    const known = Object.hasOwn(type.fields, field) ? type.fields[field] : undefined;
    return [field, known ? combineFields(known, described) : storedField(described)];
  });
  return { ...type, fields: { ...type.fields, ...Object.fromEntries(fields) } };
}

function combineFields(field: FieldDescription, other: FieldDescription): FieldDescription {
  // No other policy can read the base snapshots of a final one.
  const isKept = field.isFinal === true && combinePolicies(field.policy, other.policy) === undefined;
  const [later, earlier] = !isKept && revisionOf(other) > revisionOf(field) ? [other, field] : [field, other];
  const combined = combinePolicies(later.policy, earlier.policy);
  const policy = combined ?? later.policy;
  const final = (combined === undefined ? [later] : [later, earlier]).filter(({ isFinal }) => isFinal);
  return storedField({
    ...later,
    policy,
    isRequired: field.isRequired === true,
    isLearned: later.isLearned === true && (earlier.isLearned === true || !combined),
    isFinal: final.length > 0,
    finalSince: Math.min(revisionOf(later), ...final.map((one) => one.finalSince ?? revisionOf(one))),
    others: { ...field.others, ...other.others },
    // Later events of a region under this policy do not undo its earlier ones.
    writers: { ...field.writers, ...differingFrom(policy, other.writers) },
  });
}

/** The field as a database describes it: of the other regions, only those that declare or have written another policy. */
function storedField({
  policy,
  fallback,
  isRequired,
  isLearned,
  revision,
  isFinal,
  finalSince,
  ...regions
}: FieldDescription): FieldDescription {
  const others = differingFrom(policy, regions.others);
  const writers = revision === undefined && differingFrom(policy, regions.writers);
  return {
    policy,
    fallback,
    ...(isRequired === true && { isRequired }),
    ...(isLearned === true && { isLearned }),
    ...(revision !== undefined && { revision }),
    ...(isFinal === true && { isFinal }),
    ...(finalSince !== undefined && finalSince < (revision ?? 0) && { finalSince }),
    ...(others && { others }),
    ...(writers && { writers }),
  };
}

/** The regions that have another policy; `undefined` if there is none. */
function differingFrom(policy: Json, byRegion: FieldDescription['others'] = {}): FieldDescription['others'] {
  const differing = Object.entries(byRegion).filter(
    ([, other]) => other !== null && combinePolicies(policy, other) === undefined,
  );
  return differing.length > 0 ? Object.fromEntries(differing) : undefined;
}

const revisionOf = ({ revision = 0 }: FieldDescription): number => revision;

/**
 * What a database describes from now on, after a process with this schema could start. A policy that another region declares
 * replaces the one before in all regions; one that only this region declares does so only if there are no events
 * (`findIncompatibilities`).
 */
export function declareType(stored: TypeDescription, now: TypeDescription): TypeDescription {
  const fields = Object.entries(now.fields).map(([name, field]): [string, FieldDescription] => {
    const before = Object.hasOwn(stored.fields, name) ? stored.fields[name] : undefined;
    if (!before || combinePolicies(field.policy, before.policy) !== undefined) return [name, field];
    if (isRevisable(before, field)) return [name, { ...field, revision: revisionOf(before) + 1 }];
    // The region has applied a learned policy, unless that is a custom one.
    const isApplied = before.isLearned === true && policyFromDescription(before.policy) !== undefined;
    return [name, isApplied ? before : field];
  });
  const combined = combineDescriptions({ ...now, fields: Object.fromEntries(fields) }, stored);
  const checked = Object.entries(combined.fields).map(([name, field]) => {
    const { isRequired = false, fallback } = now.fields[name] ?? {};
    // Without a default, the process has started only if no entity is missing the field.
    return [
      name,
      storedField({ ...field, isRequired: isRequired && (fallback === null || wasRequired(stored, name)) }),
    ] as const;
  });
  return { ...combined, fields: Object.fromEntries(checked) };
}

/**
 * A description that both regions can apply the field by: the first one, with all statuses of either. `undefined` if they apply it
 * differently.
 */
export function combinePolicies(one: Json, other: Json): Json | undefined {
  if (!isObject(one) || !isObject(other)) return undefined;
  if (canonicalText(fixedPartOf(one)) !== canonicalText(fixedPartOf(other))) return undefined;
  if (one.of !== undefined || other.of !== undefined) {
    const of = combinePolicies(one.of ?? null, other.of ?? null);
    return of === undefined ? undefined : { ...one, of };
  }
  const [shorter, longer] = [statusesOf(one), statusesOf(other)].sort(
    (a, b) => (a?.length ?? 0) - (b?.length ?? 0),
  );
  if (!shorter || !longer) return shorter === longer ? one : undefined;
  return keepsOrder(shorter, longer) ? { ...one, statuses: longer } : undefined;
}

/** Parts of a policy's description that are compared separately. */
const comparedApart: ReadonlySet<string> = new Set(['statuses', 'of']);

function fixedPartOf(description: JsonObject): JsonObject {
  return Object.fromEntries(Object.entries(description).filter(([part]) => !comparedApart.has(part)));
}

/**
 * Whether the longer list has the statuses of the shorter one in the same order, and starts with the same. Otherwise the furthest
 * status of an entity, or its first one, would depend on the region.
 */
function keepsOrder(shorter: readonly string[], longer: readonly string[]): boolean {
  if (shorter[0] !== longer[0]) return false;
  let at = 0;
  for (const status of longer) if (status === shorter[at]) at += 1;
  return at === shorter.length;
}

/** For messages: name, version and options, such as `flag 1 {"concurrent":"enable-wins"}`. */
function nameOf(policy: Json): string {
  if (!isObject(policy)) return canonicalText(policy);
  const options = Object.fromEntries(Object.entries(policy).filter(([part]) => !namedApart.has(part)));
  const words = [String(policy.name), String(policy.version)];
  if (policy.of !== undefined) words.push(`of ${nameOf(policy.of)}`);
  if (Object.keys(options).length > 0) words.push(canonicalText(options));
  return words.join(' ');
}

const namedApart: ReadonlySet<string> = new Set(['name', 'version', 'of']);

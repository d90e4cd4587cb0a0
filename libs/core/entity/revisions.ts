import type { Json } from '../encoding/json.js';
import { combinePolicies, type FieldDescription, type TypeDescription } from './type-compatibility.js';

/*
 * A dispute about a policy usually ends at the start of a process, with a revision of the field (`declareType`). That needs a
 * database which has both policies at that moment. These rules end the other disputes, when no region declares the old policy any
 * more (PROTOCOL §12). Neither gives a field a policy that the code of this region contradicts.
 */

/** What the code of all regions declares of one type. */
export interface TypeSchemas {
  /** Absent: the code of this region does not declare the type. */
  readonly own: TypeDescription | undefined;
  /** For each other region in the settings, without exception: the fields that its code declares, with any policy. */
  readonly fieldsOfOthers: ReadonlyMap<string, ReadonlySet<string>>;
}

/** The stored description with only those fields that need a new revision; `undefined` if there is none. */
export function findRevisions(stored: TypeDescription, schemas: TypeSchemas): TypeDescription | undefined {
  const ownFields = new Map(Object.entries(schemas.own?.fields ?? {}));
  const fields = Object.entries(stored.fields).flatMap(([name, field]): [string, FieldDescription][] => {
    if (field.isFinal === true) return [];
    const own = ownFields.get(name);
    const { policy, fallback, revision = 0 } = field;
    if (own && combinePolicies(own.policy, policy) === undefined)
      return isAbandoned(name, field, own.policy, schemas)
        ? [[name, { ...own, revision: revision + 1 }]]
        : [];
    return hasAbandonedChanges(field, schemas)
      ? [[name, { policy, fallback, isLearned: true, revision: 1 }]]
      : [];
  });
  return fields.length > 0 ? { ...stored, fields: Object.fromEntries(fields) } : undefined;
}

/** Whether the stored policy is a learned one, and all regions that declare the field, at least two, have the policy of this region. */
function isAbandoned(
  name: string,
  { isLearned, others = {} }: FieldDescription,
  ownPolicy: Json,
  { fieldsOfOthers }: TypeSchemas,
): boolean {
  const declaring = [...fieldsOfOthers].filter(([, fields]) => fields.has(name));
  const isAlike = (region: string): boolean =>
    combinePolicies(ownPolicy, others[region] ?? null) !== undefined;
  return isLearned === true && declaring.length > 0 && declaring.every(([region]) => isAlike(region));
}

/**
 * Whether events were written under another policy, which no region declares any more.
 *
 * The region that wrote them decides: an event can arrive before the heartbeat that announces its release, so other regions
 * cannot tell. They decide only if that region was taken out of their settings.
 */
function hasAbandonedChanges(
  { writers = {}, others = {} }: FieldDescription,
  { fieldsOfOthers }: TypeSchemas,
): boolean {
  if (Object.keys(others).some((other) => fieldsOfOthers.has(other))) return false;
  return Object.keys(writers).some((writer) => !fieldsOfOthers.has(writer));
}

import type { EntityType } from './entity-type.js';

/** A declared type as JSON for clients, with its policies and value schemas. */
export function describeType(type: EntityType) {
  const { name, schemaVersion, onDelete, consistency, partitionBy, deadlineField } = type;
  const afterHours = type.expires && type.historyDays ? type.historyDays * 24 : type.lifetimeHours;
  const fields = [...type.fields].map(
    ([field, { policy, fallback = null, isRequired, references, claims }]) =>
      [
        field,
        {
          policy: policy.description,
          fallback,
          ...(isRequired && { required: true }),
          ...(references !== undefined && { references }),
          ...(claims !== undefined && { claims }),
        },
      ] as const,
  );
  const indexes = [...(type.indexes ?? [])].map(
    ([index, { by, orderBy, totals }]) =>
      [
        index,
        {
          by: by.map((field) => field.name),
          orderBy: orderBy?.name ?? null,
          ...(totals && { totals: totals.map((field) => field.name) }),
        },
      ] as const,
  );
  return {
    name,
    schemaVersion,
    onDelete,
    consistency,
    ...(partitionBy && { partitionBy: { idBefore: partitionBy.idBefore } }),
    ...(afterHours !== undefined && { expires: { afterHours } }),
    ...(deadlineField !== undefined && { expires: { at: deadlineField } }),
    ...(type.publish && { published: true }),
    fields: Object.fromEntries(fields),
    indexes: Object.fromEntries(indexes),
  };
}

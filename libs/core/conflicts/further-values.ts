import { sameDot } from '../clocks/dot.js';
import { canonicalText, compareUtf8 } from '../encoding/canonical-json.js';
import type { EntityState } from '../entity/entity-state.js';
import { type EntityType, fieldOf } from '../entity/entity-type.js';
import { everyField } from './footprints.js';
import type { ConflictSubject } from './resolutions.js';

/**
 * The values that a field has besides those of both sides of a conflict, as canonical JSON. A user who decided between
 * the two sides has not seen them, so a resolving write must not replace them.
 */
export function furtherValues(
  type: EntityType,
  state: EntityState,
  { field, low, high, places }: ConflictSubject,
): readonly string[] {
  if (field === everyField || !state.fields.has(field)) return [];
  const { policy } = fieldOf(type, field);
  if (!policy.siblings) return [];
  const ofSides = new Set<string>();
  const others = new Set<string>();
  for (const place of places) {
    for (const { dot, value } of policy.siblings(state.fields.get(field), place === '' ? [] : [place]))
      (sameDot(dot, low) || sameDot(dot, high) ? ofSides : others).add(canonicalText(value));
  }
  return [...others].filter((value) => !ofSides.has(value)).sort(compareUtf8);
}

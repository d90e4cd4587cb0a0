import { canonicalText } from '../encoding/canonical-json.js';
import type { Json } from '../encoding/json.js';
import { type EntityType, fieldOf } from '../entity/entity-type.js';
import type { Event } from '../events/event.js';

/** An event whose long values are replaced by their digests: enough to find its conflicts. */
export interface ShortEvent extends Event {
  readonly isShort: true;
}

/** Digests have 43 characters. */
const lengthMaxDefault = 200;
const digestPrefix = 'sha256:';

export interface ShortenOptions {
  /** SHA-256 of a string. */
  readonly digest: (text: string) => string;
  /** Length of the longest value that is kept, as canonical JSON. Must be equal for all events that are compared. */
  readonly lengthMax?: number;
}

/** Conflicts depend on whether values are equal, so a long history can be compared without keeping its values in memory. */
export function withoutLongValues(
  type: EntityType,
  event: Event,
  { digest, lengthMax = lengthMaxDefault }: ShortenOptions,
): Event | ShortEvent {
  let isShort = false;
  const replace = (value: Json): Json => {
    const text = canonicalText(value);
    // A value that looks like a digest is replaced too, so that it differs from the value with this digest.
    if (text.length <= lengthMax && !text.startsWith(`"${digestPrefix}`)) return value;
    isShort = true;
    return digestPrefix + digest(text);
  };
  const changes = event.changes.map((one) => {
    const { policy } = fieldOf(type, one.field);
    const change: unknown = policy.withValues && policy.readChange(one.change);
    if (change === undefined) return one;
    return { ...one, change: policy.writeChange(policy.withValues?.(change, replace)) };
  });
  // A description can be long too, and no conflict depends on it.
  const { description, ...rest } = event;
  if (isShort) return { ...rest, changes, isShort };
  return description === undefined ? event : rest;
}

export function isShortEvent(event: Event | ShortEvent): event is ShortEvent {
  return 'isShort' in event;
}

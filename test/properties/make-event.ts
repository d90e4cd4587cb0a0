import { parseDot, type Dot } from '@atoll/core/clocks/dot.js';
import type { VersionVector } from '@atoll/core/clocks/version-vector.js';
import type { AnyPolicy } from '@atoll/core/crdt/policy.js';
import { canonicalText } from '@atoll/core/encoding/canonical-json.js';
import type { Json, JsonObject } from '@atoll/core/encoding/json.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import type { DeleteRule, Event, FieldKey } from '@atoll/core/events/event.js';

/** Parses `us:3` as a dot of the first actor of region us. */
export function dotOf(text: string): Dot {
  const [region, seq] = text.split(':');
  const parsed = parseDot(`${region}~1:0:${seq}`);
  if (parsed === undefined) throw new Error(`not a dot: ${text}`);
  return parsed.dot;
}

/** Parses `us:3 eu:1` as a version vector. */
export function vectorOf(text: string): VersionVector {
  const dots = text.split(' ').filter(Boolean).map(dotOf);
  return new Map(dots.map(({ actor, seq }) => [actor, seq]));
}

export interface EventParts {
  /** For example `us:1 eu:2`. Default: empty. */
  readonly context?: string;
  readonly observed?: string;
  /** Changes by field key, such as `likes:counter`, like `changes`. Default: no changes. */
  readonly set?: Readonly<Record<FieldKey, Json>>;
  readonly changes?: readonly (readonly [fieldKey: FieldKey, change: Json])[];
  readonly kind?: 'update' | 'delete';
  readonly mutation?: string;
  readonly wallMillis?: number;
  readonly schemaVersion?: number;
  readonly group?: Event['group'];
}

/** An event of the entity sample/1, with defaults for everything that does not matter to a test. */
export function eventOf(dot: string, parts: EventParts = {}): Event {
  const { actor, seq } = dotOf(dot);
  const changes = [...(Object.entries(parts.set ?? {}) as [FieldKey, Json][]), ...(parts.changes ?? [])];
  return {
    shard: 7,
    dot: { actor, seq },
    prev: '',
    entity: { type: 'sample', id: '1' },
    kind: parts.kind ?? 'update',
    schemaVersion: parts.schemaVersion ?? 1,
    changes: changes.map(([fieldKey, change]) => ({ fieldKey, change })),
    context: vectorOf(parts.context ?? ''),
    ...(parts.observed === undefined ? {} : { observed: vectorOf(parts.observed) }),
    time: { wallMillis: parts.wallMillis ?? seq, counter: 0, actor },
    mutation: { id: parts.mutation ?? `key ${dot}`, digest: '' },
    ...(parts.group === undefined ? {} : { group: parts.group }),
  };
}

/**
 * An entity type that the events of `eventOf` belong to.
 *
 * @param fallbacks values of fields before the first change
 */
export function entityTypeOf(
  fields: Readonly<Record<string, AnyPolicy>>,
  onDelete: DeleteRule = 'update-wins',
  fallbacks: Readonly<Record<string, Json>> = {},
): EntityType {
  return {
    name: 'sample',
    schemaVersion: 1,
    onDelete,
    consistency: 'eventual',
    fields: new Map(
      Object.entries(fields).map(([name, policy]) => {
        const fallback = fallbacks[name];
        return [name, fallback === undefined ? { policy } : { policy, fallback }];
      }),
    ),
  };
}

/** The JSON of an event as it must be encoded: its head, and then the other properties as canonical JSON. */
export function inEventOrder(text: string): string {
  const { v, shard, actor, seq, prev, type, id, ...rest } = JSON.parse(text) as JsonObject;
  return `${JSON.stringify({ v, shard, actor, seq, prev, type, id }).slice(0, -1)},${canonicalText(rest).slice(1)}`;
}

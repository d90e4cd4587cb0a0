import { hash } from 'node:crypto';
import { outputOf } from '@atoll/core/crdt/check-value.js';
import type { ValueSchema, ValueTransform } from '@atoll/core/crdt/policy.js';
import { canonicalText } from '@atoll/core/encoding/canonical-json.js';
import type { Json } from '@atoll/core/encoding/json.js';

/**
 * Sample keys that the usual transforms change. Committed snapshots depend on this list, so it never changes.
 * `Date` parses none of the strings as a local time, because a snapshot must not depend on the time zone.
 */
const samples: readonly Json[] = [
  'Ab',
  ' Ada  Lovelace\t',
  'Ada.King+Tag@Example.COM',
  'HTTPS://WWW.Example.COM:443/a/../B/?c=D#E',
  'Cafe\u0301 É ß ﬁ_<&>',
  '+44 (0) 7700-900123',
  'ABCDEF01-2345-4678-89ab-CDEF01234567',
  '1970-01-02T03:04:05.678+02:00',
  'Xy'.repeat(600),
  1.23456789,
  -7.5,
  987_654_321,
  true,
];

/**
 * A hash for each transform of a value schema, by path. It covers the outputs for sample keys. The source
 * code of a function would be no use, because it changes with the bundler and with the version of zod.
 */
export function fingerprintTransforms(schema: ValueSchema): Readonly<Record<string, readonly string[]>> {
  const byPath: Record<string, string[]> = {};
  for (const transform of schema.transforms?.() ?? asOneTransform(schema))
    (byPath[transform.path] ??= []).push(
      hash('sha256', canonicalText(changedSamples(transform))).slice(0, 8),
    );
  return byPath;
}

/** For a library that does not show its steps. */
function asOneTransform(schema: ValueSchema): readonly ValueTransform[] {
  const whole: ValueTransform = { path: '', apply: (value) => outputOf(schema, value) };
  return changedSamples(whole).length > 0 ? [whole] : [];
}

/**
 * Pairs of a sample and its output. A sample can have the wrong type for a transform, which may then return
 * a default with a random id or the present time. So objects and outputs that vary do not count.
 */
function changedSamples({ apply }: ValueTransform): readonly Json[] {
  return samples.flatMap((sample) => {
    const output = apply(sample);
    if (output === undefined || typeof output === 'object') return [];
    return output !== sample && output === apply(sample) ? [[sample, output]] : [];
  });
}

import { covers, type VersionVector } from '@atoll/core/clocks/version-vector.js';
import { writtenVersion, type EntityState } from '@atoll/core/entity/entity-state.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import { hasEnded, isPurged } from '@atoll/core/entity/lifetime.js';

/** What has passed in all regions, for one shard. */
export interface Passed {
  /** The events that are at least `days` old. */
  readonly events: VersionVector;
  /** No region accepts a renewal of a deadline up to this time, and all earlier renewals have arrived. */
  readonly untilMillis: number;
}

/** One reason for which a region deletes entities of a type. */
export interface ExpiryRule {
  /** For logs, and unique among the rules. */
  readonly name: string;
  readonly type: EntityType;
  /** The rows that a scan reads. */
  readonly which: 'live' | 'conflicted';
  /** The age of `Passed.events`; `undefined` for a deadline. */
  readonly days: number | undefined;
  /** The time from one scan to the next; `undefined` for a deadline, whose scans follow their cost. */
  readonly intervalDays: number | undefined;
  readonly isDue: (state: EntityState, passed: Passed) => boolean;
}

/** Events of Atoll's own bookkeeping, such as a transfer of escrow, do not keep an entity alive. */
const isOld: ExpiryRule['isDue'] = (state, { events }) => covers(events, writtenVersion(state));

/**
 * @param isSwitched whether all processes have protocol version 3. An earlier one accepts a renewal after a
 *   deadline, and a rollback must find the data that it would have kept
 */
export function expiryRulesOf(
  type: EntityType,
  { isSwitched }: { readonly isSwitched: boolean },
): readonly ExpiryRule[] {
  const { name, historyDays, expires, lifetimeHours, deadlineField } = type;
  const live = { name, type, which: 'live', days: historyDays, intervalDays: 1, isDue: isOld } as const;
  const rules: ExpiryRule[] = expires ? [live] : [];
  if (!isSwitched) return rules;
  if (lifetimeHours !== undefined) {
    const days = lifetimeHours / 24;
    rules.push({ ...live, days, intervalDays: Math.min(1, days / 4) });
  }
  if (deadlineField !== undefined) {
    const isDue: ExpiryRule['isDue'] = (state, { untilMillis }) => hasEnded(type, state, untilMillis);
    rules.push({ ...live, days: undefined, intervalDays: undefined, isDue });
  }
  // A delete that met an edit has a conflict, which keeps the edit, and prevents the purge. A second delete
  // has seen both, and so ends the conflict.
  if (isPurged(type)) {
    const isDue: ExpiryRule['isDue'] = (state, passed) => !state.exists && isOld(state, passed);
    rules.push({ ...live, name: `conflicts of ${name}`, which: 'conflicted', isDue });
  }
  return rules;
}

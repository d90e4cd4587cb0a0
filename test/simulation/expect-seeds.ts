import { expect } from 'vitest';
import { runSeeds, seedsFrom } from './seeds.js';
import { faultKinds } from './world/faults.js';

/** Each of these must occur in some run. Otherwise the simulation does not test it. */
const commonSituations = [
  'strong write',
  'atomic group',
  'write with acks',
  'acks_incomplete',
  'strong read',
  'quorum read',
  'bounded read',
  'causal read',
  'stale read',
  'read of a group',
  'session query in another region',
  'query without a deleted entity',
  'point-in-time read',
  'pages from several regions',
  'change of a browser rejected',
  'change of a browser undecided',
  'tab reloaded',
  'response to a browser lost',
  'wait for a dependency',
  'commit of dependent shards',
  'type_moving',
  'escrow_lapsed',
  'outbox sent again',
  'forged event',
  'malformed message',
  'database destroyed',
  'restore of one database',
  'event lost with its database',
  'conflicts_total',
  'duplicate_events_total',
  'escrow_requests_total',
  'events_redelivered_total',
  'missing_ranges_fetched_total',
  'policy_mismatch_total',
];

/** With fewer seeds, these may be missing by chance. */
const seedsForAll = 200;
const rareSituations = [
  ...faultKinds,
  'crash before a commit',
  'crash after a commit',
  'commit with unknown outcome',
  'clock_out_of_bounds',
  'event of another deployment',
  'restore of several databases',
  'delete of a browser',
  'key of a browser expired',
  'lock stolen',
  'browser goes back',
  'event discarded',
  'restore unnoticed',
  'fork ended',
  'join without evidence',
  'stated that nothing was restored',
  'unfinished remove-region, back',
  'unfinished remove-region, forward',
  'unfinished move-type, back',
  'unfinished move-type, forward',
  'batches_fenced_total',
  'events_compacted_total',
  'erasure',
  'strong erasure',
  'concurrent change erased',
  'entity expired',
  'verification under load',
  'damage repaired',
  'base snapshot and row changed',
  'database bootstrapped',
  'position expired',
  'retry in a quiet entity with a base snapshot',
  'old value overwritten unread',
  'restart after the last own event was compacted',
  'Kafka down for long',
  'escrow_revocations_total',
  'events_quarantined_total',
];

/** Fails if a run has violated an invariant, or a required situation never occurred. */
export async function expectSeedsToHold(first: number, count: number): Promise<void> {
  const { failures, runsWith } = await runSeeds(seedsFrom(first, count));
  expect(failures).toEqual([]);
  const required = [...commonSituations, ...(count >= seedsForAll ? rareSituations : [])];
  expect(required.filter((name) => !runsWith.has(name))).toEqual([]);
}

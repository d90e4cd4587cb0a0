import { expect } from 'vitest';
import { inFullSize, sized } from '../scenario-size.js';
import { startSeedsWorker } from './seeds-worker.js';
import { seedsFrom } from './seeds.js';
import { faultKinds } from './world/faults.js';
import type { Feature } from './world/swarm.js';

/**
 * In the full size, each of these must occur in some run, as must each kind of fault. Otherwise the
 * simulation does not test it.
 */
const situations = [
  'strong write',
  'atomic group',
  'dry run',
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
  'follower equal to its region',
  'projection equal to its region',
  'command published',
  'correction published',
  'change of a browser rejected',
  'change of a browser undecided',
  'tab reloaded',
  'response to a browser lost',
  'wait for a dependency',
  'commit of dependent shards',
  'type_moving',
  'strong reservation expired',
  'required field of draft read',
  'required field of article read',
  'outbox sent again',
  'write number taken',
  'write number freed',
  'write number given out in two regions',
  'forged event',
  'malformed message',
  'database destroyed',
  'removal answered',
  'removal answered by a minority',
  'restore of one database',
  'event lost with its database',
  'conflicts_total',
  'open conflict listed',
  'past conflict listed',
  'write replaced while shown',
  'write named',
  'write behind a named write',
  'write marked as lost',
  'conflict of last-writer-wins',
  'conflict of multi-value',
  'conflict of update-wins',
  'conflict of delete-wins',
  'update of a deleted entity rejected',
  'conflict met by a retried command',
  'open conflict with a side below the base snapshot',
  'past conflict with a side below the base snapshot',
  'open conflict listed with a compacted side',
  'unread value kept',
  'unread value kept by a retried command',
  'unread value deleted',
  'unread value erased',
  'conflict of counter',
  'reset concurrent with an increment',
  'reset concurrent with a delete',
  'retried reset',
  'reset compacted',
  'reset erased',
  'duplicate_events_total',
  'attempts_read_total',
  'retried write',
  'retried removal',
  'retried delete',
  'write that had seen only some attempts',
  'removal that had seen only some attempts',
  'delete that had seen only some attempts',
  'escrow_requests_total',
  'events_redelivered_total',
  'missing_ranges_fetched_total',
  'rollback',
  'two releases in one region',
  'two protocol versions in one region',
  'switch rejected: precondition_failed',
  'switch rejected: unavailable',
  'commit before a region has learned of the switch',
  'commit after the switch',
  'unknown_field',
  'property kept by an older release',
  'escrow of a hidden counter moved',
  'hidden field deleted',
  'hostile events quarantined',
  'events_compacted_total',
  'erasure',
  'entity expired',
  'damage repaired',
  'patch checked',
  'database bootstrapped',
  'database cloned',
  'query with in',
  'concurrent creations',
  'unequal creations',
  'retried creation',
  'creation waits',
  'creation without a region',
  'text created twice',
  'concurrent saves',
  'retried save',
  'unique update',
  'unique: value_taken',
  'transaction committed',
  'transaction ran again',
  'transaction prevented write skew',
  'transaction read an absent entity',
  'transaction rejected',
  'transaction replayed after other writes',
  'transaction replayed after a rejection',
  'attempts of a transaction raced',
  'transaction replayed by another leader',
  'transaction rejected by a region',
  'transaction read in a region that is behind',
  'transaction read in a restored region',
  'transaction read in a region that is cut off from the leader',
  'transaction hid a stale result',
  'transaction hid a stale error',
  'transaction hid a stale rejection by a region',
  'no_majority',
  'leader cut off',
  'crash before a commit',
  'crash after a commit',
  'commit with unknown outcome',
  'clock_out_of_bounds',
  'event of another deployment',
  'restore of several databases',
  'delete of a browser',
  'unseen_write',
  'unseen_removal',
  'browser overwrites an unread value',
  'browser overwrites its queued value',
  'key of a browser expired',
  'lock stolen',
  'browser goes back',
  'event discarded',
  'restore unnoticed',
  'restart record',
  'fork ended',
  'join without evidence',
  'stated that nothing was restored',
  'unfinished remove-region, back',
  'unfinished remove-region, forward',
  'unfinished move-type, back',
  'unfinished move-type, forward',
  'batches_fenced_total',
  'strong erasure',
  'concurrent change erased',
  'conflict of remove-wins-set',
  'conflict of flag',
  'conflict of add-wins-map',
  'conflict erased',
  'conflict met by a strong write',
  'delete concurrent with text',
  'delete concurrent with bounded-counter',
  'verification under load',
  'base snapshot and row changed',
  'position expired',
  'projection rebuilt',
  'command published with two origins',
  'discarded write not published',
  'retry in a quiet entity with a base snapshot',
  'old value overwritten unread',
  'restart after the last own event was compacted',
  'Kafka down for long',
  'fallback reported',
  'escrow_revocations_total',
  'events_quarantined_total',
  'kafka_rereads_total',
] as const;

type Situation = (typeof situations)[number];

/** The features that make a situation likely. A situation that most runs can reach needs no entry. */
const featuresFor: Partial<Record<string, readonly Feature[]>> = {
  'bounded read': ['levels'],
  'concurrent creations': ['creations'],
  'unequal creations': ['creations'],
  'retried creation': ['creations'],
  'creation waits': ['creations', 'upgrade'],
  'creation without a region': ['creations', 'lateRegion'],
  'text created twice': ['texts'],
  'concurrent saves': ['texts'],
  'retried save': ['texts'],
  'leader cut off': ['strong'],
  'transaction replayed by another leader': ['transactions', 'handovers'],
  'transaction read in a restored region': ['transactions', 'restores'],
  'transaction read in a region that is cut off from the leader': ['transactions'],
  'transaction hid a stale rejection by a region': ['transactions'],
  'projection equal to its region': ['publishing'],
  'command published': ['publishing'],
  'correction published': ['publishing', 'outboxes'],
  'follower equal to its region': ['feeds'],
  'session query in another region': ['queries', 'sessions'],
  'query without a deleted entity': ['queries', 'deletes'],
  'change of a browser rejected': ['browsers'],
  'change of a browser undecided': ['browsers'],
  'tab reloaded': ['browsers'],
  'response to a browser lost': ['browsers'],
  'commit of dependent shards': ['causal'],
  type_moving: ['moves'],
  'strong reservation expired': ['wallets'],
  'required field of draft read': ['objects'],
  'required field of article read': ['objects'],
  'retried delete': ['deletes'],
  'delete that had seen only some attempts': ['deletes'],
  'forged event': ['liar'],
  'malformed message': ['liar'],
  'database destroyed': ['destruction'],
  'removal answered': ['removals'],
  'removal answered by a minority': ['removals'],
  'restore of one database': ['restores'],
  'event lost with its database': ['destruction'],
  'write behind a named write': ['races'],
  'write marked as lost': ['races'],
  'conflict of multi-value': ['quietEntities'],
  'conflict of delete-wins': ['races'],
  'update of a deleted entity rejected': ['races'],
  'open conflict with a side below the base snapshot': ['quietEntities'],
  'past conflict with a side below the base snapshot': ['quietEntities'],
  'open conflict listed with a compacted side': ['quietEntities'],
  'unread value deleted': ['versions', 'races'],
  'unread value erased': ['versions', 'races', 'erasures'],
  'reset concurrent with a delete': ['races'],
  'reset compacted': ['retention'],
  'conflict of counter': ['races'],
  'retried reset': ['races'],
  'unread value kept by a retried command': ['versions', 'races', 'quietEntities'],
  'reset erased': ['races', 'erasures'],
  'escrow of a hidden counter moved': ['deploys', 'escrow'],
  'hidden field deleted': ['deploys', 'deletes'],
  'two protocol versions in one region': ['upgrade'],
  'switch rejected: precondition_failed': ['upgrade'],
  'switch rejected: unavailable': ['upgrade'],
  'commit before a region has learned of the switch': ['upgrade'],
  'commit after the switch': ['upgrade'],
  'hostile events quarantined': ['liar'],
  events_compacted_total: ['retention'],
  erasure: ['erasures'],
  'entity expired': ['expiry'],
  'damage repaired': ['repair'],
  'patch checked': ['patches'],
  'database cloned': ['destruction'],
  'database bootstrapped': ['retention', 'destruction'],
  'delete of a browser': ['browsers', 'deletes'],
  'key of a browser expired': ['browsers'],
  'fork ended': ['forks'],
  'restart record': ['retention', 'outages'],
  'join without evidence': ['restores'],
  'stated that nothing was restored': ['restores'],
  'conflict met by a strong write': ['moves', 'races'],
  'delete concurrent with bounded-counter': ['escrow', 'deletes'],
  'verification under load': ['repair'],
  'base snapshot and row changed': ['repair', 'retention'],
  'position expired': ['feeds', 'retention'],
  kafka_rereads_total: ['fullBuffers', 'restores'],
  escrow_revocations_total: ['escrow', 'destruction'],
} satisfies Partial<Record<Situation, readonly Feature[]>>;

/** For all missing situations together. About one run in 100 reaches the rarest. */
const extraRunsMax = sized({ short: 0, full: 400 });

/** One per core of a small machine. */
const workersCount = 2;

/**
 * Fails if a run has violated an invariant. The full size also fails if a required situation never occurred.
 *
 * Each change of the engine changes what a seed reaches. So while a situation is missing, the test runs
 * further seeds that have the features for it.
 */
export async function expectSeedsToHold(first: number, count: number): Promise<void> {
  const missing = new Set<string>([...faultKinds, ...situations]);
  const failures: string[] = [];
  let patches = 0;

  function* seedsToRun(): Generator<number> {
    yield* seedsFrom(first, count);
    for (let runs = 0, next = first + count; runs < extraRunsMax && missing.size > 0; runs += 1) {
      if (failures.length > 0) return;
      const seed = seedsFrom(next, 1, featuresFor[[...missing][runs % missing.size]!])[0]!;
      next = seed + 1;
      yield seed;
    }
  }
  const seeds = seedsToRun();

  async function work(): Promise<void> {
    await using worker = startSeedsWorker();
    for (const seed of seeds) {
      const report = await worker.run(seed);
      failures.push(...report.failures);
      patches += report.checkedPatches;
      for (const name of report.runsWith.keys()) missing.delete(name);
    }
  }
  await Promise.all(Array.from({ length: workersCount }, work));

  expect(failures).toEqual([]);
  inFullSize(() => {
    expect(patches).toBeGreaterThanOrEqual(10_000);
    expect([...missing]).toEqual([]);
  });
}

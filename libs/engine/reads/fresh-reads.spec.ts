import { describe, expect, it } from 'vitest';
import type { Level } from '@atoll/core/sessions/level.js';
import { firstActors } from '@atoll/core/lifecycle/shard-actors.js';
import { OwnedShards } from '@atoll/engine/executor/owned-shards.js';
import { createShardState } from '@atoll/engine/shard/shard-state.js';
import { ProgressSignal } from '@atoll/engine/runtime/signal.js';
import { limitsDefault } from '@atoll/engine/ports/limits.js';
import type { EventLog } from '@atoll/engine/ports/event-log.js';
import { PeerUnavailable, type Peers } from '@atoll/engine/ports/peers.js';
import { ManualClock } from '@atoll/test/simulation/harness/manual-clock.js';
import { MemoryTelemetry } from '@atoll/test/simulation/harness/memory-telemetry.js';
import { regionContext } from '@atoll/test/simulation/harness/region-context.js';
import { PeerRequests } from '../protocol/peer-requests.js';
import { LinkDelays } from '../runtime/link-delays.js';
import { FreshReads } from './fresh-reads.js';
import { TimeSlices } from '../runtime/time-slices.js';
import { LevelReads } from './level-reads.js';
import type { ReadRequest } from './read-result.js';
import { KnownCursors } from '../anti-entropy/known-cursors.js';
import { RegionCursors } from '../anti-entropy/region-cursors.js';
import { Staleness } from '../anti-entropy/staleness.js';
import type { ShardStore, RegionCursorRow, ShardImage } from '../ports/stores/shard-store.js';
import { MissingRanges } from '../replication/missing-ranges.js';
import { uncountedWait } from '../overload/waiting-calls.js';

const image = (stored: number): ShardImage => ({
  fence: { ownerEpoch: 1, batch: stored, lastSeq: stored },
  hybridFloorMillis: 0,
  cursors: [{ actor: 'eu~1', stored, hash: '', applied: stored }],
  unapplied: [],
  promised: '',
  publishedOffsets: new Map(),
  actors: firstActors,
});

/**
 * A process whose memory may be older than its database, because another process owns the shard now. Other
 * regions do not respond.
 */
function behindItsDatabase(
  storedInMemory: number,
  storedInDatabase: number,
  {
    allRegions = ['eu'],
    isSilent = () => false,
  }: { allRegions?: readonly string[]; isSilent?: () => boolean } = {},
) {
  const clock = new ManualClock();
  const progress = new ProgressSignal(clock);
  const ownedShards = new OwnedShards();
  ownedShards.acquired(createShardState(0, image(storedInMemory)));
  const rows: readonly RegionCursorRow[] = image(storedInDatabase).cursors.map((row) => ({
    ...row,
    causal: row.stored,
  }));
  const log = {
    identity: { deployment: 'default', region: 'eu', actor: 'eu~1', shards: 1 },
    shards: {
      cursors: () =>
        isSilent() ? new Promise<never>(() => undefined) : Promise.resolve(new Map([[0, rows]])),
    } as Partial<ShardStore>,
  } as Partial<EventLog> as EventLog;
  const telemetry = new MemoryTelemetry();
  const linkDelays = new LinkDelays(telemetry);
  const peers = {
    regions: allRegions.slice(1),
    request: () => Promise.reject(new PeerUnavailable('partitioned')),
  } as Partial<Peers> as Peers;
  const context = regionContext({ log, clock, progress, telemetry, allRegions, peers });
  const knownCursors = new KnownCursors(ownedShards);
  const staleness = new Staleness(context, { linkDelays, cursors: knownCursors });
  const cursors = new RegionCursors(context, {
    knownCursors,
    staleness,
    ownedShards,
    missingRanges: new MissingRanges({ limits: limitsDefault, isReporting: () => false }),
    owners: { ownerOf: () => undefined },
    peerTracker: { isOutOfReach: () => false },
  });
  let ownershipChecks = 0;
  const freshReads = new FreshReads(context, {
    peerRequests: new PeerRequests(context),
    cursors,
    staleness,
    antiEntropy: { receiveCursors: () => undefined },
    owners: {
      refresh: () => {
        ownershipChecks += 1;
        ownedShards.lost(0);
        progress.notify();
      },
    },
  });
  return {
    context,
    clock,
    telemetry,
    staleness,
    freshReads,
    ownedShards,
    ownershipChecks: () => ownershipChecks,
  };
}

describe('a process whose memory is older than its database', () => {
  it('does not serve a quorum read from a shard that it has lost', async () => {
    const { clock, freshReads, ownedShards, ownershipChecks } = behindItsDatabase(1, 2);
    let isDone = false;
    const reading = freshReads.catchUpWithMajority(0, 1_000).then(() => (isDone = true));
    await clock.advance(20);
    expect([isDone, ownershipChecks()]).toEqual([false, 0]);
    await clock.advance(200);
    await reading;
    expect([ownershipChecks(), ownedShards.stateOf(0)]).toEqual([1, undefined]);
  });

  it('does not serve a bounded read from a shard that it has lost', async () => {
    const { clock, freshReads, ownershipChecks } = behindItsDatabase(1, 2);
    const level = { kind: 'bounded', maxMillis: 1_000, otherwise: 'reject' } as const;
    let isDone = false;
    const bound = {
      cursorKindNow: () => Promise.resolve('applied' as const),
      deadlineMillis: 1_000,
      wait: uncountedWait,
    };
    const reading = freshReads.ensureFresh(0, level, bound).then(() => (isDone = true));
    await clock.advance(20);
    expect(isDone).toBe(false);
    await clock.advance(200);
    await reading;
    expect(ownershipChecks()).toBe(1);
  });

  it('does not wait if its memory is up to date', async () => {
    const { clock, freshReads, ownershipChecks } = behindItsDatabase(2, 2);
    expect(await freshReads.catchUpWithMajority(0, 1_000)).toEqual(new Map([['eu~1', 2]]));
    expect([clock.monotonicMillis(), ownershipChecks()]).toEqual([0, 0]);
  });
});

describe('a read whose database does not respond', () => {
  const waitMillis = 100;
  const outcome = async (level: Level, allRegions: readonly string[]): Promise<unknown> => {
    let silent = false;
    const region = behindItsDatabase(1, 1, { allRegions, isSilent: () => silent });
    await region.freshReads.catchUpWithDatabase(0, 1_000);
    silent = true;
    const unused = (): never => {
      throw new Error('unexpected read');
    };
    const levels = new LevelReads(region.context, {
      slices: new TimeSlices(region.context.clock),
      ...region,
      sessions: { withoutLost: unused },
      strongReads: undefined as never,
      readCovered: unused,
      readSnapshot: unused,
      resultOf: unused,
      hasUnapplied: unused,
    });
    const request = { shard: 0, level, deadlineMillis: waitMillis, wait: uncountedWait } as ReadRequest;
    const reading = levels.read([request], level).catch((error: unknown) => error);
    await region.clock.advance(waitMillis + 50);
    return reading;
  };

  it('fails with too_stale if that is known without the database', async () => {
    const level = { kind: 'bounded', maxMillis: 90, otherwise: 'fetch' } as const;
    expect(await outcome(level, ['eu', 'us'])).toMatchObject({ code: 'too_stale' });
    const young = { ...level, maxMillis: 10_000 };
    expect(await outcome(young, ['eu'])).toMatchObject({ code: 'deadline_exceeded' });
  });

  it('fails with no_quorum if that is known without the database', async () => {
    const level = { kind: 'quorum' } as const;
    expect(await outcome(level, ['eu', 'us', 'ap'])).toMatchObject({ code: 'no_quorum' });
    expect(await outcome(level, ['eu'])).toMatchObject({ code: 'deadline_exceeded' });
  });
});

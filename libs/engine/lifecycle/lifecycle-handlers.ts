/**
 * Handles the requests about lost, restored and removed databases. An actor is the name of one database, and
 * a stream is its events in one shard.
 *
 * - `database`: another region asks what this region remembers of it, to detect lost commits
 *   (`DatabaseGuard`). The response also has the protocol version in use (`ProtocolSwitch`).
 * - `join`: a new database asks to be accepted in place of the earlier ones of its region (`Joining`).
 * - `remove`: an operator of this region gives up another region (`RemovalAdmin`).
 * - `removal`: another region asks how far a removal is here (`Removals`).
 * - `sharing`: another region asks who gets a share of a new bounded counter (`SharingAgreement`).
 * - `give-up`: a process of this region asks to stop waiting for a lost stream (`AwaitedStreams`).
 */
import { regionOf, type Actor } from '@atoll/core/clocks/dot.js';
import { getOrPut } from '@atoll/core/encoding/collections.js';
import type { EventLog } from '../ports/event-log.js';
import type { LastCompacted } from '../ports/stores/compaction-store.js';
import { actorsMax, type DatabaseResponse } from '../protocol/messages.js';
import type { RequestHandlers } from '../protocol/request-router.js';
import type { PeerTracker } from '../replication/peer-tracker.js';
import { mapStorageErrors } from '../runtime/errors.js';
import type { RegionContext } from '../runtime/region-context.js';
import { streamKey } from '../runtime/stream-key.js';
import type { LostStreams } from './lost-streams/lost-streams.js';
import type { ProtocolSwitch } from './protocol-switch.js';
import type { RegionLifecycle } from './region-lifecycle.js';
import type { ShardRemovals } from './shard-removals.js';
import type { SharingAgreement } from './sharing-agreement.js';
import { shardReportResponse, type ReplacementRecords } from './replacement-records.js';

export interface LifecycleHandlersParts {
  readonly replacementRecords: Pick<ReplacementRecords, 'handle'>;
  readonly shardRemovals: Pick<ShardRemovals, 'remove' | 'removal'>;
  readonly sharingAgreement: Pick<SharingAgreement, 'report'>;
  readonly lostStreams: LostStreams;
  readonly peerTracker: Pick<PeerTracker, 'renewalsOf' | 'renewalsAgeMillis'>;
  readonly lifecycle: Pick<RegionLifecycle, 'isStopped' | 'state'>;
  readonly protocolSwitch: Pick<ProtocolSwitch, 'read'>;
}

/** The requests of regions that check their database, join, or remove another region. */
export function lifecycleHandlers(
  { log }: RegionContext,
  {
    replacementRecords,
    shardRemovals,
    sharingAgreement,
    lostStreams,
    peerTracker,
    lifecycle,
    protocolSwitch,
  }: LifecycleHandlersParts,
) {
  return {
    database: {
      async serve(_request, region) {
        const known = await mapStorageErrors(async () => {
          const [database, protocol] = await Promise.all([
            databaseOf(region, log, peerTracker),
            protocolSwitch.read(),
          ]);
          return { ...database, protocol };
        });
        // These flags warn the sender that this database may have lost commits too.
        if (lifecycle.isStopped) return { ...known, isStopped: true };
        return lifecycle.state.check ? { ...known, isChecking: true } : known;
      },
    },
    join: {
      execute: ({ replacementRecord, lastSeqs }, state) =>
        replacementRecords.handle(state, replacementRecord, lastSeqs),
    },
    remove: {
      action: ({ shard, region }) => ({ action: 'RemoveRegion', target: { shard, removed: region } }),
      execute: ({ region, actors }, state) => shardRemovals.remove(state, region, actors),
    },
    removal: { execute: ({ region }, state) => shardRemovals.removal(state, region) },
    sharing: { execute: ({ regions }, state) => sharingAgreement.report(state, regions) },
    'give-up': {
      execute: async ({ actor }, state) =>
        shardReportResponse(state, log.identity.actor, await lostStreams.giveUp(state, actor)),
    },
  } satisfies RequestHandlers;
}

/**
 * Collects what this region knows about the databases of another region.
 *
 * @throws LogUnavailable
 */
async function databaseOf(
  region: string,
  log: EventLog,
  peerTracker: LifecycleHandlersParts['peerTracker'],
): Promise<DatabaseResponse> {
  const owners = await log.ownership.owners();
  const compacted = lastOfStreams(await log.compaction.lastCompacted());
  const endedIn = new Map(owners.map(({ shard, actors }) => [shard, actors.lastSeqs]));
  // List the streams of the asking region, and the ended streams of any region. A database with events beyond
  // such an end cannot join.
  const streams = [...(await log.shards.cursors())].flatMap(([shard, rows]) => {
    const stored = new Map(rows.map(({ actor, stored: seq, hash }) => [actor, { seq, hash }]));
    const ended = endedIn.get(shard);
    return [...new Set([...stored.keys(), ...(ended?.keys() ?? [])])]
      .filter((actor) => regionOf(actor) === region || ended?.has(actor) === true)
      .map((actor) => {
        const last = stored.get(actor) ?? { seq: 0, hash: '' };
        const end = ended?.get(actor);
        return { shard, actor, ...last, ...(end !== undefined && { end }) };
      })
      .filter(({ seq, end }) => seq > 0 || end !== undefined);
  });
  const accepted = owners.flatMap((owner) => owner.actors.replacementRecords.get(region) ?? []);
  // Each shard accepts a replacement separately, so some may still have an older record. Take the record that
  // no other replaces.
  const replacementRecord = accepted.find(
    (one) => !accepted.some(({ replaces }) => replaces.includes(one.actor)),
  );
  // Heartbeats carry a database's count of lease renewals. A restore sets that count back, which the asking
  // region can then see.
  const renewals = peerTracker.renewalsOf(region);
  const removed = new Map<string, Set<Actor>>();
  for (const { actors } of owners)
    for (const [one, removal] of actors.removed) {
      const all = getOrPut(removed, one, () => new Set<Actor>());
      for (const actor of removal.actors) all.add(actor);
    }
  return {
    kind: 'database',
    ...(owners.some(({ actors }) => !actors.isJoined) && { isJoining: true }),
    ...(compacted.length > 0 && { compacted }),
    streams,
    renewals,
    ...(renewals && { renewalsAgeMillis: peerTracker.renewalsAgeMillis(region) }),
    replacementRecord,
    // Truncate the lists: a faulty region may have reported more databases than a response may contain.
    removed: [...removed].map(([one, actors]) => [one, [...actors].slice(0, actorsMax)]),
  };
}

/** The last compacted event of each stream, of any type. */
function lastOfStreams(rows: readonly LastCompacted[]) {
  const ascending = rows.map(({ shard, dot }) => ({ shard, ...dot })).sort((a, b) => a.seq - b.seq);
  return [...new Map(ascending.map((last) => [streamKey(last.shard, last.actor), last])).values()];
}

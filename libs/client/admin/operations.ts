import type {
  ChangeVotersResponse,
  DiscardedResponse,
  ErasureResponse,
  ErasuresResponse,
  EscrowOperationResponse,
  HandoverResponse,
  LinksResponse,
  VotersResponse,
  MoveTypeResponse,
  QuarantineResponse,
  RegionJoinResponse,
  RegionRemovalResponse,
  ShardsResponse,
  SloResponse,
  TopologyResponse,
  TypesResponse,
} from '@atoll/api/admin-responses.js';
import { NoResponse, RequestRejected } from '../errors.js';
import type { RegionClient } from '../region-client.js';

/** The operators' API under /v1/admin. Changes are dry runs if `dryRun` is true. */

/** What these functions need of a `RegionClient`. The console has one of its own, which runs in a browser. */
export type AdminClient = Pick<RegionClient, 'region' | 'get' | 'post'>;

export type Topology = TopologyResponse;
export type LinkInfo = LinksResponse['links'][number];
/** How long the events of a link took. */
export type RecentLag = SloResponse['recentLagMillis'][number];
export type ShardInfo = ShardsResponse['shards'][number];
/** An event that is stored and not applied. */
export type UnappliedEvent = QuarantineResponse['events'][number];
/** A strong event that a new leader excluded. */
export type DiscardedEvent = DiscardedResponse['events'][number];
/** Leader and epoch of a shard after a handover. */
export type HandoverResult = HandoverResponse;
/** Voters of strong shards. `number` counts the changes of the membership. */
export type Membership = ChangeVotersResponse['after'];
export type VoterStatus = VotersResponse;
export type MembershipChangeResult = ChangeVotersResponse;
export type RegionJoin = RegionJoinResponse;
export type RegionRemoval = RegionRemovalResponse;
export type TypeModes = TypesResponse;
export type TypeMoveResult = MoveTypeResponse;
/** How a type is replicated in one shard. */
export type ShardMode = MoveTypeResponse['shards'][number];
export type Consistency = MoveTypeResponse['goal'];
/** The audit entry of an erasure, and its progress in one region. */
export type Erasure = ErasuresResponse['erasures'][number];
export type EscrowOperationResult = EscrowOperationResponse;

export function readTopology(region: AdminClient): Promise<Topology> {
  return region.get<Topology>('/v1/admin/topology');
}

export async function readLinks(region: AdminClient): Promise<readonly LinkInfo[]> {
  return (await region.get<{ readonly links: readonly LinkInfo[] }>('/v1/admin/links')).links;
}

export async function readShards(region: AdminClient): Promise<readonly ShardInfo[]> {
  return (await region.get<{ readonly shards: readonly ShardInfo[] }>('/v1/admin/shards')).shards;
}

export async function readQuarantine(region: AdminClient): Promise<readonly UnappliedEvent[]> {
  return (await region.get<{ readonly events: readonly UnappliedEvent[] }>('/v1/admin/quarantine?limit=1000'))
    .events;
}

export async function readDiscarded(region: AdminClient): Promise<readonly DiscardedEvent[]> {
  return (await region.get<{ readonly events: readonly DiscardedEvent[] }>('/v1/admin/discarded?limit=1000'))
    .events;
}

/**
 * Makes a region the leader of a shard. The current leader first decides everything that it has accepted. With `force` it is
 * not involved, because it does not respond; events that no majority stores are then discarded.
 */
export function handOver(
  region: AdminClient,
  request: {
    readonly shard: number;
    readonly to: string;
    readonly force: boolean;
    readonly dryRun?: boolean;
  },
): Promise<HandoverResult> {
  const { shard, to, force, dryRun = false } = request;
  return region.post<HandoverResult>(`/v1/admin/shards/${shard}/handover`, { to, force, dryRun });
}

export function readVoters(region: AdminClient): Promise<VoterStatus> {
  return region.get<VoterStatus>('/v1/admin/voters');
}

/** Adds a voter of strong shards, or removes one. */
export function changeVoters(
  region: AdminClient,
  change: {
    readonly change: 'add' | 'remove';
    readonly region: string;
    readonly witness?: boolean;
    readonly stopped?: boolean;
    readonly dryRun: boolean;
  },
  maxWaitMillis = 20_000,
): Promise<MembershipChangeResult> {
  return region.post<MembershipChangeResult>('/v1/admin/voters', change, { maxWaitMillis });
}

/** Time for a region to notice that its database was replaced, and to start again. */
const joinMillisMax = 60_000;
const joinPauseMillis = 500;

/**
 * Lets a region continue with a database that is missing commits, or is new. The caller confirms that the earlier database is out of use.
 * Nothing changes if the region needs no new identity, so the request is retried while the region starts.
 *
 * @param onWait is called with the reason when that changes
 */
export async function joinRegion(
  region: AdminClient,
  request: { readonly dryRun: boolean; readonly notRestored?: boolean },
  onWait: (reason: string) => void = () => undefined,
): Promise<RegionJoin> {
  let waitsFor = '';
  const untilMillis = performance.now() + joinMillisMax;
  for (;;) {
    try {
      return await region.post<RegionJoin>('/v1/admin/region/join', request, { maxWaitMillis: 20_000 });
    } catch (error) {
      const isStarting =
        error instanceof NoResponse || (error instanceof RequestRejected && error.code === 'unavailable');
      if (!isStarting || performance.now() > untilMillis) throw error;
      if (error.message !== waitsFor) onWait((waitsFor = error.message));
      await new Promise((resolve) => setTimeout(resolve, joinPauseMillis));
    }
  }
}

/**
 * Lets a region continue without another region, which will not return with the data that it had. To be sent to all remaining regions:
 * each waits until the others have removed it too.
 */
export function removeRegion(
  region: AdminClient,
  request: { readonly region: string; readonly dryRun: boolean },
): Promise<RegionRemoval> {
  return region.post<RegionRemoval>('/v1/admin/region/remove', request, { maxWaitMillis: 20_000 });
}

export function readTypes(region: AdminClient): Promise<TypeModes> {
  return region.get<TypeModes>('/v1/admin/types');
}

/** Moves a type between strong and eventual, or cancels such a move. */
export function moveType(
  region: AdminClient,
  {
    type,
    ...move
  }: {
    readonly type: string;
    readonly to: Consistency;
    readonly abort: boolean;
    readonly dryRun: boolean;
  },
  maxWaitMillis = 20_000,
): Promise<TypeMoveResult> {
  return region.post<TypeMoveResult>(`/v1/admin/types/${encodeURIComponent(type)}/move`, move, {
    maxWaitMillis,
  });
}

/** Transfers the escrow of a region to another region, before the region is taken down. */
export function drainEscrow(
  region: AdminClient,
  request: { readonly to: string; readonly dryRun: boolean },
): Promise<EscrowOperationResult> {
  return region.post<EscrowOperationResult>('/v1/admin/escrow/drain', request);
}

/** Moves the escrow of the region `from` to `region`. All other regions must have removed `from` (`removeRegion`). */
export function revokeEscrow(
  region: AdminClient,
  request: { readonly from: string; readonly dryRun: boolean },
): Promise<EscrowOperationResult> {
  return region.post<EscrowOperationResult>('/v1/admin/escrow/revoke', {
    ...request,
    databaseIsDestroyed: true,
  });
}

/** Erases an entity in all regions, for example for the GDPR. docs/operating/erasure.md lists what remains. A retried request erases it again. */
export function eraseEntity(
  region: AdminClient,
  request: { readonly type: string; readonly id: string; readonly reason: string; readonly dryRun: boolean },
): Promise<ErasureResponse> {
  return region.post<ErasureResponse>('/v1/admin/erase', request);
}

/** The erasures of an entity that the region has applied. */
export function readErasures(
  region: AdminClient,
  { type, id }: { readonly type: string; readonly id: string },
): Promise<ErasuresResponse> {
  return region.get<ErasuresResponse>(`/v1/admin/erasures?${new URLSearchParams({ type, id })}`);
}

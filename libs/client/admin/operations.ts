import { pageSizeMax } from '@atoll/api/limits.js';
import type { RequestOf, ResponseOf } from '@atoll/api/operations.js';
import type { EntityRef } from '@atoll/api/types.js';
import { newMutationId } from '../request/mutation-id.js';
import type { RegionCalls } from '../region/region-calls.js';
import { retryCall } from '../failover/retry.js';

/** The operators' API under /v1/admin. Changes are dry runs if `dryRun` is true. */

/** The part of a `RegionClient` that the functions for operators need. */
export type AdminClient = Pick<RegionCalls, 'region' | 'request'>;

/** The body of a change. The caller must say whether it is a dry run. */
type Decided<Request extends { readonly body: object }> = Request['body'] & { readonly dryRun: boolean };

/** The state of a region, and of the process that responded. */
export type Topology = ResponseOf<'GetTopology'>;
/** The backlog and the last heartbeat of one other region. */
export type LinkInfo = ResponseOf<'GetLinks'>['links'][number];
/** How long the events of a link took. */
export type RecentLag = ResponseOf<'GetSlo'>['recentLagMillis'][number];
/** The owner, the leader and the replication progress of one shard. */
export type ShardInfo = ResponseOf<'GetShards'>['shards'][number];
/** An event that is stored and not applied. */
export type UnappliedEvent = ResponseOf<'GetQuarantine'>['events'][number];
/** A strong event that a new leader excluded. */
export type DiscardedEvent = ResponseOf<'GetDiscarded'>['events'][number];
/** Leader and epoch of a shard after a handover. */
export type HandoverResult = ResponseOf<'HandOver'>;
/** Voters of strong shards. `number` counts the changes of the membership. */
export type Membership = ResponseOf<'ChangeVoters'>['after'];
/** The voters for strong types, and the leader of each shard. */
export type VoterStatus = ResponseOf<'GetVoters'>;
/** The response to a change of the voters. */
export type MembershipChangeResult = ResponseOf<'ChangeVoters'>;
/** The response to a request that a region joins the deployment. */
export type RegionJoin = ResponseOf<'JoinRegion'>;
/** The response to a request that removes a region from the deployment. */
export type RegionRemoval = ResponseOf<'RemoveRegion'>;
/** The replication mode of each entity type: eventual, strong, or moving. */
export type TypeModes = ResponseOf<'GetTypes'>;
/** The response to a request that makes an entity type strong or eventual. */
export type TypeMoveResult = ResponseOf<'MoveType'>;
/** How a type is replicated in one shard. */
export type ShardMode = ResponseOf<'MoveType'>['shards'][number];
/** The replication mode to which an entity type can be moved. */
export type Consistency = ResponseOf<'MoveType'>['goal'];
/** The audit entry of an erasure, and its progress in one region. */
export type Erasure = ResponseOf<'GetErasures'>['erasures'][number];
/**
 * The response to an operator's request about the escrow of a region, which is its share of the bounded
 * counters.
 */
export type EscrowOperationResult = ResponseOf<'DrainEscrow'>;

/** Reads the state of a region, and of the process that responds. */
export function readTopology(region: AdminClient): Promise<Topology> {
  return region.request('GET /v1/admin/topology', {});
}

/** Reads the backlog and the last heartbeat of every other region, as this region sees them. */
export async function readLinks(region: AdminClient): Promise<readonly LinkInfo[]> {
  return (await region.request('GET /v1/admin/links', {})).links;
}

/** Reads the owner, the leader and the replication progress of each shard. */
export async function readShards(region: AdminClient): Promise<readonly ShardInfo[]> {
  return (await region.request('GET /v1/admin/shards', {})).shards;
}

/** Reads the first page of the events that are stored, but cannot be applied until an operator acts. */
export async function readQuarantine(region: AdminClient): Promise<readonly UnappliedEvent[]> {
  return (await region.request('GET /v1/admin/quarantine', { query: { limit: pageSizeMax } })).events;
}

/** Reads the first page of the strong events that a new leader has excluded. */
export async function readDiscarded(region: AdminClient): Promise<readonly DiscardedEvent[]> {
  return (await region.request('GET /v1/admin/discarded', { query: { limit: pageSizeMax } })).events;
}

/**
 * Makes a region the leader of a shard. The current leader first decides everything that it has accepted.
 * With `force` it is not involved, because it does not respond; events that no majority stores are then
 * discarded.
 */
export function handOver(
  region: AdminClient,
  request: RequestOf<'HandOver'>['path'] & RequestOf<'HandOver'>['body'],
): Promise<HandoverResult> {
  const { shard, to, force, dryRun = false } = request;
  return region.request('POST /v1/admin/shards/:shard/handover', {
    path: { shard },
    body: { to, force, dryRun },
  });
}

/** Reads the voters for strong types, and the leader of each shard. */
export function readVoters(region: AdminClient): Promise<VoterStatus> {
  return region.request('GET /v1/admin/voters', {});
}

/** Adds a voter of strong shards, or removes one. */
export function changeVoters(
  region: AdminClient,
  change: Decided<RequestOf<'ChangeVoters'>>,
  maxWaitMillis = 20_000,
): Promise<MembershipChangeResult> {
  return region.request('POST /v1/admin/voters', { body: change }, { maxWaitMillis });
}

/** Time for a region to notice that its database was replaced, and to start again. */
const joinMillisMax = 60_000;

/**
 * Lets a region continue with a database that is missing commits, or is new. The caller confirms that the
 * earlier database is out of use. Nothing changes if the region needs no new identity, so the request is
 * retried while the region starts.
 *
 * @param onWait is called with the reason when that changes
 */
export function joinRegion(
  region: AdminClient,
  request: Decided<RequestOf<'JoinRegion'>>,
  onWait: (reason: string) => void = () => undefined,
): Promise<RegionJoin> {
  let waitsFor = '';
  return retryCall(
    () => region.request('POST /v1/admin/region/join', { body: request }, { maxWaitMillis: 20_000 }),
    {
      timeoutMillis: joinMillisMax,
      isFinal: ({ code }) => code !== 'unavailable',
      onRetry({ message }) {
        if (message !== waitsFor) onWait(message);
        waitsFor = message;
      },
    },
  );
}

/**
 * Lets a region continue without another region, which will not return with the data that it had. To be sent
 * to all remaining regions: each waits until the others have removed it too.
 */
export function removeRegion(
  region: AdminClient,
  request: Decided<RequestOf<'RemoveRegion'>>,
): Promise<RegionRemoval> {
  return region.request('POST /v1/admin/region/remove', { body: request }, { maxWaitMillis: 20_000 });
}

/**
 * Ends an upgrade: switches all regions to the newest protocol version. A rollback is not possible
 * afterwards. It fails while an earlier version runs anywhere, or a region does not respond.
 */
export function finishUpgrade(
  region: AdminClient,
  request: Decided<RequestOf<'FinishUpgrade'>>,
): Promise<ResponseOf<'FinishUpgrade'>> {
  return region.request('POST /v1/admin/upgrade/finish', { body: request }, { maxWaitMillis: 20_000 });
}

/** Reads whether each entity type is eventual, strong, or moving between the two. */
export function readTypes(region: AdminClient): Promise<TypeModes> {
  return region.request('GET /v1/admin/types', {});
}

/** Moves a type between strong and eventual, or cancels such a move. */
export function moveType(
  region: AdminClient,
  { type, ...body }: RequestOf<'MoveType'>['path'] & Decided<RequestOf<'MoveType'>>,
  maxWaitMillis = 20_000,
): Promise<TypeMoveResult> {
  return region.request('POST /v1/admin/types/:type/move', { path: { type }, body }, { maxWaitMillis });
}

/**
 * Transfers the escrow of a region to another region, before the region is taken down. A call handles one
 * page: pass its `next` as `after` until it is `null`.
 */
export function drainEscrow(
  region: AdminClient,
  request: Decided<RequestOf<'DrainEscrow'>>,
): Promise<EscrowOperationResult> {
  return region.request('POST /v1/admin/escrow/drain', { body: request });
}

/** Lets a drained region request shares of bounded counters again. */
export function resumeEscrow(
  region: AdminClient,
  request: Decided<RequestOf<'ResumeEscrow'>>,
): Promise<ResponseOf<'ResumeEscrow'>> {
  return region.request('POST /v1/admin/escrow/resume', { body: request });
}

/**
 * Moves the escrow of the region `from` to `region`, in pages like `drainEscrow`. All other regions must have
 * removed `from` (`removeRegion`).
 */
export function revokeEscrow(
  region: AdminClient,
  request: Omit<Decided<RequestOf<'RevokeEscrow'>>, 'databaseIsDestroyed'>,
): Promise<EscrowOperationResult> {
  return region.request('POST /v1/admin/escrow/revoke', { body: { ...request, databaseIsDestroyed: true } });
}

/**
 * Publishes the present state of all entities of a type in one region, page by page. It retries transient
 * errors.
 */
export async function* publishType(
  region: AdminClient,
  type: string,
  { withoutPurged }: { readonly withoutPurged?: boolean | undefined } = {},
): AsyncGenerator<ResponseOf<'PublishType'>> {
  for (let after: string | null | undefined; after !== null;) {
    const body: RequestOf<'PublishType'>['body'] = { after, withoutPurged, dryRun: false };
    const page = await retryCall(() =>
      region.request('POST /v1/admin/types/:type/publish', { path: { type }, body }),
    );
    yield page;
    after = page.next;
  }
}

/**
 * Erases an entity in all regions, for example for the GDPR. docs/operating/erasure.md lists what remains.
 * Calls with the same `mutationId` erase it once. Any other call also erases all writes since the first.
 */
export function eraseEntity(
  region: AdminClient,
  request: Decided<RequestOf<'EraseEntity'>>,
  {
    user,
    mutationId = newMutationId(region.region),
  }: { readonly user?: string; readonly mutationId?: string } = {},
): Promise<ResponseOf<'EraseEntity'>> {
  return region.request('POST /v1/admin/erase', { body: request }, { mutationId, user });
}

/** The erasures of an entity that the region has applied. */
export function readErasures(
  region: AdminClient,
  { type, id }: EntityRef,
): Promise<ResponseOf<'GetErasures'>> {
  return region.request('GET /v1/admin/erasures', { query: { type, id } });
}

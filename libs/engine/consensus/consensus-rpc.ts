import { regionOf, type Actor } from '@atoll/core/clocks/dot.js';
import { getOrPut } from '@atoll/core/encoding/collections.js';
import { OperatingError } from '@atoll/core/errors.js';
import { latestOf, mayLead } from '@atoll/core/consensus/membership.js';
import { isMembership, parseProposal } from '@atoll/core/consensus/records.js';
import { isReplaced } from '@atoll/core/lifecycle/shard-actors.js';
import type { ShardOwners } from '../executor/shard-owners.js';
import type { WorkQueue } from '../executor/work-queue.js';
import type { ShardState } from '../shard/shard-state.js';
import { PeerUnavailable } from '../ports/peers.js';
import type { ShardStatus } from '../ports/service.js';
import type { Elections, Handover } from './elections.js';
import type { LeaderTracker } from './leader-tracker.js';
import type { ShardRemovals } from '../lifecycle/shard-removals.js';
import type { Successions } from '../lifecycle/successions.js';
import type { PeerTracker } from '../replication/peer-tracker.js';
import type { KnownMemberships } from './known-memberships.js';
import {
  actorsMax,
  decodeRequest,
  encodeResponse,
  encodeRefusal,
  type LocalMessage,
  type Response,
  type ShardRequest,
} from '../protocol/messages.js';
import { audited, auditLog, type OperatorAction } from '../runtime/audited.js';
import { mapStorageErrors } from '../runtime/errors.js';
import type { EscrowRevocation } from '../escrow/escrow-revocation.js';
import type { ProcessRequests } from '../protocol/process-requests.js';
import type { StrongCommands } from './strong-commands.js';
import type { StrongReadRpc } from './strong-read-rpc.js';
import type { TypeMover } from './type-mover.js';
import type { RegionContext } from '../runtime/region-context.js';

export interface ConsensusRpcParts {
  readonly processRequests: ProcessRequests;
  readonly workQueue: WorkQueue;
  readonly leaders: LeaderTracker;
  readonly elections: Elections;
  readonly strongCommands: StrongCommands;
  readonly strongReadRpc: StrongReadRpc;
  readonly revocation: Pick<EscrowRevocation, 'handleVote' | 'handleWithdraw' | 'revoke'>;
  readonly owners: ShardOwners;
  readonly memberships: KnownMemberships;
  readonly successions: Pick<Successions, 'handle'>;
  readonly shardRemovals: Pick<ShardRemovals, 'remove' | 'removal'>;
  readonly peerTracker: Pick<PeerTracker, 'renewalsOf'>;
  readonly typeMover: Pick<TypeMover, 'begin' | 'modeAt'>;
}

/** Length of the descriptions in one response, as JSON. */
const responseLengthMax = 1024 * 1024;

/**
 * Answers the requests of `protocol/messages.ts`, from other regions and from this one. The process that owns the shard
 * executes a request (`execute`); another process forwards it there.
 */
export class ConsensusRpc {
  constructor(
    private readonly context: RegionContext,
    private readonly parts: ConsensusRpcParts,
  ) {}

  /**
   * Handles a request of another region. An error is part of the response. Requests by which a region does the work of an
   * operator are audited here, too: its own audit may be missing if it was taken over.
   */
  handleRequest(region: string, payload: Uint8Array): Promise<Uint8Array> {
    const { hashing, clock, telemetry, knownTypes, protocolVersions } = this.context;
    const { strongReadRpc } = this.parts;
    return this.respond(async () => {
      protocolVersions.checkCompatible(region);
      const request = decodeRequest(payload, hashing);
      if (request.kind === 'read') return strongReadRpc.serve(request, true);
      if (request.kind === 'types') {
        // The hashes may come from a process of this region with a later release.
        await mapStorageErrors(() => knownTypes.readStored());
        return { kind: 'types', types: knownTypes.describe(request.names, responseLengthMax) };
      }
      if (request.kind === 'database') return mapStorageErrors(() => this.databaseOf(region));
      if (request.kind === 'join' && regionOf(request.succession.actor) !== region) {
        const detail = `only region '${regionOf(request.succession.actor)}' can ask for its database`;
        throw new OperatingError('permission_denied', detail);
      }
      const action = this.operatorAction(request);
      if (!action) return this.sendToOwner(request);
      const audit = auditLog(telemetry);
      return audited({ audit, clock }, { caller: region, role: 'region' }, action, async () => {
        if (request.kind === 'campaign' && request.stopped !== undefined)
          throw new OperatingError('invalid_request', 'only an operator can declare a region as stopped');
        if (request.kind === 'revoke')
          throw new OperatingError('permission_denied', 'only an operator of this region can revoke escrow');
        if (request.kind === 'remove')
          throw new OperatingError(
            'permission_denied',
            'only an operator of this region can remove another one',
          );
        return this.sendToOwner(request);
      });
    });
  }

  /** What this region knows about the databases of another one. */
  private async databaseOf(region: string): Promise<Response> {
    const { log } = this.context;
    const owners = await log.owners();
    const endedIn = new Map(owners.map(({ shard, actors }) => [shard, actors.lastSeqs]));
    const streams = [...(await log.cursors())].flatMap(([shard, rows]) => {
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
    const accepted = owners.flatMap((owner) => owner.actors.successions.get(region) ?? []);
    // Each shard accepts for itself, so some may not have accepted the latest one yet.
    const succession = accepted.find((one) => !accepted.some(({ replaces }) => replaces.includes(one.actor)));
    const renewals = this.parts.peerTracker.renewalsOf(region);
    const removed = new Map<string, Set<Actor>>();
    for (const { actors } of owners)
      for (const [one, removal] of actors.removed) {
        const all = getOrPut(removed, one, () => new Set<Actor>());
        for (const actor of removal.actors) all.add(actor);
      }
    return {
      kind: 'database',
      streams,
      renewals,
      succession,
      // A faulty region can have named more databases than a response may have.
      removed: [...removed].map(([one, actors]) => [one, [...actors].slice(0, actorsMax)]),
    };
  }

  /** What an operator would do with the operation of this name; `undefined` for the steps of a protocol. */
  private operatorAction(request: ShardRequest): OperatorAction | undefined {
    const { log } = this.context;
    const { memberships } = this.parts;
    const { shard } = request;
    switch (request.kind) {
      case 'handover': {
        const { to, force } = request;
        return { action: 'HandOver', target: { shard, to, force }, dryRun: false };
      }
      case 'campaign':
        return { action: 'HandOver', target: { shard, to: log.identity.region }, dryRun: false };
      case 'move':
        return { action: 'MoveType', target: { shard, type: request.type, to: request.to }, dryRun: false };
      case 'remove':
        return { action: 'RemoveRegion', target: { shard, removed: request.region }, dryRun: false };
      case 'revoke':
        return { action: 'RevokeEscrow', target: { shard, from: request.holder }, dryRun: false };
      case 'command': {
        if (shard !== memberships.systemShard) return undefined;
        const { command } = request;
        if (!isMembership(command.entity)) return undefined;
        const proposed = parseProposal(command.operations[0]);
        const members = proposed && latestOf(proposed).members.join();
        return { action: 'ChangeMembers', target: { members }, dryRun: false };
      }
      default:
        return undefined;
    }
  }

  /** Handles a message that another process of this region relays. An error is part of the response. */
  async handleRelayed(message: Exclude<LocalMessage, { readonly kind: 'command' }>): Promise<Uint8Array> {
    const { leaders, strongReadRpc } = this.parts;
    if (message.kind === 'notification') {
      leaders.receive(message.region, message.notification, false);
      return new Uint8Array();
    }
    const { request } = message;
    return this.respond(() => {
      if (request.kind === 'read') return strongReadRpc.serve(request, false);
      if (request.kind === 'types' || request.kind === 'database')
        throw new OperatingError('invalid_request', 'processes of one region read this from their database');
      return this.execute(request);
    });
  }

  /**
   * Makes a region the leader of a shard, for an operator. See `Elections.handOver`.
   *
   * @throws OperatingError not_leader, no_majority, owner_moved, invalid_request
   */
  async handover(shard: number, to: string, force: boolean): Promise<Handover> {
    const { log } = this.context;
    const { memberships } = this.parts;
    if (!mayLead(memberships.latest, to))
      throw new OperatingError('invalid_request', `'${to}' is not a member that may lead shards`);
    if (!Number.isInteger(shard) || shard < 0 || shard >= log.identity.shards)
      throw new OperatingError(
        'invalid_request',
        `there is no shard ${shard}; the last one is ${log.identity.shards - 1}`,
      );
    const response = await this.sendToOwner({ kind: 'handover', shard, to, force }).catch(
      (error: unknown) => {
        if (!(error instanceof PeerUnavailable)) throw error;
        throw new OperatingError('not_leader', 'a region that takes part in the handover does not respond', {
          cause: error,
        });
      },
    );
    if (response.kind !== 'leader') throw unexpected(response);
    return response;
  }

  /** The leader and the epochs of a shard, as this region knows them. @throws OperatingError, PeerUnavailable */
  async statusOf(shard: number): Promise<ShardStatus> {
    const response = await this.sendToOwner({ kind: 'status', shard });
    if (response.kind === 'status') return response;
    throw unexpected(response);
  }

  /**
   * Makes this region the leader of a shard without a majority, for an operator who states that a member is stopped for
   * good or destroyed. If there are two members, the other one stores every decided event (PROTOCOL §8).
   *
   * @throws OperatingError no_majority, owner_moved, invalid_request
   */
  async campaignWithout(shard: number, stopped: string): Promise<void> {
    const { log, telemetry } = this.context;
    const { memberships } = this.parts;
    const { region } = log.identity;
    if (region === stopped)
      throw new OperatingError(
        'invalid_request',
        `${region} is running, because it received this request; send it to the remaining region`,
      );
    const { number } = memberships.latest;
    telemetry.log('warn', 'an operator declared a member of strong shards as stopped', { stopped, number });
    await this.sendToOwner({ kind: 'campaign', shard, stopped });
  }

  /** Executes a request of this region, in the process that owns the shard. @throws OperatingError */
  sendToOwner(request: ShardRequest): Promise<Response> {
    return this.parts.workQueue.stateOf(request.shard) ? this.execute(request) : this.forwardToOwner(request);
  }

  private async respond(work: () => Promise<Response>): Promise<Uint8Array> {
    const { hashing } = this.context;
    try {
      return encodeResponse(await work(), hashing);
    } catch (error) {
      if (error instanceof OperatingError) return encodeRefusal(error, hashing);
      if (error instanceof PeerUnavailable)
        return encodeRefusal(
          new OperatingError('not_leader', 'the leader of the shard does not respond'),
          hashing,
        );
      throw error;
    }
  }

  private async forwardToOwner(request: ShardRequest): Promise<Response> {
    const { owners, processRequests } = this.parts;
    const owner = owners.ownerOf(request.shard);
    if (!owner || owner.address === '')
      throw new OperatingError('owner_moved', `shard ${request.shard} has no owner at the moment`);
    try {
      return await processRequests.one(owner.address, { kind: 'request', request });
    } catch (error) {
      if (!(error instanceof PeerUnavailable)) throw error;
      throw new OperatingError('owner_moved', `the owner of shard ${request.shard} does not respond`, {
        cause: error,
      });
    }
  }

  /** Executes a request in this process, which has to own the shard. */
  private async execute(request: ShardRequest): Promise<Response> {
    const { log } = this.context;
    const { workQueue, elections, strongCommands } = this.parts;
    const { shard } = request;
    const state = workQueue.stateOf(shard);
    if (!state) throw new OperatingError('owner_moved', 'this process does not own the shard');
    switch (request.kind) {
      case 'promise':
        return elections.handlePromise(state, request.epoch);
      case 'prevote':
        return elections.handlePreVote(state, request.epoch, request.candidate);
      case 'confirm':
        if (isReplaced(state.actors, request.actor))
          throw new OperatingError('database_replaced', 'the region of this leader uses another database');
        return {
          kind: 'confirmed',
          promised: await strongCommands.confirm(state),
          actor: log.identity.actor,
        };
      case 'campaign':
        return {
          kind: 'leader',
          region: log.identity.region,
          epoch: await elections.campaign(state, request.stopped),
        };
      case 'status':
        return this.localStatus(state);
      case 'handover':
        return { kind: 'leader', ...(await elections.handOver(state, request.to, request.force)) };
      case 'move':
        return this.parts.typeMover.begin(state, request);
      case 'join':
        return this.parts.successions.handle(state, request.succession, request.lastSeqs);
      case 'remove':
        return this.parts.shardRemovals.remove(state, request.region, request.actors);
      case 'removal':
        return Promise.resolve(this.parts.shardRemovals.removal(state, request.region));
      case 'mode':
        return this.parts.typeMover.modeAt(state, request.type);
      case 'vote':
        return this.parts.revocation.handleVote(request);
      case 'withdraw':
        return this.parts.revocation.handleWithdraw(request);
      case 'revoke': {
        const { type, id, holder } = request;
        const isRevoked = await this.parts.revocation.revoke({
          entity: { type, id },
          shard,
          holder,
          isHolderLost: true,
        });
        return { kind: 'revoked', isRevoked };
      }
      case 'command': {
        const outcome = await strongCommands.serveCommand(shard, request.command, request.waitMillis);
        return { kind: 'outcome', outcome };
      }
    }
  }

  private localStatus(state: ShardState): Response {
    const { consensus, decided } = state.strong;
    const leader = this.parts.leaders.leaderOf(state);
    return { kind: 'status', promised: consensus.promised, decided: decided.epoch, leader };
  }
}

function unexpected({ kind }: Response): OperatingError {
  return new OperatingError('internal', `the owner of the shard sent an unexpected response '${kind}'`);
}

/**
 * Routes strong reads. Only the region that leads a shard can serve them, and within a region only the
 * process that owns the shard knows its state. So a read takes up to three hops:
 *
 *     any process ── relay ──► owner here ── forward ──► leader's region ── relay ──► owner there
 *
 * `mayRelay` and `mayForward` say which hops are still allowed, so outdated routing gives an error and not a
 * loop. `StrongCommands.serveReads` does the read at the end.
 */
import { OperatingError } from '@atoll/core/errors.js';
import type { Epoch } from '@atoll/core/consensus/epoch.js';
import { named, valueByName } from '@atoll/core/entity/declared-fields.js';
import type { EntityRef, Place } from '@atoll/core/events/event.js';
import type { ShardOwners } from '../executor/shard-owners.js';
import type { OwnedShards } from '../executor/owned-shards.js';
import { PeerUnavailable } from '../ports/peers.js';
import type {
  FoundValues,
  ResponseTo,
  ShardRead,
  ShardValues,
  StrongReadRequest,
} from '../protocol/messages.js';
import type { PeerRequests } from '../protocol/peer-requests.js';
import type { ProcessRequests } from '../protocol/process-requests.js';
import { retry } from '../runtime/retry.js';
import { withTimeout } from '../runtime/with-timeout.js';
import { typeNamed, type CommittedValue } from '../shard/committed-entities.js';
import { responseReserveMillis, type StrongCommands } from './strong-commands.js';
import { isLeaderCutOff, unreachableLeader, type LeaderContact } from './leader-contact.js';
import type { LeaderTracker } from './leader-tracker.js';
import { ResponseRoom } from './response-room.js';
import type { RegionContext } from '../runtime/region-context.js';

export interface StrongReadRpcParts {
  readonly ownedShards: OwnedShards;
  readonly owners: ShardOwners;
  readonly leaders: LeaderTracker;
  readonly leaderContact: LeaderContact;
  readonly strongCommands: StrongCommands;
  readonly peerRequests: PeerRequests;
  readonly processRequests: ProcessRequests;
}

export interface StrongValue extends CommittedValue {
  /** The epoch in which the leader answered. */
  readonly epoch: Epoch;
  /**
   * A token to compare with `===`. Values with the same token and the same partition key are a consistent
   * snapshot. `undefined` if the read may have seen half of a transaction.
   */
  readonly snapshot: object | undefined;
}

/**
 * The size limit of the values in one response, in bytes. A connection between regions carries 3 MB/s at a
 * round trip of 80 ms (`narrowWindowBytes`), so a full response arrives well within the timeout of a request.
 */
const responseBytesMax = 1024 * 1024;
/** Pause before a read looks up the owner of its shard again. */
const ownerRetryMillis = 25;
/**
 * Share of a request's time that the receiver may use. The rest is for the link, so that its error arrives in
 * time.
 */
const receiverShare = 0.8;

interface ReadAttempt {
  readonly deadlineMillis: number;
  readonly responseTimeout: ResponseTimeout;
  readonly room: ResponseRoom;
  /** Whether reads may be sent to the region of the leader. If not, this region has to be the leader. */
  readonly mayForward: boolean;
  /** Whether reads may be sent to the process of this region that owns the shard. */
  readonly mayRelay: boolean;
}

/**
 * The timeout of each request to a leader, shared by all attempts of one read. It doubles when a live leader
 * responds too late, because a large value takes many round trips, and would otherwise never arrive.
 */
interface ResponseTimeout {
  millisMax: number;
}

/**
 * Reads entities of many shards from their leaders. All reads that go to the same region, or to the same
 * process of this region, share one request, and all requests are sent at once.
 */
export class StrongReadRpc {
  constructor(
    private readonly context: RegionContext,
    private readonly parts: StrongReadRpcParts,
  ) {}

  /**
   * Reads entities, each linearizable. Only what failed, or did not fit into a response, is requested again.
   *
   * @param limit receives each value, and throws when their total size is too large
   * @returns by shard, the values in the order of its entities
   * @throws OperatingError not_leader, no_majority, deadline_exceeded, not_caught_up, entity_quarantined,
   *   level_not_available, type_moving, owner_moved
   */
  async read(
    reads: readonly ShardRead[],
    deadlineMillis: number,
    limit?: { add(value: StrongValue['value']): void },
  ): Promise<ReadonlyMap<number, readonly StrongValue[]>> {
    const { clock, progress } = this.context;
    const found = new Map(reads.map(({ shard }) => [shard, [] as StrongValue[]]));
    const options = {
      deadlineMillis,
      responseTimeout: this.initialResponseTimeout(),
      mayForward: true,
      mayRelay: true,
    };
    const waitForOwner = ({ code }: OperatingError, leftMillis: number): Promise<void> | undefined =>
      code === 'owner_moved' ? progress.next(Math.min(leftMillis, ownerRetryMillis)) : undefined;
    for (;;) {
      const missing = reads
        .map(({ shard, entities }) => ({ shard, entities: entities.slice(found.get(shard)?.length) }))
        .filter(({ entities }) => entities.length > 0);
      if (missing.length === 0) return found;
      if (clock.monotonicMillis() >= deadlineMillis) throw incompleteReadError(reads, missing);
      const room = new ResponseRoom(limit ? responseBytesMax : Infinity);
      for (const result of await this.readUntilFound(missing, { ...options, room }, waitForOwner)) {
        const { shard, epoch, values, isSnapshot, dependencies } = result;
        const snapshot = isSnapshot ? result : undefined;
        const asked = missing.find((read) => read.shard === shard)?.entities ?? [];
        for (const [at, keyed] of values.slice(0, asked.length).entries()) {
          const value = this.withNames(asked[at] as EntityRef, keyed);
          limit?.add(value.value);
          found.get(shard)?.push({ ...value, epoch, snapshot, ...(dependencies && { dependencies }) });
        }
      }
    }
  }

  /** Serves a request of another region, or, if `mayRelay` is false, of another process of this region. */
  async serve(
    { reads, mayForward, waitMillis }: StrongReadRequest,
    { mayRelay }: Pick<ReadAttempt, 'mayRelay'>,
  ): Promise<ResponseTo<'read'>> {
    const deadlineMillis = this.context.clock.monotonicMillis() + waitMillis;
    const options = {
      deadlineMillis,
      responseTimeout: this.initialResponseTimeout(),
      room: new ResponseRoom(responseBytesMax),
      mayForward,
      mayRelay,
    };
    // Only the client's region has `mayForward`. It alone retries, because only it may send the read to
    // another leader.
    const shards = mayForward
      ? await this.readUntilFound(reads, options)
      : await this.readOnce(reads, options);
    return { kind: 'values', shards };
  }

  /**
   * Converts stored field keys to declared names. The leader may run another release, so only this process
   * knows which fields its clients see.
   */
  private withNames(
    entity: EntityRef,
    { value, seen, conflicts }: FoundValues['values'][number],
  ): CommittedValue {
    const { types, log } = this.context;
    const type = typeNamed(entity.type, types);
    return {
      value: value && valueByName(type, value, { actor: log.identity.actor, isStable: () => true }),
      seen,
      // The leader sends at most `placesPerReadMax` conflicts, and this removes those of undeclared fields.
      // So a strong read can show fewer than that limit. The list of conflicts has all.
      conflicts: named(type, conflicts as readonly Place[]),
    };
  }

  private initialResponseTimeout(): ResponseTimeout {
    return { millisMax: this.context.timing.consensusRequestMillisMax };
  }

  /** Retries the reads while no leader answers any of them. */
  private readUntilFound(
    reads: readonly ShardRead[],
    options: ReadAttempt,
    waitAfter: (error: OperatingError, leftMillis: number) => Promise<void> | undefined = () => undefined,
  ): Promise<readonly FoundValues[]> {
    const { clock } = this.context;
    const { strongCommands } = this.parts;
    const shards = reads.map(({ shard }) => shard);
    const attempt = async (): Promise<readonly FoundValues[]> => {
      const results = await this.readOnce(reads, options);
      const found = results.flatMap((result) => (result.kind === 'found' ? [result] : []));
      const errors = results.flatMap((result) => (result.kind === 'failed' ? [result.error] : []));
      const finalError = errors.find(({ retryable }) => !retryable) ?? errors.find(isLeaderCutOff);
      if (finalError) throw finalError;
      // A partial result is progress, and `read` requests the rest again.
      if (found.length === 0 && errors[0]) throw errors[0];
      return found;
    };
    return retry(attempt, {
      clock,
      deadlineMillis: options.deadlineMillis - responseReserveMillis,
      waitAfter: (error, leftMillis) =>
        error instanceof OperatingError
          ? (strongCommands.waitForLeader(error, shards, leftMillis) ?? waitAfter(error, leftMillis))
          : undefined,
    });
  }

  /**
   * Serves the reads here, or sends them one step further: to the owners of the shards, or to the leaders.
   */
  private async readOnce(reads: readonly ShardRead[], options: ReadAttempt): Promise<readonly ShardValues[]> {
    const results: Promise<readonly ShardValues[]>[] = [];
    const byRegion = new Map<string, ShardRead[]>();
    const byProcess = new Map<string, ShardRead[]>();
    for (const read of reads) {
      try {
        const { region, address } = this.destinationOf(read, options);
        if (address !== undefined) byProcess.set(address, [...(byProcess.get(address) ?? []), read]);
        else if (region !== undefined) byRegion.set(region, [...(byRegion.get(region) ?? []), read]);
        else results.push(this.readHere(read, options));
      } catch (error) {
        results.push(Promise.resolve(failed([read], error)));
      }
    }
    for (const [region, some] of byRegion) results.push(this.readFromRegion(region, some, options));
    for (const [address, some] of byProcess) results.push(this.readFromProcess(address, some, options));
    return (await Promise.all(results)).flat();
  }

  /**
   * Chooses the next hop: another process of this region, another region, or neither if this process serves
   * the read.
   *
   * @throws OperatingError
   */
  private destinationOf(
    read: ShardRead,
    { mayForward, mayRelay }: ReadAttempt,
  ): { readonly address?: string; readonly region?: string } {
    const { log } = this.context;
    const { ownedShards, owners, strongCommands } = this.parts;
    if (ownedShards.stateOf(read.shard)) {
      const region = mayForward ? strongCommands.leaderToRead(read) : log.identity.region;
      return region === log.identity.region ? {} : { region };
    }
    if (!mayRelay) throw new OperatingError('owner_moved', `this process does not own shard ${read.shard}`);
    return { address: owners.addressOf(read.shard) };
  }

  private async readHere(
    read: ShardRead,
    { deadlineMillis, room }: ReadAttempt,
  ): Promise<readonly ShardValues[]> {
    try {
      return [await this.parts.strongCommands.serveReads(read, deadlineMillis, room)];
    } catch (error) {
      return failed([read], error);
    }
  }

  private async readFromRegion(
    region: string,
    reads: readonly ShardRead[],
    { deadlineMillis, responseTimeout }: ReadAttempt,
  ): Promise<readonly ShardValues[]> {
    const { clock } = this.context;
    const { peerRequests, leaderContact } = this.parts;
    try {
      // One shard is enough to probe the link.
      if (reads[0] && leaderContact.hasMissedHeartbeats(region))
        await leaderContact.check(reads[0].shard, region, deadlineMillis - responseReserveMillis);
    } catch (error) {
      return failed(reads, error);
    }
    const nowMillis = clock.monotonicMillis();
    const millisMax = Math.min(deadlineMillis - nowMillis - responseReserveMillis, responseTimeout.millisMax);
    const timeoutError = (): OperatingError => {
      const error = this.leaderTimeoutError(region, reads);
      if (error.code === 'deadline_exceeded')
        responseTimeout.millisMax = Math.max(responseTimeout.millisMax, 2 * millisMax);
      return error;
    };
    if (millisMax <= 0) return failed(reads, timeoutError());
    const waitMillis = Math.floor(millisMax * receiverShare);
    const response = peerRequests.send(
      region,
      { kind: 'read', reads, waitMillis, mayForward: false },
      // Longer than the timeout of `withTimeout` below, so `PeerUnavailable` means that the region is
      // unreachable, not slow.
      millisMax + responseReserveMillis,
    );
    try {
      return (await withTimeout(clock, response, { deadlineMillis: nowMillis + millisMax, timeoutError }))
        .shards;
    } catch (error) {
      return failed(reads, error instanceof PeerUnavailable ? unreachableLeader(region, error) : error);
    }
  }

  private async readFromProcess(
    address: string,
    reads: readonly ShardRead[],
    { deadlineMillis, mayForward }: ReadAttempt,
  ): Promise<readonly ShardValues[]> {
    const { clock } = this.context;
    const { owners, processRequests } = this.parts;
    const waitMillis = Math.max(1, deadlineMillis - clock.monotonicMillis() - responseReserveMillis);
    const timeoutError = (cause?: unknown): OperatingError =>
      new OperatingError('owner_moved', 'the process that owns the shard does not respond', { cause });
    try {
      const relayed = processRequests.send(address, {
        kind: 'request',
        request: { kind: 'read', reads, waitMillis, mayForward },
      });
      const response = await withTimeout(clock, owners.whileLeased(address, relayed), {
        deadlineMillis,
        timeoutError,
      });
      if (response.kind === 'values') return response.shards;
      throw new OperatingError('internal', `the owner of a shard answered a read with '${response.kind}'`);
    } catch (error) {
      return failed(reads, error instanceof PeerUnavailable ? timeoutError(error) : error);
    }
  }

  /**
   * The error for a missing response: the time was too short for a leader that works, or the leader is lost.
   */
  private leaderTimeoutError(region: string, [first]: readonly ShardRead[]): OperatingError {
    const { leaders, ownedShards } = this.parts;
    const state = first && ownedShards.stateOf(first.shard);
    if (!state || !leaders.isInContact(state)) return unreachableLeader(region);
    return new OperatingError(
      'deadline_exceeded',
      `the leader of the shard, region ${region}, did not respond in time`,
    );
  }
}

/**
 * Marks each read as failed with an `OperatingError`. Rethrows any other error, for example one of the
 * database.
 */
function failed(reads: readonly ShardRead[], error: unknown): readonly ShardValues[] {
  if (!(error instanceof OperatingError)) throw error;
  return reads.map(({ shard }) => ({ kind: 'failed', shard, error }));
}

function incompleteReadError(reads: readonly ShardRead[], missing: readonly ShardRead[]): OperatingError {
  const count = (some: readonly ShardRead[]): number =>
    some.reduce((sum, { entities }) => sum + entities.length, 0);
  const detail = `${count(reads) - count(missing)} of ${count(reads)} entities were read in time`;
  return new OperatingError('deadline_exceeded', `${detail}; allow more time, or read fewer at once`);
}

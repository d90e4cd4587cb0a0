import { regionOf, type Actor } from '@atoll/core/clocks/dot.js';
import { seqOf } from '@atoll/core/clocks/version-vector.js';
import { OperatingError } from '@atoll/core/errors.js';
import { isReplaced, type ShardActors, type Succession } from '../ports/event-log.js';
import type { JoinResponse } from '../protocol/messages.js';
import { isSignedSuccession, signSuccession } from '../protocol/succession.js';
import type { Consumer } from '../replication/consumer.js';
import type { PeerTracker } from '../replication/peer-tracker.js';
import type { Receiver } from '../replication/receiver.js';
import type { RegionContext } from '../runtime/region-context.js';
import { storedVector, type ShardState } from '../shard/shard-state.js';
import type { DependencyWatch } from '../anti-entropy/dependency-watch.js';

export interface SuccessionsParts {
  readonly consumer: Pick<Consumer, 'isBehind'>;
  readonly receiver: Pick<Receiver, 'actorsChanged' | 'hasBuffered' | 'hasQueued'>;
  readonly peerTracker: Pick<PeerTracker, 'forgetApplied'>;
  readonly dependencies: Pick<DependencyWatch, 'streamsEnded'>;
}

type LastSeqs = ShardActors['lastSeqs'];

/** By region that an operator has removed: its databases. */
export type RemovedActors = ReadonlyMap<string, readonly Actor[]>;

/** What was read of the local Kafka cluster since the first call of `hasReadKafka` for a subject. */
interface Reading {
  readonly subject: string;
  readonly sinceMillis: number;
  /** The last call at which the cluster responded. */
  connectedMillis: number;
  /** Regions whose topics may have records that were there at that time. */
  readonly unread: Set<string>;
}

/** Each fetch from Kafka reports the end of a partition. This is longer than the pause between two of them. */
const kafkaMillisMin = 1_000;
/** How long a Kafka cluster that does not respond delays a region with a new database. */
const kafkaMillisMax = 10_000;

/**
 * Accepts the new databases of other regions in place of their earlier ones (PROTOCOL §9).
 *
 * From then on this region takes events of an earlier database only from what the other regions store, which no longer grows. So
 * the new database can know when it has everything.
 */
export class Successions {
  /** By shard and region. */
  private readonly reading = new WeakMap<ShardState, Map<string, Reading>>();
  private readonly saving = new WeakMap<ShardState, Promise<unknown>>();
  private askedHandler: (state: ShardState) => void = () => undefined;

  constructor(
    private readonly context: RegionContext,
    private readonly parts: SuccessionsParts,
  ) {}

  /** Calls the handler whenever a database asks that is not accepted in a shard yet. */
  onAsked(handler: (state: ShardState) => void): void {
    this.askedHandler = handler;
  }

  /**
   * Answers a region that asks for its new database. The region repeats the request until it is accepted, and until the response
   * has `lastSeqs`.
   *
   * @param lastSeqs where the earlier databases end; empty until the new one has all of their events
   * @throws OperatingError permission_denied if the region has not signed it; database_replaced if it was replaced or removed
   */
  async handle(state: ShardState, succession: Succession, lastSeqs: LastSeqs): Promise<JoinResponse> {
    const { actor, replaces, signature } = succession;
    const region = regionOf(actor);
    if (!this.isValid(succession))
      throw new OperatingError('permission_denied', `region '${region}' has not signed this request`);
    if (isReplaced(state.actors, actor))
      throw new OperatingError('database_replaced', `this database of '${region}' was replaced or removed`);
    const accepted = state.actors.successions.get(region);
    if (accepted?.actor !== actor) this.askedHandler(state);
    // The signature also differs if the region has found further earlier databases.
    const isAccepted = accepted?.signature === signature || (await this.accept(state, succession));
    const reported = [...lastSeqs].filter(([one]) => isAccepted && replaces.includes(one));
    // Also without a report: the response has to show a change that is being saved.
    await this.change(state, (actors) => withLastSeqs(actors, reported));
    return this.response(state, isAccepted);
  }

  private isValid(succession: Succession): boolean {
    const region = regionOf(succession.actor);
    return (
      this.context.peers.regions.includes(region) &&
      succession.replaces.every((one) => regionOf(one) === region) &&
      isSignedSuccession(succession, this.context)
    );
  }

  /** @returns false if it is too early, or the succession does not name all earlier databases that this region knows */
  private async accept(state: ShardState, succession: Succession): Promise<boolean> {
    const { actor, replaces } = succession;
    const region = regionOf(actor);
    const isComplete = earlierActors(state, region, actor).every((one) => replaces.includes(one));
    if (!isComplete || !this.hasReadKafkaFor(state, succession)) return false;
    const accept = ({ successions, removed, ...rest }: ShardActors): ShardActors => ({
      ...rest,
      successions: new Map(successions).set(region, succession),
      removed: new Map([...removed].filter(([one]) => one !== region)),
    });
    if (!(await this.change(state, accept, replaces))) return false;
    this.parts.peerTracker.forgetApplied(state.shard, region);
    const { shard } = state;
    this.context.telemetry.log('info', 'accepted a new database of another region', { shard, actor });
    return true;
  }

  /**
   * An operator has removed a region (`atoll region remove`). The request is repeated until it is accepted.
   *
   * @param known the databases of the region, as far as other shards and heartbeats show them
   */
  async remove(state: ShardState, region: string, known: readonly Actor[]): Promise<JoinResponse> {
    if (!state.actors.removed.has(region) && this.hasReadKafka(state, region)) {
      const ended = [...new Set([...actorsOf(state, region), ...known])];
      const remove = ({ removed, ...rest }: ShardActors): ShardActors => ({
        ...rest,
        removed: new Map(removed).set(region, { actors: ended, isComplete: false }),
      });
      if (await this.change(state, remove, ended)) this.parts.peerTracker.forgetApplied(state.shard, region);
    }
    return this.response(state, state.actors.removed.has(region));
  }

  /** Whether an operator has removed the region here, or has begun to. */
  isRemoving(state: ShardState, region: string): boolean {
    return state.actors.removed.has(region) || this.reading.get(state)?.get(region)?.subject === region;
  }

  /**
   * Answers a region that continues without another one: whether this region has removed it, and what it stores. A new database
   * takes part when it stores what it had before.
   */
  removal(state: ShardState, region: string): JoinResponse {
    return this.response(state, state.mayVote && state.actors.removed.has(region));
  }

  /** This region has everything that is left of the events of a removed one. */
  async completeRemoval(state: ShardState, region: string): Promise<void> {
    await this.change(state, (actors) => {
      const removal = actors.removed.get(region);
      if (!removal) return actors;
      // The other regions may have had events of further databases.
      const ended = [...new Set([...removal.actors, ...actorsOf(state, region)])];
      return {
        ...withLastSeqs(actors, storedSeqs(state, ended)),
        removed: new Map(actors.removed).set(region, { actors: ended, isComplete: true }),
      };
    });
  }

  /**
   * A new database learns from the other regions where the streams of replaced and removed databases end, and which databases have
   * replaced them. One that is still joining asks by itself, so that this region first reads its Kafka.
   */
  async learn(state: ShardState, responses: readonly JoinResponse[], removed: RemovedActors): Promise<void> {
    const { region, actor } = this.context.identity;
    const successions = responses.flatMap((one) => one.successions).filter((one) => this.isValid(one));
    const replaced = successions.flatMap(({ replaces }) => replaces);
    const current = responses.filter((one) => !replaced.includes(one.actor));
    const ended = new Set([
      ...replaced,
      ...earlierActors(state, region, actor),
      ...[...removed.values()].flat(),
    ]);
    await this.change(state, (before) => {
      const lastSeqs = [...ended].flatMap((one) => {
        const last = lastSeqOf(one, current, before.lastSeqs.get(one));
        return last === undefined ? [] : [[one, last] as const];
      });
      return successions.reduce(withSuccession, withLastSeqs(before, lastSeqs));
    });
  }

  /**
   * This region's new database has everything that is left of the actors that it replaces. It takes no more of their events.
   *
   * @param removed regions that all others have removed
   * @returns false while events of them are queued
   */
  endEarlierStreams(state: ShardState, own: Succession, removed: RemovedActors): Promise<boolean> {
    const end = (actors: ShardActors): ShardActors => {
      const removals = [...removed].map(([region, named]) => {
        const known = actors.removed.get(region);
        const all = [...new Set([...actorsOf(state, region), ...named])];
        return [
          region,
          known?.actors.length === all.length ? known : { actors: all, isComplete: false },
        ] as const;
      });
      return {
        ...withLastSeqs(actors, storedSeqs(state, own.replaces)),
        successions: new Map(actors.successions).set(regionOf(own.actor), own),
        removed: new Map(removals),
      };
    };
    return this.change(state, end, [...own.replaces, ...[...removed.values()].flat()]);
  }

  /** This region's database has joined. */
  async joined(state: ShardState): Promise<void> {
    await this.change(state, (actors) => ({ ...actors, isJoined: true }));
  }

  /**
   * Changes which databases take part in a shard. One change at a time.
   *
   * @param ended the change relies on it that no more events of these actors are stored
   * @returns false while some of these are queued: nothing was changed
   * @throws OperatingError owner_moved, LogUnavailable
   */
  private change(
    state: ShardState,
    next: (actors: ShardActors) => ShardActors,
    ended: readonly Actor[] = [],
  ): Promise<boolean> {
    const { dependencies, receiver } = this.parts;
    const save = async (): Promise<boolean> => {
      const before = state.actors;
      const actors = next(before);
      if (actors === before) return true;
      // Before the check, so that a stream that goes on is not queued for ever.
      if (ended.length > 0) receiver.actorsChanged(state.shard, actors);
      if (ended.some((one) => receiver.hasQueued(state, one))) return false;
      if (!(await this.context.log.saveActors(state.shard, state.fence.ownerEpoch, actors)))
        throw new OperatingError('owner_moved', 'another process owns the shard now');
      state.actors = actors;
      receiver.actorsChanged(state.shard, actors);
      if (actors.lastSeqs !== before.lastSeqs) dependencies.streamsEnded(state);
      return true;
    };
    const saving = (this.saving.get(state) ?? Promise.resolve()).then(save, save);
    this.saving.set(state, saving);
    return saving;
  }

  /** Whether everything is stored that only this region's Kafka cluster had of the earlier databases. There may be none. */
  hasReadKafkaFor(state: ShardState, { actor, replaces }: Pick<Succession, 'actor' | 'replaces'>): boolean {
    return replaces.length === 0 || this.hasReadKafka(state, actor);
  }

  /**
   * Whether this region has stored everything that its own Kafka cluster had at the first call for this subject. Events that only
   * this cluster has would be lost otherwise.
   *
   * @param subject the new database of a region, or the name of a region that is removed
   */
  private hasReadKafka(state: ShardState, subject: string): boolean {
    const { clock, members, transport } = this.context;
    const { consumer, receiver } = this.parts;
    const { shard } = state;
    const now = clock.monotonicMillis();
    let readings = this.reading.get(state);
    if (!readings) this.reading.set(state, (readings = new Map()));
    const region = regionOf(subject);
    let reading = readings.get(region);
    if (reading?.subject !== subject)
      readings.set(
        region,
        (reading = { subject, sinceMillis: now, connectedMillis: now, unread: new Set(members) }),
      );
    if (!transport.isConnected()) return now - reading.connectedMillis >= kafkaMillisMax;
    reading.connectedMillis = now;
    if (now - reading.sinceMillis < kafkaMillisMin || !state.mayReceive) return false;
    // Under load new records arrive all the time, so it is enough that each topic was read to its end once.
    for (const origin of reading.unread) if (!consumer.isBehind(origin, shard)) reading.unread.delete(origin);
    if (reading.unread.size > 0) return false;
    // They wait until the policies of their region are compared.
    return !receiver.hasBuffered(shard);
  }

  private response(state: ShardState, isAccepted: boolean): JoinResponse {
    const { actor } = this.context.identity;
    const { removed, successions, lastSeqs } = state.actors;
    return {
      kind: 'joined',
      actor,
      isAccepted,
      lastSeqs: [...lastSeqs],
      promised: state.strong.consensus.promised,
      stored: storedVector(state),
      removed: [...removed].map(([one, { actors }]) => [one, actors]),
      successions: [...successions.values()],
    };
  }

  /** The database of this region, in place of all earlier ones that the shard knows. */
  ownSuccession(state: ShardState): Succession {
    const { region, actor } = this.context.identity;
    return signSuccession({ actor, replaces: earlierActors(state, region, actor).toSorted() }, this.context);
  }
}

/** The same object if nothing changes. */
function withLastSeqs(actors: ShardActors, lastSeqs: readonly (readonly [Actor, number])[]): ShardActors {
  if (lastSeqs.every(([actor, last]) => actors.lastSeqs.get(actor) === last)) return actors;
  return { ...actors, lastSeqs: new Map([...actors.lastSeqs, ...lastSeqs]) };
}

/** Adds a succession if it is a later one, and if the streams that it replaces have ended. */
function withSuccession(actors: ShardActors, succession: Succession): ShardActors {
  const { actor, replaces } = succession;
  const known = actors.successions.get(regionOf(actor));
  const isLater = !known || replaces.includes(known.actor);
  if (!isLater || !replaces.every((one) => actors.lastSeqs.has(one))) return actors;
  return { ...actors, successions: new Map(actors.successions).set(regionOf(actor), succession) };
}

/** Where these streams end, if this region has everything that is left of them. What was lost once stays lost. */
function storedSeqs(state: ShardState, ended: readonly Actor[]): readonly (readonly [Actor, number])[] {
  const stored = storedVector(state);
  return ended.map((one) => [one, Math.min(seqOf(stored, one), state.actors.lastSeqs.get(one) ?? Infinity)]);
}

/** Where a stream ends. Its own region decides; no other one can cut off what any region stores. */
function lastSeqOf(
  actor: Actor,
  responses: readonly JoinResponse[],
  known: number | undefined,
): number | undefined {
  const endIn = (response: JoinResponse | undefined): number | undefined =>
    response?.lastSeqs.find(([one]) => one === actor)?.[1];
  const decided = endIn(responses.find((one) => regionOf(one.actor) === regionOf(actor))) ?? known;
  if (decided !== undefined || responses.every((one) => endIn(one) === undefined)) return decided;
  return Math.max(...responses.map((one) => endIn(one) ?? seqOf(one.stored, actor)));
}

/** The databases of a region that came before this one. */
function earlierActors(state: ShardState, region: string, actor: Actor): readonly Actor[] {
  return actorsOf(state, region).filter((one) => one !== actor);
}

/** The databases of a region of which the shard has events, or which it had accepted or removed. */
function actorsOf(state: ShardState, region: string): readonly Actor[] {
  const accepted = state.actors.successions.get(region);
  const known = new Set([...state.cursors.keys()].filter((one) => regionOf(one) === region));
  const removed = state.actors.removed.get(region)?.actors ?? [];
  for (const one of accepted ? [accepted.actor, ...accepted.replaces, ...removed] : removed) known.add(one);
  return [...known];
}

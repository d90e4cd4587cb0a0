import { compareDots, dotKey, regionOf, sameDot, type Actor, type Dot } from '../clocks/dot.js';
import { compareTimes } from '../clocks/hybrid-timestamp.js';
import { causalSize, includes, withoutDots, type VersionVector } from '../clocks/version-vector.js';
import { getOrPut } from '../encoding/collections.js';
import type { Event } from '../events/event.js';
import { originOf } from '../events/mutation-id.js';
import { causalRanks } from './causal-ranks.js';
import type { StampedChange } from './policy.js';

/**
 * The events of one command on one entity. Usually there is one; a command that was retried in several regions has several
 * attempts (PROTOCOL §5).
 */
export interface ExecutedCommand {
  /** The attempt that names the command in states and conflicts. */
  readonly canonical: Event;
  /** The attempt with the greatest timestamp. Its client usually received the response, so its changes and its timestamp count. */
  readonly latest: Event;
  /** The canonical event first, then the duplicates in order of dots. */
  readonly attempts: readonly Event[];
}

/** The dots of all attempts, the canonical one first, by the dot of each attempt. Has only commands with several attempts. */
export type AttemptsByDot = ReadonlyMap<string, readonly Dot[]>;

/**
 * What all events of a command have in common within an entity: index in the group, mutation id, and the access token that sent
 * it. Clients choose their mutation ids, so those of one token say nothing about the commands of another.
 *
 * The kind belongs to it too. If an update could be an attempt of a delete, it would take back what a checkpoint has removed.
 */
export function commandKey({ kind, group, mutation, caller = '' }: Event): string {
  return `${kind}/${group?.index ?? ''}/${caller.length}/${caller}${mutation.id}`;
}

/**
 * Groups the events of one entity into commands and returns these in a causal order: what a command had seen comes before
 * it. The commands of a cycle are in the order of their canonical attempts. Events may occur more than once.
 */
export function groupIntoCommands(events: readonly Event[]): readonly ExecutedCommand[] {
  const groups = new Map<string, Event[]>();
  for (const event of events) {
    const key = commandKey(event);
    const group = groups.get(key);
    if (group === undefined) groups.set(key, [event]);
    else if (!group.some((attempt) => sameDot(attempt.dot, event.dot))) group.push(event);
  }
  const commands = [...groups.values()].flatMap(usesOf).map(commandOf);
  const retried = commands.filter(isRetried).map(({ attempts }) => attempts);
  const rankOf = retried.length > 0 ? causalRanks(retried) : undefined;
  return commands
    .map((command) => ({
      command,
      rank: rankOf?.(command.attempts) ?? causalSize(command.canonical.context),
    }))
    .sort((a, b) => a.rank - b.rank || compareEvents(a.command.canonical, b.command.canonical))
    .map(({ command }) => command);
}

function isRetried({ attempts }: ExecutedCommand): boolean {
  return attempts.length > 1;
}

/** The commands with several attempts, by the dot of each attempt. */
export type RetriedByDot = ReadonlyMap<string, ExecutedCommand>;

export function retriedByDot(commands: readonly ExecutedCommand[]): RetriedByDot {
  const index = new Map<string, ExecutedCommand>();
  for (const command of commands.filter(isRetried))
    for (const { dot } of command.attempts) index.set(dotKey(dot), command);
  return index;
}

/**
 * Whether an event belongs to a later use of an idempotency key than another event. A region accepts a key again only
 * after the events of its earlier use have become stable, so every event of the later use has seen all of them.
 */
export function isLaterUse({ context, mutation }: Event, earlier: Dot): boolean {
  return originOf(mutation.id) === undefined && includes(context, earlier);
}

/** Events with one mutation id, by the command that they belong to. */
function usesOf(events: readonly Event[]): readonly (readonly Event[])[] {
  if (events.length === 1) return [events];
  const uses = new Map<string, Event[]>();
  for (const event of events) {
    const earlier = events.filter((other) => other !== event && isLaterUse(event, other.dot));
    const key = earlier
      .map(({ dot }) => dotKey(dot))
      .sort()
      .join();
    getOrPut(uses, key, () => []).push(event);
  }
  return [...uses.values()];
}

function commandOf(group: readonly Event[]): ExecutedCommand {
  const [only] = group;
  if (group.length === 1 && only !== undefined) return { canonical: only, latest: only, attempts: group };
  const originRegion = originOf(group[0]?.mutation.id ?? '')?.region;
  const attempts = group.toSorted((a, b) => comparePrecedence(a.dot, b.dot, originRegion));
  const latest = group.toSorted(compareEvents).at(-1);
  return { canonical: attempts[0] as Event, latest: latest as Event, attempts };
}

/** The least attempt is canonical: an attempt from the origin region of the mutation id, else the least dot. */
function comparePrecedence(a: Dot, b: Dot, originRegion: string | undefined): number {
  return precedenceOf(a.actor, originRegion) - precedenceOf(b.actor, originRegion) || compareDots(a, b);
}

function precedenceOf(actor: Actor, originRegion: string | undefined): number {
  return regionOf(actor) === originRegion ? 0 : 1;
}

/** Orders events by timestamp. Only a faulty region gives two events the same one. */
export function compareEvents(a: Pick<Event, 'time' | 'dot'>, b: Pick<Event, 'time' | 'dot'>): number {
  return compareTimes(a.time, b.time) || compareDots(a.dot, b.dot);
}

/** The index of commands with several attempts, as the state of an entity stores it. */
export function attemptsByDot(commands: readonly ExecutedCommand[]): AttemptsByDot {
  const index = new Map<string, readonly Dot[]>();
  for (const { attempts } of commands) {
    if (attempts.length < 2) continue;
    const dots = attempts.map(({ dot }) => dot);
    for (const dot of dots) index.set(dotKey(dot), dots);
  }
  return index;
}

/** A version vector includes a command if it includes any of its attempts. */
export function includesCommand(vector: VersionVector, command: ExecutedCommand): boolean {
  const { attempts } = command;
  if (attempts.length === 1) return includes(vector, command.canonical.dot);
  return attempts.some(({ dot }) => includes(vector, dot));
}

/** True if a vector includes the dot or another attempt of the same command. */
export function includesAttemptOf(vector: VersionVector, dot: Dot, attempts: AttemptsByDot): boolean {
  if (includes(vector, dot)) return true;
  if (attempts.size === 0) return false;
  const others = attempts.get(dotKey(dot));
  return others !== undefined && others.some((attempt) => includes(vector, attempt));
}

/** The part of `StampedChange` that all changes of a command have in common. */
export type CommandStamp = Pick<
  StampedChange<unknown>,
  'dot' | 'time' | 'event' | 'attempts' | 'covers' | 'everyAttemptCovers' | 'observes' | 'canonicalDotOf'
>;

/** Combines a stamp with a change. Lists the properties, because a spread is several times slower in this hot path. */
export function stampChange(
  { dot, time, event, covers, everyAttemptCovers, observes, canonicalDotOf }: CommandStamp,
  change: unknown,
  role: StampedChange<unknown>['role'],
): StampedChange<unknown> {
  const isEffective = role === 'canonical';
  return {
    change,
    dot,
    time,
    event,
    covers,
    everyAttemptCovers,
    observes,
    canonicalDotOf,
    isEffective,
    role,
  };
}

/**
 * A command covers what any of its attempts had seen, so nothing that an attempt replaced or removed comes back. Of two commands
 * that had seen each other, only the one whose latest attempt is later covers the other (PROTOCOL §5).
 */
export function stampOf(
  command: ExecutedCommand,
  attempts: AttemptsByDot,
  retried: RetriedByDot,
): CommandStamp {
  const { canonical, latest } = command;
  // A command with one attempt cannot have seen a command that had seen it.
  if (!isRetried(command)) return stampOfEvent(canonical, attempts);
  const { dot: own } = canonical;
  const toCanonical = (dot: Dot): Dot => canonicalDotOf(dot, attempts);
  const isOwn = (dot: Dot): boolean => sameDot(toCanonical(dot), own);
  const isIn = (vector: VersionVector, dot: Dot): boolean => includesAttemptOf(vector, dot, attempts);
  const contexts = command.attempts.map(({ context }) => context);
  const observations = command.attempts.map(({ observed, context }) => observed ?? context);
  const comesLater = (dot: Dot): boolean => {
    const other = retried.get(dotKey(dot));
    if (other === undefined || compareEvents(other.latest, latest) < 0) return false;
    return other.attempts.some(({ context }) => includesCommand(context, command));
  };
  return {
    dot: own,
    time: latest.time,
    event: latest,
    attempts: command.attempts,
    covers: (dot) => isOwn(dot) || (contexts.some((context) => isIn(context, dot)) && !comesLater(dot)),
    everyAttemptCovers: (dot) => isOwn(dot) || contexts.every((context) => isIn(context, dot)),
    observes: (dot) => isOwn(dot) || (observations.some((seen) => isIn(seen, dot)) && !comesLater(dot)),
    canonicalDotOf: toCanonical,
  };
}

/** `stampOf` for a command with only one event. */
export function stampOfEvent(
  event: Pick<Event, 'dot' | 'time' | 'context' | 'observed'>,
  attempts: AttemptsByDot,
): CommandStamp {
  const { dot: own, context, observed: seenByClient } = event;
  const coversDot = coverage(context, own, attempts);
  return {
    dot: own,
    time: event.time,
    event,
    covers: coversDot,
    everyAttemptCovers: coversDot,
    observes: seenByClient === undefined ? coversDot : coverage(seenByClient, own, attempts),
    canonicalDotOf: attempts.size === 0 ? itself : (dot) => canonicalDotOf(dot, attempts),
  };
}

function coverage(vector: VersionVector, own: Dot, attempts: AttemptsByDot): (dot: Dot) => boolean {
  if (attempts.size === 0) return (dot) => includes(vector, dot) || sameDot(dot, own);
  return (dot) => includesAttemptOf(vector, dot, attempts) || sameDot(dot, own);
}

/** The greatest vector below this vector that includes all attempts of a command, or none. */
export function withWholeCommands(vector: VersionVector, attempts: AttemptsByDot): VersionVector {
  let whole = vector;
  for (let isLowered = attempts.size > 0; isLowered;) {
    isLowered = false;
    for (const dots of attempts.values()) {
      const included = dots.filter((dot) => includes(whole, dot));
      if (included.length === 0 || included.length === dots.length) continue;
      whole = withoutDots(whole, included);
      isLowered = true;
    }
  }
  return whole;
}

/** The dots of all attempts of the same command. */
export function attemptsOf(dot: Dot, attempts: AttemptsByDot): readonly Dot[] {
  return attempts.get(dotKey(dot)) ?? [dot];
}

/** The dot of the canonical event of the same command. */
export function canonicalDotOf(dot: Dot, attempts: AttemptsByDot): Dot {
  return attempts.get(dotKey(dot))?.[0] ?? dot;
}

function itself(dot: Dot): Dot {
  return dot;
}

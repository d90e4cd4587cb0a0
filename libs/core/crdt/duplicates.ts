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
 * copies (PROTOCOL §5).
 */
export interface ExecutedCommand {
  /** The copy that names the command in states and conflicts. */
  readonly canonical: Event;
  /** The copy with the greatest timestamp. Its client usually received the response, so its changes and its timestamp count. */
  readonly latest: Event;
  /** The canonical event first, then the duplicates in order of dots. */
  readonly copies: readonly Event[];
}

/** A command with only one event. */
export function commandOfEvent(event: Event): ExecutedCommand {
  return { canonical: event, latest: event, copies: [event] };
}

/** The dots of all copies, the canonical one first, by the dot of each copy. Has only commands with several copies. */
export type CopiesByDot = ReadonlyMap<string, readonly Dot[]>;

/**
 * What all events of a command have in common within an entity: index in the group, mutation id, and the access token that sent
 * it. Clients choose their mutation ids, so those of one token say nothing about the commands of another.
 */
export function commandKey({ group, mutation, caller = '' }: Event): string {
  return `${group?.index ?? ''}/${caller.length}/${caller}${mutation.id}`;
}

/**
 * Groups the events of one entity into commands and returns these in a causal order: what a command had seen comes before
 * it. The commands of a cycle are in the order of their canonical copies. Events may occur more than once.
 */
export function groupIntoCommands(events: readonly Event[]): readonly ExecutedCommand[] {
  const groups = new Map<string, Event[]>();
  for (const event of events) {
    const key = commandKey(event);
    const group = groups.get(key);
    if (group === undefined) groups.set(key, [event]);
    else if (!group.some((copy) => sameDot(copy.dot, event.dot))) group.push(event);
  }
  const commands = [...groups.values()].flatMap(usesOf).map(commandOf);
  const retried = commands.filter(isRetried).map(({ copies }) => copies);
  const rankOf = retried.length > 0 ? causalRanks(retried) : undefined;
  return commands
    .map((command) => ({ command, rank: rankOf?.(command.copies) ?? causalSize(command.canonical.context) }))
    .sort((a, b) => a.rank - b.rank || compareEvents(a.command.canonical, b.command.canonical))
    .map(({ command }) => command);
}

function isRetried({ copies }: ExecutedCommand): boolean {
  return copies.length > 1;
}

/** The commands with several copies, by the dot of each copy. */
export type RetriedByDot = ReadonlyMap<string, ExecutedCommand>;

export function retriedByDot(commands: readonly ExecutedCommand[]): RetriedByDot {
  const index = new Map<string, ExecutedCommand>();
  for (const command of commands.filter(isRetried))
    for (const { dot } of command.copies) index.set(dotKey(dot), command);
  return index;
}

/**
 * The commands of events, in any order. Faster than `groupIntoCommands`, because it groups only events of retried commands.
 *
 * @param copies of the entity's state with the events applied
 */
export function* commandsOf(events: readonly Event[], copies: CopiesByDot): Generator<ExecutedCommand, void> {
  const retried: Event[] = [];
  for (const event of events) {
    if (copies.size > 0 && copies.has(dotKey(event.dot))) retried.push(event);
    else yield commandOfEvent(event);
  }
  yield* groupIntoCommands(retried);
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
  if (group.length === 1 && only !== undefined) return commandOfEvent(only);
  const originRegion = originOf(group[0]?.mutation.id ?? '')?.region;
  const copies = group.toSorted((a, b) => comparePrecedence(a.dot, b.dot, originRegion));
  const latest = group.toSorted(compareEvents).at(-1);
  return { canonical: copies[0] as Event, latest: latest as Event, copies };
}

/** The least copy is the canonical one: a copy from the origin region of the mutation id, else the least dot. */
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

/** The index of commands with several copies, as the state of an entity stores it. */
export function copiesByDot(commands: readonly ExecutedCommand[]): CopiesByDot {
  const index = new Map<string, readonly Dot[]>();
  for (const { copies } of commands) {
    if (copies.length < 2) continue;
    const dots = copies.map(({ dot }) => dot);
    for (const dot of dots) index.set(dotKey(dot), dots);
  }
  return index;
}

/** A version vector includes a command if it includes any of its copies. */
export function includesCommand(vector: VersionVector, command: ExecutedCommand): boolean {
  const { copies } = command;
  if (copies.length === 1) return includes(vector, command.canonical.dot);
  return copies.some(({ dot }) => includes(vector, dot));
}

/**
 * x happened before y for conflicts if the context of each copy of y includes x. This is a strict order (PROTOCOL §4). A
 * retried command that had seen x only in one region replaces x too, but is reported as in conflict with it.
 */
export function happenedBefore(x: ExecutedCommand, y: ExecutedCommand): boolean {
  const { copies } = y;
  if (copies.length === 1) return includesCommand(y.canonical.context, x);
  return copies.every(({ context }) => includesCommand(context, x));
}

/** True if a vector includes the dot or another copy of the same command. */
export function includesCopyOf(vector: VersionVector, dot: Dot, copies: CopiesByDot): boolean {
  if (includes(vector, dot)) return true;
  if (copies.size === 0) return false;
  const others = copies.get(dotKey(dot));
  return others !== undefined && others.some((copy) => includes(vector, copy));
}

/** The part of `StampedChange` that all changes of a command have in common. */
export type CommandStamp = Pick<
  StampedChange<unknown>,
  'dot' | 'time' | 'event' | 'copies' | 'covers' | 'everyCopyCovers' | 'observes' | 'canonicalDotOf'
> & { readonly copiedMaps: Set<object> };

/** Combines a stamp with a change. Lists the properties, because a spread is several times slower in this hot path. */
export function stampChange(
  { dot, time, event, covers, everyCopyCovers, observes, canonicalDotOf, copiedMaps }: CommandStamp,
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
    everyCopyCovers,
    observes,
    canonicalDotOf,
    isEffective,
    role,
    copiedMaps,
  };
}

/**
 * A command covers what any of its copies had seen, so nothing that a copy replaced or removed comes back. Of two commands
 * that had seen each other, only the one with the later latest copy covers the other (PROTOCOL §5).
 */
export function stampOf(command: ExecutedCommand, copies: CopiesByDot, retried: RetriedByDot): CommandStamp {
  const { canonical, latest } = command;
  // A command with one copy cannot have seen a command that had seen it.
  if (!isRetried(command)) return stampOfEvent(canonical, copies);
  const { dot: own } = canonical;
  const toCanonical = (dot: Dot): Dot => canonicalDotOf(dot, copies);
  const isOwn = (dot: Dot): boolean => sameDot(toCanonical(dot), own);
  const isIn = (vector: VersionVector, dot: Dot): boolean => includesCopyOf(vector, dot, copies);
  const contexts = command.copies.map(({ context }) => context);
  const observations = command.copies.map(({ observed, context }) => observed ?? context);
  const comesLater = (dot: Dot): boolean => {
    const other = retried.get(dotKey(dot));
    if (other === undefined || compareEvents(other.latest, latest) < 0) return false;
    return other.copies.some(({ context }) => includesCommand(context, command));
  };
  return {
    dot: own,
    time: latest.time,
    event: latest,
    copies: command.copies,
    covers: (dot) => isOwn(dot) || (contexts.some((context) => isIn(context, dot)) && !comesLater(dot)),
    everyCopyCovers: (dot) => isOwn(dot) || contexts.every((context) => isIn(context, dot)),
    observes: (dot) => isOwn(dot) || (observations.some((seen) => isIn(seen, dot)) && !comesLater(dot)),
    canonicalDotOf: toCanonical,
    copiedMaps: new Set(),
  };
}

/** `stampOf` for a command with only one event. */
export function stampOfEvent(
  event: Pick<Event, 'dot' | 'time' | 'context' | 'observed'>,
  copies: CopiesByDot,
): CommandStamp {
  const { dot: own, context, observed: seenByClient } = event;
  const coversDot = coverage(context, own, copies);
  return {
    dot: own,
    time: event.time,
    event,
    covers: coversDot,
    everyCopyCovers: coversDot,
    observes: seenByClient === undefined ? coversDot : coverage(seenByClient, own, copies),
    canonicalDotOf: copies.size === 0 ? itself : (dot) => canonicalDotOf(dot, copies),
    copiedMaps: new Set(),
  };
}

function coverage(vector: VersionVector, own: Dot, copies: CopiesByDot): (dot: Dot) => boolean {
  if (copies.size === 0) return (dot) => includes(vector, dot) || sameDot(dot, own);
  return (dot) => includesCopyOf(vector, dot, copies) || sameDot(dot, own);
}

/** The greatest vector below this one that includes all copies of a command, or none. */
export function withWholeCommands(vector: VersionVector, copies: CopiesByDot): VersionVector {
  let whole = vector;
  for (let isLowered = copies.size > 0; isLowered;) {
    isLowered = false;
    for (const dots of copies.values()) {
      const included = dots.filter((dot) => includes(whole, dot));
      if (included.length === 0 || included.length === dots.length) continue;
      whole = withoutDots(whole, included);
      isLowered = true;
    }
  }
  return whole;
}

/** The dot of the canonical event of the same command. */
export function canonicalDotOf(dot: Dot, copies: CopiesByDot): Dot {
  return copies.get(dotKey(dot))?.[0] ?? dot;
}

function itself(dot: Dot): Dot {
  return dot;
}

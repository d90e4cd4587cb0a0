/**
 * The rules of PROTOCOL §§4, 5 and 11 as definitions over a whole set of events, without regard to cost. It shares no code
 * with the implementation that it is compared with.
 */

import { compareDots, regionOf, sameDot, type Dot } from '@atoll/core/clocks/dot.js';
import { compareTimes } from '@atoll/core/clocks/hybrid-timestamp.js';
import { includes, type VersionVector } from '@atoll/core/clocks/version-vector.js';
import { isReadable } from '@atoll/core/crdt/replaced-policy.js';
import type { Json, JsonObject } from '@atoll/core/encoding/json.js';
import type { DeleteRule, EntityType } from '@atoll/core/entity/entity-type.js';
import type { EntityRef, Event } from '@atoll/core/events/event.js';

/** The events of one command. The canonical attempt names it; the changes and the time of the latest attempt count. */
export interface DefinedCommand {
  readonly canonical: Event;
  readonly latest: Event;
  readonly attempts: readonly Event[];
}

/** Groups events by command and chooses the canonical event of each. */
export function commandsByDefinition(events: readonly Event[]): readonly DefinedCommand[] {
  // Two events with one name are of the same command unless one has seen the other: then the name was used again.
  const isSameCommand = (a: Event, b: Event): boolean =>
    nameOf(a) === nameOf(b) && !includes(a.context, b.dot) && !includes(b.context, a.dot);
  const firsts = events.filter(
    (event, at) => !events.slice(0, at).some((earlier) => isSameCommand(earlier, event)),
  );
  return firsts.map((first): DefinedCommand => {
    const attempts = events.filter((event) => event === first || isSameCommand(first, event));
    const [canonical] = attempts.toSorted(
      (a, b) =>
        Number(isOutsideOriginRegion(a)) - Number(isOutsideOriginRegion(b)) || compareDots(a.dot, b.dot),
    );
    const [latest] = attempts.toSorted((a, b) => compareTimes(b.time, a.time));
    return { canonical: canonical as Event, latest: latest as Event, attempts };
  });
}

/** True if one of the attempts of y had one of the attempts of x in its context. */
export function hadSeen(y: DefinedCommand, x: DefinedCommand): boolean {
  return x !== y && y.attempts.some(({ context }) => includesCommand(context, x));
}

/** True if the latest attempt of y has a greater timestamp than every attempt of x. */
function isLater(y: DefinedCommand, x: DefinedCommand): boolean {
  return compareTimes(y.latest.time, x.latest.time) > 0;
}

/**
 * True if y came after x: it had seen x. Commands that were retried in several regions may have seen each other; then the
 * later one came after the other.
 */
export function cameAfter(y: DefinedCommand, x: DefinedCommand): boolean {
  return hadSeen(y, x) && !(isLater(x, y) && hadSeen(x, y));
}

/** `cameAfter` for two writes of a register. They may also have seen each other through other writes of the register. */
function cameAfterAmong(writes: readonly DefinedCommand[], y: DefinedCommand, x: DefinedCommand): boolean {
  return cameAfter(y, x) && !(isLater(x, y) && hadSeenThrough(writes, x, y));
}

/** True if y had seen x, directly or through some of the commands, of which x is one. */
export function hadSeenThrough(
  others: readonly DefinedCommand[],
  y: DefinedCommand,
  x: DefinedCommand,
): boolean {
  const reached = new Set([y]);
  for (const one of reached) for (const other of others) if (hadSeen(one, other)) reached.add(other);
  return reached.has(x);
}

/** True if two commands had seen each other. */
export function hasCycle(events: readonly Event[]): boolean {
  const retried = commandsByDefinition(events).filter(({ attempts }) => attempts.length > 1);
  return retried.some((x) => retried.some((y) => hadSeen(x, y) && hadSeen(y, x)));
}

function nameOf(event: Event): string {
  return JSON.stringify([event.mutation.id, event.group?.index ?? null]);
}

/** True if the event is not from the origin region of its mutation id. A bare idempotency key has no origin. */
function isOutsideOriginRegion(event: Event): boolean {
  const [originRegion, rest] = event.mutation.id.split('.');
  return rest === undefined || originRegion !== regionOf(event.dot.actor);
}

/** A version vector that includes any attempt of a command includes the command. */
export function includesCommand(vector: VersionVector, command: DefinedCommand): boolean {
  return command.attempts.some(({ dot }) => includes(vector, dot));
}

/** For conflicts, x happened before y if the context of each attempt of y includes x. */
export function happenedBefore(x: DefinedCommand, y: DefinedCommand): boolean {
  return y.attempts.every(({ context }) => includesCommand(context, x));
}

export function concurrent(x: DefinedCommand, y: DefinedCommand): boolean {
  return x !== y && !happenedBefore(x, y) && !happenedBefore(y, x);
}

/** A change of a field, with its command and its index in the event. */
export interface DefinedChange<Change = unknown> {
  readonly command: DefinedCommand;
  readonly index: number;
  readonly change: Change;
  /** False if a delete or a removal cancels what the change contributes. */
  readonly isEffective: boolean;
}

/** True if `later` came after `earlier`, or follows it in the same command. */
export function isAfter(later: DefinedChange, earlier: DefinedChange): boolean {
  return later.command === earlier.command
    ? later.index > earlier.index
    : cameAfter(later.command, earlier.command);
}

/** `isAfter` for two of the writes of a register. */
export function replaces(
  write: DefinedChange,
  other: DefinedChange,
  writes: readonly DefinedChange[],
): boolean {
  if (write.command === other.command) return write.index > other.index;
  const commands = writes.map(({ command }) => command);
  return cameAfterAmong(commands, write.command, other.command);
}

/** True if one of the attempts of the write had observed the other change, or both are of one command. */
export function observed({ command }: DefinedChange, other: DefinedChange): boolean {
  return (
    command === other.command ||
    command.attempts.some((attempt) => includesCommand(attempt.observed ?? attempt.context, other.command))
  );
}

/**
 * The value of a field by definition; one function per policy.
 *
 * @param changes of the canonical events, without those that the rule delete-wins ignores
 * @param commands all commands of the entity
 */
export type FieldDefinition = (
  changes: readonly DefinedChange[],
  commands: readonly DefinedCommand[],
) => Json;

/** The value of an entity by definition; `undefined` if it does not exist. */
export function valueByDefinition(
  type: EntityType,
  events: readonly Event[],
  definitions: ReadonlyMap<string, FieldDefinition>,
): JsonObject | undefined {
  const commands = commandsByDefinition(events);
  const updates = commands.filter(({ canonical }) => canonical.kind === 'update');
  if (!updates.some((update) => adds(type, update) && hasEffect(type, update, commands))) return undefined;
  const shown: [string, Json][] = [];
  for (const [name, { policy, fallback }] of type.fields) {
    const changes = updates
      .filter((command) => !isIgnored(type.onDelete, command, commands))
      .flatMap((command) =>
        command.latest.changes.flatMap(({ field, change: json }, index) => {
          if (field !== name) return [];
          const change: unknown = policy.readChange(json);
          return [{ command, index, change, isEffective: hasEffect(type, command, commands) }];
        }),
      );
    const definition = definitions.get(name);
    if (definition === undefined) throw new Error(`the field ${name} has no definition`);
    const value = definition(changes, commands);
    shown.push([name, value === null && fallback !== undefined ? fallback : value]);
  }
  return Object.fromEntries(shown);
}

/**
 * True if not every change of the update only takes something away, or is unreadable after a revision (§12). Only such an update
 * makes an entity exist.
 */
function adds(type: EntityType, { latest }: DefinedCommand): boolean {
  return !(
    latest.changes.length > 0 &&
    latest.changes.every(({ field, change }) => {
      const read: unknown = type.fields.get(field)?.policy.readChange(change);
      return !isReadable(read) || takesAway(read);
    })
  );
}

/** A removal from a set or map, a disabled flag, or one of these at the key of a map. */
export function takesAway(change: unknown): boolean {
  if (change === 'disable') return true;
  const { op, kind, then } = change as {
    readonly op?: string;
    readonly kind?: string;
    readonly then?: unknown;
  };
  return op === 'remove' || kind === 'remove' || (kind === 'at' && takesAway(then));
}

/** With delete-wins, an update that had not seen every delete also replaces and removes nothing (§11). */
export function isIgnored(
  rule: DeleteRule,
  update: DefinedCommand,
  commands: readonly DefinedCommand[],
): boolean {
  return (
    rule === 'delete-wins' && commands.some((one) => one.canonical.kind === 'delete' && !hadSeen(update, one))
  );
}

/** Delete-wins: the update came after every delete. Update-wins: no delete came after the update (§11). */
function hasEffect(type: EntityType, update: DefinedCommand, commands: readonly DefinedCommand[]): boolean {
  const deletes = commands.filter(({ canonical }) => canonical.kind === 'delete');
  if (type.onDelete === 'delete-wins') return deletes.every((one) => cameAfter(update, one));
  return !deletes.some((one) => cameAfter(one, update));
}

/** The change with the greatest hybrid timestamp; within one command, the last one. */
export function latest<D extends DefinedChange>(changes: readonly D[]): D | undefined {
  return changes.toSorted(
    (a, b) => compareTimes(b.command.latest.time, a.command.latest.time) || b.index - a.index,
  )[0];
}

export interface ConflictByDefinition {
  readonly entity: EntityRef;
  readonly field: string;
  readonly low: Dot;
  readonly high: Dot;
  /** The event that resolved the conflict; `undefined` while it is open. */
  readonly resolvedBy: Dot | undefined;
}

/**
 * All conflict pairs of an entity by definition (§4).
 *
 * @param pairsMax how many events of one actor are paired with the same event, for each element or key
 */
export function conflictsByDefinition(
  type: EntityType,
  events: readonly Event[],
  pairsMax = Infinity,
): readonly ConflictByDefinition[] {
  const commands = commandsByDefinition(events);
  const pairs: ConflictByDefinition[] = [];
  for (const field of ['*', ...type.fields.keys()]) {
    const partners = new Map(
      commands.map((f) => [f, partnersByDefinition(type, field, { f, commands })] as const),
    );
    for (const f of commands) {
      const { actor, seq } = f.canonical.dot;
      const paired = (partners.get(f) ?? []).filter((e) => {
        const earlier = commands.filter(
          ({ canonical: { dot } }, at) =>
            dot.actor === actor &&
            dot.seq < seq &&
            partners.get(commands[at] as DefinedCommand)?.includes(e) === true,
        );
        return placesInConflict(type, field, [e, f]).some((place) => {
          const there = earlier.filter((one) => placesInConflict(type, field, [e, one]).includes(place));
          return there.length < pairsMax;
        });
      });
      for (const e of [...paired, ...unreadByDefinition(type, field, { f, commands, events })]) {
        const [low, high] = [f.canonical.dot, e.canonical.dot].sort(compareDots) as [Dot, Dot];
        if (
          !pairs.some((pair) => pair.field === field && sameDot(pair.low, low) && sameDot(pair.high, high))
        ) {
          const resolvedBy = resolverByDefinition(type, field, { sides: [e, f], commands });
          pairs.push({ entity: f.canonical.entity, field, low, high, resolvedBy });
        }
      }
    }
  }
  return pairs.sort(
    (a, b) => compareDots(a.low, b.low) || compareDots(a.high, b.high) || (a.field < b.field ? -1 : 1),
  );
}

interface CommandOfHistory {
  readonly f: DefinedCommand;
  readonly commands: readonly DefinedCommand[];
}

/** For each other actor, its earliest event that is concurrent with f and does not commute. On `*`, only deletes have partners. */
function partnersByDefinition(
  type: EntityType,
  field: string,
  { f, commands }: CommandOfHistory,
): readonly DefinedCommand[] {
  if (field === '*' && f.canonical.kind !== 'delete') return [];
  const partners = commands.filter((e) => concurrent(e, f) && clashes(type, field, e, f));
  return earliestOfEachActor(partners.filter((e) => e.canonical.dot.actor !== f.canonical.dot.actor));
}

/** The elements or keys on which two commands clash; `''` for a field that has none. */
function placesInConflict(
  type: EntityType,
  field: string,
  [one, other]: readonly [DefinedCommand, DefinedCommand],
): readonly string[] {
  return placesOf(type, field, one).filter((place) =>
    clashes(type, field, at(type, field, one, place), at(type, field, other, place)),
  );
}

interface WriteOfHistory extends CommandOfHistory {
  readonly events: readonly Event[];
}

/** The values that were live in the region of a write when it was created, and that its client had not read. */
function unreadByDefinition(
  type: EntityType,
  field: string,
  { f, commands, events }: WriteOfHistory,
): readonly DefinedCommand[] {
  if (type.fields.get(field)?.policy.replacesObserved !== true || !f.canonical.observed) return [];
  const write = { ...f, latest: f.canonical, attempts: [f.canonical] };
  const known = commandsByDefinition(events.filter(({ dot }) => includes(f.canonical.context, dot)));
  const unread = known.filter((value) =>
    isLiveUnobserved(type, field, { write, value, commands: [...known, write] }),
  );
  return earliestOfEachActor(unread).flatMap(({ canonical }) =>
    commands.filter(({ attempts }) => attempts.some(({ dot }) => sameDot(dot, canonical.dot))),
  );
}

interface Conflict {
  readonly sides: readonly [DefinedCommand, DefinedCommand];
  readonly commands: readonly DefinedCommand[];
}

/**
 * A conflict is open while one of the elements or keys on which its sides clash has no later write that had observed both.
 * Of several such writes, the first one counts: that with the fewest events in its context, then the least dot.
 */
function resolverByDefinition(
  type: EntityType,
  field: string,
  { sides, commands }: Conflict,
): Dot | undefined {
  const first = (writes: readonly DefinedCommand[]): readonly DefinedCommand[] =>
    writes.toSorted(
      (a, b) =>
        eventsIn(a.canonical.context) - eventsIn(b.canonical.context) ||
        compareDots(a.canonical.dot, b.canonical.dot),
    );
  const later = commands.filter((write) =>
    write.attempts.some((attempt) =>
      sides.every((side) => side === write || includesCommand(attempt.observed ?? attempt.context, side)),
    ),
  );
  const [one, other] = sides;
  const resolvers = placesInConflict(type, field, [one, other]).map(
    (place) => first(later.filter((write) => writesPlace(type, field, write, place)))[0],
  );
  if (resolvers.includes(undefined)) return undefined;
  return first(resolvers as readonly DefinedCommand[]).at(-1)?.canonical.dot;
}

function eventsIn(vector: VersionVector): number {
  return [...vector.values()].reduce((sum, seq) => sum + seq, 0);
}

/** The elements or keys that a command changes in a field; `''` for a field that has none. */
function placesOf(type: EntityType, field: string, command: DefinedCommand): readonly string[] {
  const policy = type.fields.get(field)?.policy;
  if (policy === undefined) return [''];
  return [...new Set(changesOn(type, field, command).map((change) => policy.scopeOf(change).path[0] ?? ''))];
}

/** The command with only its changes of one element or key. */
function at(type: EntityType, field: string, command: DefinedCommand, place: string): DefinedCommand {
  const policy = type.fields.get(field)?.policy;
  if (policy === undefined) return command;
  const changes = command.latest.changes.filter(
    (one) => one.field === field && (policy.scopeOf(policy.readChange(one.change)).path[0] ?? '') === place,
  );
  return { ...command, latest: { ...command.latest, changes } };
}

/** A delete writes every field. The field `*` is written by every command. */
function writesPlace(type: EntityType, field: string, write: DefinedCommand, place: string): boolean {
  return field === '*' || write.canonical.kind === 'delete' || placesOf(type, field, write).includes(place);
}

function earliestOfEachActor(commands: readonly DefinedCommand[]): readonly DefinedCommand[] {
  return commands.filter(({ canonical: { dot } }) =>
    commands.every(({ canonical: other }) => other.dot.actor !== dot.actor || other.dot.seq >= dot.seq),
  );
}

function changesOn(type: EntityType, field: string, { latest }: DefinedCommand): readonly unknown[] {
  const policy = type.fields.get(field)?.policy;
  return latest.changes
    .filter((one) => one.field === field)
    .map(({ change }) => policy?.readChange(change) as unknown);
}

/** True if two commands do not commute on a field. On `*`, a delete does not commute with an update that adds something. */
export function clashes(type: EntityType, field: string, a: DefinedCommand, b: DefinedCommand): boolean {
  if (field === '*') {
    const [first, second] = [a, b].map((one) => one.canonical.kind === 'delete' || adds(type, one));
    return a.canonical.kind !== b.canonical.kind && first === true && second === true;
  }
  const policy = type.fields.get(field)?.policy;
  const theirs = changesOn(type, field, b);
  return changesOn(type, field, a).some((one) => theirs.some((other) => policy?.conflicts(one, other)));
}

interface Unobserved {
  readonly write: DefinedCommand;
  readonly value: DefinedCommand;
  readonly commands: readonly DefinedCommand[];
}

/**
 * True if a multi-value write had not observed a value that was live in its context: nothing in the context had replaced
 * or removed the value.
 */
function isLiveUnobserved(type: EntityType, field: string, { write, value, commands }: Unobserved): boolean {
  const policy = type.fields.get(field)?.policy;
  if (policy === undefined || !policy.replacesObserved || write === value) return false;
  const { context } = write.canonical;
  const observedBy = (observer: DefinedCommand, other: DefinedCommand): boolean =>
    observer.attempts.some((attempt) => includesCommand(attempt.observed ?? attempt.context, other));
  if (!includesCommand(context, value) || observedBy(write, value)) return false;
  const known = commands.filter((command) => command !== write && command !== value);
  if (!hasEffect(type, value, known)) return false;
  return changesOn(type, field, value).some((mine, at, all) => {
    const { path, removes } = policy.scopeOf(mine);
    const key = JSON.stringify(path);
    if (removes !== 'nothing') return false;
    // Later changes of the same command see the earlier ones.
    const isReplacedAtOnce = all.slice(at + 1).some((change) => {
      const scope = policy.scopeOf(change);
      const reached = scope.removes === 'nothing' ? path : path.slice(0, scope.path.length);
      return JSON.stringify(reached) === JSON.stringify(scope.path);
    });
    if (isReplacedAtOnce) return false;
    const conflicts = changesOn(type, field, write).some((theirs) => {
      const scope = policy.scopeOf(theirs);
      return (
        scope.removes === 'nothing' && JSON.stringify(scope.path) === key && policy.conflicts(theirs, mine)
      );
    });
    const counted = known.filter((command) => !isIgnored(type.onDelete, command, known));
    const writes = [value, ...counted].filter((command) =>
      changesOn(type, field, command).some((change) => JSON.stringify(policy.scopeOf(change).path) === key),
    );
    const isRemoved = counted.some((command) =>
      changesOn(type, field, command).some((change) => {
        const scope = policy.scopeOf(change);
        if (scope.removes === 'nothing')
          return (
            JSON.stringify(scope.path) === key &&
            cameAfterAmong(writes, command, value) &&
            observedBy(command, value)
          );
        if (JSON.stringify(path.slice(0, scope.path.length)) !== JSON.stringify(scope.path)) return false;
        return scope.removes === 'seen' ? cameAfter(command, value) : !cameAfter(value, command);
      }),
    );
    return conflicts && !isRemoved;
  });
}

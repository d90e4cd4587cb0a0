/**
 * The rules of PROTOCOL §§4, 5 and 11 as definitions over a whole set of events, without regard to cost. It shares no code
 * with the implementation that it is compared with.
 */

import { compareDots, regionOf } from '@atoll/core/clocks/dot.js';
import { compareTimes } from '@atoll/core/clocks/hybrid-timestamp.js';
import { includes, type VersionVector } from '@atoll/core/clocks/version-vector.js';
import { policyOf } from '@atoll/core/crdt/field-key.js';
import type { Json, JsonObject } from '@atoll/core/encoding/json.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import type { DeleteRule, Event } from '@atoll/core/events/event.js';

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
  return JSON.stringify([event.mutation.id, event.kind, event.group?.index ?? null]);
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

/** For heads, x happened before y if the context of each attempt of y includes x. */
export function happenedBefore(x: DefinedCommand, y: DefinedCommand): boolean {
  return y.attempts.every(({ context }) => includesCommand(context, x));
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
  if (!updates.some((update) => adds(update) && hasEffect(type, update, commands))) return undefined;
  const shown: [string, Json][] = [];
  for (const [name, { policy, fallback }] of type.fields) {
    const changes = updates
      .filter((command) => !isIgnored(type.onDelete, command, commands))
      .flatMap((command) =>
        command.latest.changes.flatMap(({ fieldKey, change: json }, index) => {
          if (fieldKey !== `${name}:${policy.code}`) return [];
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

/** True if not every change of the update only takes something away. Only such an update makes an entity exist. */
function adds({ latest: { changes } }: DefinedCommand): boolean {
  return (
    changes.length === 0 ||
    !changes.every(({ fieldKey, change }) => takesAway(policyOf(fieldKey).readChange(change)))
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

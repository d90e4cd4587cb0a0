/**
 * Judges the promise of PROTOCOL §4: no write is lost silently. It uses only the contexts of events, what reads showed, and the
 * listed conflicts. It never looks at heads, from which the regions compute those lists.
 */

import { dotKey, sameDot, type Dot } from '@atoll/core/clocks/dot.js';
import { includes } from '@atoll/core/clocks/version-vector.js';
import { everyField, sidesOf } from '@atoll/core/conflicts/conflicts.js';
import { groupIntoCommands, includesCommand, type ExecutedCommand } from '@atoll/core/crdt/duplicates.js';
import { fieldKeyOf, nameInKey, policyOf } from '@atoll/core/crdt/field-key.js';
import { addWinsMap, addWinsSet } from '@atoll/core/crdt/policies.js';
import { onlyRemoves, type AnyPolicy } from '@atoll/core/crdt/policy.js';
import { sameValue } from '@atoll/core/encoding/canonical-json.js';
import { getOrPut } from '@atoll/core/encoding/collections.js';
import { isObject, type Json, type JsonObject } from '@atoll/core/encoding/json.js';
import { entityValue } from '@atoll/core/entity/declared-fields.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import { rebuildFromLog } from '@atoll/core/entity/rebuild-from-log.js';
import type { Conflict, Event, FieldKey, Place } from '@atoll/core/events/event.js';

/** The conflicts of one entity. */
export interface ListedConflicts {
  readonly open: readonly Conflict[];
  readonly past: readonly PastConflict[];
}

interface PastConflict extends Conflict {
  readonly metBy?: Dot | undefined;
}

/** What the log does not say about the regions that created its events. */
export interface Origins {
  /** Events that had seen the branch of a fork that was given up. Their contexts and their `met` name other events now (PROTOCOL §9). */
  readonly onLostBranch: readonly Event[];
}

/**
 * The four cases of the promise, of which the first that applies counts, and its violation.
 *
 * `lost until retried` belongs to the fourth case: another attempt had seen the delete or removal. So the write
 * counts after all, but a later write had already replaced it. The history marks only the attempts that this write had seen.
 */
export type Fate =
  | 'shown'
  | 'replaced while shown'
  | 'named'
  | 'behind a named write'
  | 'lost until retried'
  | 'lost silently';

export interface JudgedWrite extends Place {
  /** The canonical attempt. */
  readonly dot: Dot;
  readonly fate: Fate;
}

export interface Verdict {
  readonly writes: readonly JudgedWrite[];
  /** Empty if the promise holds, and each listed conflict is a real one. */
  readonly violations: readonly string[];
}

/** @param events all applied events of one entity, also erased ones */
export function judgeConflicts(
  type: EntityType,
  events: readonly Event[],
  listed: ListedConflicts,
  { onLostBranch }: Origins = { onLostBranch: [] },
): Verdict {
  const erasures = events.filter(({ erasure }) => erasure !== undefined);
  const commands = groupIntoCommands(
    events.filter(({ context }) => erasures.every(({ dot }) => includes(context, dot))),
  );
  const byDot = new Map(
    commands.flatMap((one) => one.attempts.map(({ dot }) => [dotKey(dot), one] as const)),
  );
  const past = listed.past.filter(
    ({ metBy }) => !onLostBranch.some(({ dot }) => metBy && sameDot(dot, metBy)),
  );
  const all: readonly PastConflict[] = [...listed.open, ...past];
  const unknown = all.flatMap(sidesOf).filter((dot) => !byDot.has(dotKey(dot)));
  if (unknown.length > 0)
    return { writes: [], violations: unknown.map((dot) => `the erased or unknown ${dotKey(dot)} is named`) };

  const conflicts = all.map((one) => withCommands(one, byDot));
  const writes = [...new Set(events.flatMap(({ changes }) => changes.map(({ fieldKey }) => fieldKey)))]
    .flatMap((fieldKey) => judgeField(type, fieldKey, { all: commands, conflicts }))
    .filter(
      ({ dot }) => !onLostBranch.some(({ context }) => includesCommand(context, byDot.get(dotKey(dot))!)),
    );
  const lost = writes.filter(({ fate }) => fate === 'lost silently');
  const invented = conflicts.filter((one) => !hasConcurrentSides(one));
  return {
    writes,
    violations: [
      ...lost.map((write) => `${dotKey(write.dot)} is lost silently at ${placeText(write)}`),
      ...invented.map((one) => `${sidesOf(one).map(dotKey).join()} are not concurrent at ${placeText(one)}`),
    ],
  };
}

/** One change of a field. */
interface Change extends Place {
  /** `contribution`: an increment, or a change of another policy that merges all changes into one value. */
  readonly kind: 'value' | 'element' | 'flag' | 'contribution' | 'removal';
  /** The keys of the maps around the changed value. */
  readonly keys: readonly string[];
  /** The change within these maps. */
  readonly inner: Json;
}

interface ConflictOfCommands extends Conflict {
  readonly sides: readonly ExecutedCommand[];
  /** The sides that delete the entity, or remove the element. */
  readonly removals: readonly ExecutedCommand[];
}

interface JudgedLog {
  readonly all: readonly ExecutedCommand[];
  readonly conflicts: readonly ConflictOfCommands[];
}

function judgeField(
  type: EntityType,
  fieldKey: FieldKey,
  { all, conflicts }: JudgedLog,
): readonly JudgedWrite[] {
  const commands = commandsOf(fieldKey, all);
  const events = commands.flatMap(({ attempts }) => attempts);
  const changes = new Map(events.map((event) => [event, changesOf(fieldKey, event)]));
  const read = readerOf(type, fieldKey, commands);
  const losesToDeletes = type.onDelete === 'delete-wins' || policyOf(fieldKey).resetsOnDelete === true;

  /** A region whose release has another policy of the field showed its own attempt of the command. */
  const isShownUnderOtherKey = (command: ExecutedCommand, before: Event): boolean =>
    command.attempts.some((attempt) =>
      attempt.changes.some(({ fieldKey: other }) => {
        if (other === fieldKey || nameInKey(other) !== nameInKey(fieldKey)) return false;
        const value = readerOf(type, other, commandsOf(other, all))(before);
        return changesOf(other, attempt).some((one) => shows(value, command, one));
      }),
    );

  function fateOf(command: ExecutedCommand, write: Change): Fate {
    // With the time of the region, each attempt has its own value. A region may have had only an earlier attempt.
    const at = changes.get(command.latest)!.indexOf(write);
    const variants =
      write.kind === 'value'
        ? command.attempts.flatMap((attempt) => changes.get(attempt)![at] ?? [])
        : [write];
    const isShown = (before?: Event): boolean =>
      (before ? variants : [write]).some((one) => shows(read(before), command, one));
    if (isShown()) return 'shown';
    const replacesWhileShown = (event: Event): boolean =>
      includesCommand(event.context, command) &&
      (event.kind === 'delete' || changes.get(event)!.some((later) => replaces(later, write))) &&
      (isShown(event) || (event.kind === 'delete' && isShownUnderOtherKey(command, event)));
    if (events.some(replacesWhileShown)) return 'replaced while shown';
    const here = conflicts.filter((one) =>
      one.fieldKey === everyField ? losesToDeletes : samePlace(one, write),
    );
    if (here.some(({ sides }) => sides.includes(command))) return 'named';
    const hasSeenWrite = ({ attempts }: ExecutedCommand): boolean =>
      attempts.some(({ kind, context }) => kind === 'update' && includesCommand(context, command));
    const winners = here.flatMap(({ sides, removals }) =>
      removals.filter(
        (removal) =>
          areConcurrent(removal, command) && sides.some((one) => one !== removal && hasSeenWrite(one)),
      ),
    );
    if (winners.length === 0) return 'lost silently';
    const isSeenByRetry = (removal: ExecutedCommand): boolean =>
      command.attempts.some(({ context }) => includesCommand(context, removal));
    return winners.every(isSeenByRetry) ? 'lost until retried' : 'behind a named write';
  }

  return commands.flatMap((command) =>
    writesAmong(changes.get(command.latest)!).map((write) => ({
      fieldKey,
      path: write.path,
      dot: command.canonical.dot,
      fate: fateOf(command, write),
    })),
  );
}

function commandsOf(fieldKey: FieldKey, all: readonly ExecutedCommand[]): readonly ExecutedCommand[] {
  const concernsField = ({ kind, changes }: Event): boolean =>
    kind === 'delete' || changes.some((change) => change.fieldKey === fieldKey);
  return all.filter(({ attempts }) => attempts.some(concernsField));
}

/** The changes of one event that add something, without those that the event itself replaces. */
function writesAmong(changes: readonly Change[]): readonly Change[] {
  return changes.filter(
    (change, at) => change.kind !== 'removal' && !changes.slice(at + 1).some((one) => replaces(one, change)),
  );
}

function replaces(later: Change, write: Change): boolean {
  const isReplacing = later.kind === 'removal' || later.kind === 'value';
  return isReplacing && later.path.every((step, at) => write.path[at] === step);
}

function changesOf(fieldKey: FieldKey, event: Event): readonly Change[] {
  const policy = policyOf(fieldKey);
  const { kind, maps } = shapeOf(policy.description);
  return event.changes.flatMap((one): Change[] => {
    if (one.fieldKey !== fieldKey) return [];
    const json = one.change;
    const keys: string[] = [];
    let inner = json;
    for (; keys.length < maps && isObject(inner) && 'at' in inner; inner = inner['then']!)
      keys.push(inner['at'] as string);
    const change: unknown = policy.readChange(json);
    if (policy.isBookkeeping?.(change)) return [];
    const { path, removes } = policy.scopeOf(change);
    if (!onlyRemoves(policy, change)) return [{ fieldKey, path, kind, keys, inner }];
    // An edit that only deletes characters names them, so its client had read them.
    return removes === 'nothing' ? [] : [{ fieldKey, path, kind: 'removal', keys, inner }];
  });
}

const kindOfPolicy = new Map<Json | undefined, Change['kind']>([
  ['last-writer-wins', 'value'],
  ['multi-value', 'value'],
  ['add-wins-set', 'element'],
  ['remove-wins-set', 'element'],
  ['flag', 'flag'],
]);

/** What the writes of a policy are, and how many maps are around them. */
function shapeOf(description: Json, maps = 0): { readonly kind: Change['kind']; readonly maps: number } {
  const { name, of } = description as JsonObject;
  if (name === 'add-wins-map') return shapeOf(of!, maps + 1);
  return { kind: kindOfPolicy.get(name) ?? 'contribution', maps };
}

/**
 * Reads a field as the region of an event showed it just before the event, or without an argument at the end.
 *
 * A sum or a text does not say which contributions it has. So such a field is read as the set of the contributing commands, within
 * the same maps and under the same deletes.
 */
function readerOf(
  type: EntityType,
  fieldKey: FieldKey,
  commands: readonly ExecutedCommand[],
): (before?: Event) => Json | undefined {
  const declared = policyOf(fieldKey);
  const { kind, maps } = shapeOf(declared.description);
  const policy = kind === 'contribution' ? setWithin(maps) : declared;
  const readType: EntityType = {
    ...type,
    onDelete: declared.resetsOnDelete ? 'delete-wins' : type.onDelete,
    fields: new Map([['it', { policy }]]),
  };
  const log = commands.flatMap(({ attempts, canonical }) =>
    attempts.map((event) => ({
      ...event,
      changes: changesOf(fieldKey, event).map((change) => ({
        fieldKey: fieldKeyOf('it', policy),
        change: change.keys.reduceRight<Json>(
          (then, at) => ({ at, then }),
          change.kind === 'contribution' ? { add: dotKey(canonical.dot) } : change.inner,
        ),
      })),
    })),
  );
  const reads = new Map<Event | undefined, JsonObject>();
  return (before) =>
    getOrPut(reads, before, () => {
      const applied = log.filter(({ dot }) => !before || includes(before.context, dot));
      return entityValue(readType, rebuildFromLog(readType, applied)) ?? {};
    })['it'];
}

function setWithin(maps: number): AnyPolicy {
  return maps === 0 ? addWinsSet() : addWinsMap(setWithin(maps - 1));
}

function shows(
  read: Json | undefined,
  { canonical }: ExecutedCommand,
  { kind, keys, inner }: Change,
): boolean {
  const shown = keys.reduce(
    (map, key) => (isObject(map) && Object.hasOwn(map, key) ? map[key] : undefined),
    read,
  );
  if (shown === undefined) return false;
  if (kind === 'flag') return shown === true;
  if (kind === 'contribution') return contains(shown, dotKey(canonical.dot));
  const { add, value } = inner as JsonObject;
  if (kind === 'element') return contains(shown, add!);
  return sameValue(shown, value!) || (isObject(shown) && contains(shown['siblings'], value!));
}

function contains(list: Json | undefined, value: Json): boolean {
  return Array.isArray(list) && list.some((one: Json) => sameValue(one, value));
}

function withCommands(conflict: Conflict, byDot: ReadonlyMap<string, ExecutedCommand>): ConflictOfCommands {
  const isRemoval = ({ latest }: ExecutedCommand): boolean =>
    conflict.fieldKey === everyField
      ? latest.kind === 'delete'
      : changesOf(conflict.fieldKey, latest).some(
          (one) => one.kind === 'removal' && samePlace(one, conflict),
        );
  const sides = sidesOf(conflict).map((dot) => byDot.get(dotKey(dot))!);
  const isRegister =
    conflict.fieldKey !== everyField && shapeOf(policyOf(conflict.fieldKey).description).kind === 'value';
  return { ...conflict, sides, removals: isRegister ? [] : sides.filter(isRemoval) };
}

function hasConcurrentSides({ fieldKey, sides, removals }: ConflictOfCommands): boolean {
  if (new Set(sides).size < 2) return false;
  // A multi-value write also keeps the values in its context that its client had not read.
  if (fieldKey !== everyField && policyOf(fieldKey).replacesObserved) return true;
  // In a cycle of retries, a register can keep a retried write beside one that had seen it (PROTOCOL §5).
  if (removals.length === 0 && sides.some(({ attempts }) => attempts.length > 1)) return true;
  return sides.every((side) => removals.includes(side) || sides.some((other) => areConcurrent(side, other)));
}

/** Each has an attempt that had not seen the other command. */
function areConcurrent(a: ExecutedCommand, b: ExecutedCommand): boolean {
  const hasMissed = ({ attempts }: ExecutedCommand, other: ExecutedCommand): boolean =>
    attempts.some(({ context }) => !includesCommand(context, other));
  return a !== b && hasMissed(a, b) && hasMissed(b, a);
}

function samePlace(a: Place, b: Place): boolean {
  return placeText(a) === placeText(b);
}

function placeText({ fieldKey, path }: Place): string {
  return `${fieldKey}${JSON.stringify(path)}`;
}

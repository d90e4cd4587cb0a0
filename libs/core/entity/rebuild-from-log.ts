import { findPolicy, policyOf } from '../crdt/field-key.js';
import { assert } from '../encoding/assert.js';
import { canonicalText } from '../encoding/canonical-json.js';
import { compareDots, dotKey, type Actor, type Dot } from '../clocks/dot.js';
import { compareTimes } from '../clocks/hybrid-timestamp.js';
import { causalSize, includes, union, emptyVector, type VersionVector } from '../clocks/version-vector.js';
import type { DeleteRule, Event, FieldChange, FieldKey, TypeOptions } from '../events/event.js';
import { definitionOf } from '../policies/definition-of.js';
import {
  type ExecutedCommand,
  compareEvents,
  groupIntoCommands,
  attemptsByDot,
  type AttemptsByDot,
  type CommandStamp,
  retriedByDot,
  type RetriedByDot,
  stampOf,
  includesAttemptOf,
} from '../crdt/duplicates.js';
import { withoutContributions } from './apply-event.js';
import { resolveCrosswiseRetries } from './crosswise-retries.js';
import { emptyEntity, writtenVersion, type EntityState } from './entity-state.js';
import { addsSomething, isBookkeeping } from './entity-type.js';
import { applyErased, withoutErased } from './erasure.js';
import { needsRebuild, type AnyPolicy, type StampedChange } from '../crdt/policy.js';
import { rebuildHeads } from '../crdt/heads.js';
import { widestRemovals, withoutRemoved } from '../crdt/rebuild.js';

/** A change of one field, with everything that decides how it is applied. */
interface LoggedChange {
  readonly command: ExecutedCommand;
  /** The attempt that the change counts for. Duplicates are present only if the policy applies them. */
  readonly attempt: Event;
  readonly change: unknown;
  readonly effect: DeleteEffect;
}

/**
 * Computes an entity's state from its whole log. The result equals that of `applyEvent` in any causal order,
 * also where `applyEvent` needs a rebuild.
 *
 * The effect of deletes is computed first, over the whole log, and that of removals by the policies. So
 * nothing has to be undone.
 *
 * @param events all applied events of the entity that `start` does not have, in any order, possibly with duplicates
 * @param start the state of a checkpoint from which these events can be applied (`checkpoint.ts`)
 * @param through computes the state after these events only. Of the others, only deletes and removals are considered: what
 *   they removed is not in the state.
 */
export function rebuildFromLog(
  type: TypeOptions,
  events: readonly Event[],
  start: EntityState = emptyEntity,
  through?: VersionVector,
): EntityState {
  if (!start.erased && events.every(({ erasure }) => erasure === undefined))
    return applyCommands(type, events, start, through);
  const once = [...new Map(events.map((event) => [dotKey(event.dot), event])).values()];
  const state = applyErased(start, once, through);
  const { erased } = state;
  assert(erased !== undefined, 'an erasure is in the start, or among the events');
  return { ...applyCommands(type, withoutErased(once, erased.by), state, through), erased };
}

function applyCommands(
  type: TypeOptions,
  events: readonly Event[],
  start: EntityState,
  through: VersionVector | undefined,
): EntityState {
  const all = groupIntoCommands(events);
  const attempts: AttemptsByDot = new Map([...attemptsByDot(all), ...start.attempts]);
  const isWithin = (vector: VersionVector, { canonical }: ExecutedCommand): boolean =>
    includesAttemptOf(vector, canonical.dot, attempts);
  const commands = all.filter((command) => !isWithin(start.seen, command));
  const stampFor = cacheStamps(attempts, retriedByDot(all));
  const deletes = resolveDeletes(type.onDelete, commands, { start: start.deletes, attempts, stampFor });
  const replacements = resolveCrosswiseRetries(commands);
  const updates: CommandStamp[] = [];
  const liveUpdates: Event[] = [];
  const changes = new Map<FieldKey, LoggedChange[]>();
  for (const command of commands) {
    if (command.canonical.kind === 'delete') continue;
    const isLater = through !== undefined && !isWithin(through, command);
    const effect = deletes.effectOn(command);
    const counted = countedChanges(command.attempts.map((one) => replacements.get(one) ?? one));
    // One attempt without changes can create the entity, although it existed for another attempt.
    const { noop } = command.attempts.find((attempt) => attempt.noop !== true) ?? command.canonical;
    if (!isLater && addsSomething({ changes: counted, ...(noop && { noop }) })) {
      updates.push(stampFor(command));
      if (effect === 'applied') liveUpdates.push(command.canonical);
    }
    const source = { command, counted, effect, isLater, isReset: !deletes.areAllSeenBy(command) };
    for (const attempt of command.attempts) collectChanges({ ...source, attempt }, changes);
  }
  const isRemoved = (dot: Dot): boolean =>
    type.onDelete === 'delete-wins' || includesAttemptOf(deletes.removed, dot, attempts);
  const isDeleted = commands.some(({ canonical }) => canonical.kind === 'delete');
  const before = isDeleted ? withoutContributions(type, start.fields, isRemoved) : start.fields;
  assert(before !== needsRebuild, 'a delete has seen everything that a checkpoint contains, or nothing');
  const fields = new Map(before);
  for (const [fieldKey, logged] of changes) {
    fields.set(fieldKey, applyField(policyOf(fieldKey), { logged, stampFor, start: before.get(fieldKey) }));
  }
  const added = all
    .flatMap((command) => command.attempts)
    .filter(({ dot }) => !includes(start.seen, dot) && (!through || includes(through, dot)));
  const writes = added.filter((event) => !isBookkeeping(event));
  const hasBookkeeping = start.written !== undefined || writes.length < added.length;
  return {
    seen: union(start.seen, vectorOf(added)),
    ...(hasBookkeeping && { written: union(writtenVersion(start), vectorOf(writes)) }),
    events: start.events + added.length,
    liveUpdates: union(
      isDeleted ? withoutRemoved(start.liveUpdates, isRemoved) : start.liveUpdates,
      vectorOf(liveUpdates),
    ),
    deletes: deletes.latest.toSorted(compareDots),
    heads: rebuildHeads(start.heads, {
      updates,
      removals: deletes.widest,
      latestRemovals: deletes.latest,
      isRemoved: deletes.isRemoved,
    }),
    fields,
    attempts: through
      ? new Map([...attempts].filter(([, group]) => group.some((dot) => includes(through, dot))))
      : attempts,
  };
}

/**
 * The changes of a command: those of its latest attempt, and those that only earlier attempts made to an element or a key. Each
 * region computes the difference to a whole value from what it has (PROTOCOL §5).
 */
export function countedChanges(attempts: readonly Event[]): readonly FieldChange[] {
  if (attempts.length < 2) return attempts[0]?.changes ?? [];
  const [latest, ...earlier] = attempts.toSorted(compareEvents).reverse() as [Event, ...Event[]];
  let counted = latest.changes;
  for (const { mutation, changes } of earlier) {
    const isSameCommand = mutation.digest === latest.mutation.digest;
    const places = counted.flatMap((change) => placeOf(change) ?? []);
    const changed = new Set(places.map(({ key }) => key));
    const removals = new Set(places.map(({ removal }) => removal));
    const further = changes.filter((change) => {
      const place = placeOf(change);
      if (place === undefined) return false;
      // A removal always counts, because a checkpoint may have applied it already.
      return place.removal !== undefined
        ? !removals.has(place.removal)
        : isSameCommand && !changed.has(place.key);
    });
    counted = [...further, ...counted];
  }
  return counted;
}

/** Only of a removal, and of a change in a set or map. Not of an increment or an insertion: it could count twice. */
function placeOf({
  fieldKey,
  change: json,
}: FieldChange): { readonly key: string; readonly removal?: string } | undefined {
  const policy = findPolicy(fieldKey);
  const { kind, addsUp } = definitionOf(policy?.description);
  const isCollection = kind === 'set' || kind === 'map';
  const change: unknown = isCollection || kind === 'scalar' ? policy?.readChange(json) : undefined;
  if (!policy || change === undefined) return undefined;
  const { path, removes } = policy.scopeOf(change);
  const key = JSON.stringify([fieldKey, path]);
  // One place can have two different removals: of a key, and of the flag at that key.
  if (removes !== 'nothing') return { key, removal: canonicalText([fieldKey, json]) };
  return isCollection && !addsUp ? { key } : undefined;
}

interface ChangeSource extends Omit<LoggedChange, 'change'> {
  /** They replace the changes of the latest attempt. */
  readonly counted: readonly FieldChange[];
  /** Whether the state is computed without the command. Only its removals are needed. */
  readonly isLater: boolean;
  /** Whether some delete was not seen. Fields that reset on delete then drop the change. */
  readonly isReset: boolean;
}

function collectChanges(source: ChangeSource, into: Map<FieldKey, LoggedChange[]>): void {
  const { command, attempt, isLater } = source;
  const effect = isLater && source.effect === 'applied' ? 'removed' : source.effect;
  const changes = attempt === command.latest ? source.counted : attempt.changes;
  for (const { fieldKey, change: json } of changes) {
    const policy = policyOf(fieldKey);
    const isIgnored = isDuplicate(policy, source);
    if (isIgnored && !policy.appliesDuplicates) continue;
    if (source.isReset && policy.resetsOnDelete === true) continue;
    const change: unknown = policy.readChange(json);
    assert(change !== undefined, 'INV-14: changes are validated before they are applied');
    if (isLater && (isIgnored || policy.scopeOf(change).removes === 'nothing')) continue;
    const logged: LoggedChange = { command, attempt, effect, change };
    const earlier = into.get(fieldKey);
    if (earlier === undefined) into.set(fieldKey, [logged]);
    else earlier.push(logged);
  }
}

/**
 * Whether the change has no effect: another attempt counts, or a delete-wins delete ignores the command. Of a bounded counter
 * the canonical attempt counts, because its region knows from the beginning that the units it spent or created are final.
 */
function isDuplicate(
  { resetsOnDelete }: AnyPolicy,
  { command, attempt, effect }: Pick<LoggedChange, 'command' | 'attempt' | 'effect'>,
): boolean {
  return attempt !== (resetsOnDelete === true ? command.canonical : command.latest) || effect === 'ignored';
}

interface LoggedField {
  readonly logged: readonly LoggedChange[];
  readonly stampFor: (command: ExecutedCommand) => CommandStamp;
  /** The state before the changes; `undefined` if there is none. */
  readonly start: unknown;
}

function applyField(policy: AnyPolicy, { logged, stampFor, start }: LoggedField): unknown {
  // Attempts may have seen different events. Policies that apply duplicates therefore receive each attempt in its own causal
  // position.
  const ordered = policy.appliesDuplicates
    ? logged.toSorted((a, b) => compareAttempts(a.attempt, b.attempt))
    : logged;
  return policy.rebuild(
    ordered.map((one): StampedChange<unknown> => {
      const role = isDuplicate(policy, one) ? 'duplicate' : 'canonical';
      return {
        change: one.change,
        ...stampFor(one.command),
        event: one.attempt,
        isEffective: role === 'canonical' && one.effect === 'applied',
        role,
      };
    }),
    start,
  );
}

function compareAttempts(a: Event, b: Event): number {
  return (
    causalSize(a.context) - causalSize(b.context) || compareTimes(a.time, b.time) || compareDots(a.dot, b.dot)
  );
}

/** Computes one stamp per command. */
function cacheStamps(
  attempts: AttemptsByDot,
  retried: RetriedByDot,
): (command: ExecutedCommand) => CommandStamp {
  const stamps = new Map<ExecutedCommand, CommandStamp>();
  return (command) => {
    let stamp = stamps.get(command);
    if (stamp === undefined) {
      stamp = stampOf(command, attempts, retried);
      stamps.set(command, stamp);
    }
    return stamp;
  };
}

function vectorOf(events: readonly Event[]): VersionVector {
  const vector = new Map<Actor, number>();
  for (const { dot } of events) if ((vector.get(dot.actor) ?? 0) < dot.seq) vector.set(dot.actor, dot.seq);
  return vector;
}

/**
 * How deletes affect an update (§11). `removed`: its contribution is removed, but what it replaced or removed
 * itself does not come back. `ignored`: it has no effect.
 */
type DeleteEffect = 'applied' | 'removed' | 'ignored';

interface ResolvedDeletes {
  /** The deletes that did not happen before another delete. */
  readonly latest: readonly Dot[];
  /** What the deletes had seen. */
  readonly removed: VersionVector;
  /** See `widestRemovals`. */
  readonly widest: readonly CommandStamp[];
  /** Whether a delete comes after the command. */
  readonly isRemoved: (canonical: Pick<Event, 'dot'>) => boolean;
  areAllSeenBy(command: ExecutedCommand): boolean;
  effectOn(command: ExecutedCommand): DeleteEffect;
}

interface DeletesBefore {
  /** The latest deletes before the commands. */
  readonly start: readonly Dot[];
  readonly attempts: AttemptsByDot;
  readonly stampFor: (command: ExecutedCommand) => CommandStamp;
}

/**
 * Computes how an entity's deletes affect its updates (PROTOCOL §11).
 *
 * @param commands in causal order
 */
function resolveDeletes(
  rule: DeleteRule,
  commands: readonly ExecutedCommand[],
  { start, attempts, stampFor }: DeletesBefore,
): ResolvedDeletes {
  let latest = start;
  let removed: VersionVector = emptyVector;
  const stamps: CommandStamp[] = [];
  for (const command of commands) {
    if (command.canonical.kind !== 'delete') continue;
    const stamp = stampFor(command);
    stamps.push(stamp);
    latest = [...latest.filter((earlier) => !stamp.everyAttemptCovers(earlier)), stamp.dot];
    for (const { context } of command.attempts) removed = union(removed, context);
  }
  const areAllSeenBy = (command: ExecutedCommand): boolean =>
    latest.every((dot) => command.attempts.some(({ context }) => includesAttemptOf(context, dot, attempts)));
  const widest = widestRemovals(stamps);
  const isRemoved = ({ dot }: Pick<Event, 'dot'>): boolean => widest.some(({ covers }) => covers(dot));
  // Also with delete-wins, a delete can come after a retried command that had seen it.
  const effectOn = (command: ExecutedCommand): DeleteEffect => {
    if (rule === 'delete-wins' && !areAllSeenBy(command)) return 'ignored';
    return isRemoved(command.canonical) ? 'removed' : 'applied';
  };
  return { latest, removed, widest, isRemoved, areAllSeenBy, effectOn };
}

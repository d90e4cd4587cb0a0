import type { Json } from '@atoll/core/encoding/json.js';
import { commute, onlyTakesAway, placeOf, type FieldRule, type FieldRules } from './field-rules.js';
import {
  areConcurrent,
  compareEventDots,
  hasSeen,
  groupByCommand,
  type HistoryCommand,
  type HistoryEvent,
  type Seen,
} from './history-event.js';

/** A conflict between two events on one field. `low` is the lower dot. */
export interface ExpectedConflict {
  readonly type: string;
  readonly id: string;
  readonly field: string;
  readonly low: string;
  readonly high: string;
  /** Dot of the event that resolved the conflict; `null` while it is open. */
  readonly resolvedBy: string | null;
}

export function conflictKey({ type, id, field, low, high }: Omit<ExpectedConflict, 'resolvedBy'>): string {
  return [type, id, field, low, high].join('\n');
}

/**
 * All conflicts of one entity by their definition: an event and, per other actor, the earliest event of that actor on the same field that is concurrent
 * and does not commute. Of events of one actor with the same partner, only the first 100 are paired with it. Only canonical events conflict; a delete
 * concerns every field, and only deletes have partners there. Shares no code with the service.
 */
export function conflictsByDefinition(
  events: readonly HistoryEvent[],
  rules: FieldRules,
): ReadonlyMap<string, ExpectedConflict> {
  const found = new Map<string, ExpectedConflict>();
  const commands = groupByCommand(events);
  const places = placesOf(commands, rules);
  /** How many events of one actor have the same partner, for each part of a field. */
  const counts = new Map<string, number>();
  const isPaired = (field: string, f: HistoryCommand, e: HistoryCommand): boolean => {
    const before = disputedParts([f, e], field, rules).map((part) => {
      const key = JSON.stringify([field, f.canonical.actor, e.canonical.dot, part]);
      const count = counts.get(key) ?? 0;
      counts.set(key, count + 1);
      return count;
    });
    return before.some((count) => count < pairsMax);
  };
  const add = (field: string, a: HistoryCommand, b: HistoryCommand): void => {
    const [low, high] = [a.canonical, b.canonical].toSorted(compareEventDots) as [HistoryEvent, HistoryEvent];
    const conflict = { type: low.type, id: low.id, field, low: low.dot, high: high.dot };
    const key = conflictKey(conflict);
    if (!found.has(key))
      found.set(key, { ...conflict, resolvedBy: resolverOf([a, b], field, commands, rules) });
  };
  for (const f of commands.toSorted((a, b) => a.canonical.seq - b.canonical.seq)) {
    for (const field of fieldsThatCanClash(f, rules)) {
      if (field === everyField && f.canonical.kind !== 'delete') continue;
      for (const e of earliestPartners(f, field, neighbours(f, field, places, rules), rules))
        if (isPaired(field, f, e)) add(field, f, e);
    }
    for (const [field, e] of unobservedValues(f.canonical, events, rules)) {
      const value = commands.find(({ attempts }) => attempts.includes(e.canonical));
      if (value) add(field, f, value);
    }
  }
  return found;
}

const everyField = '*';

/** Events of one actor that are paired with the same event. */
const pairsMax = 100;

function ruleFor(rules: FieldRules, type: string, field: string): FieldRule {
  return rules.get(type)?.get(field) ?? { kind: 'commutes' };
}

function fieldsThatCanClash({ canonical }: HistoryCommand, rules: FieldRules): ReadonlySet<string> {
  const fields = canonical.changes
    .map(({ field }) => field)
    .filter((field) => ruleFor(rules, canonical.type, field).kind !== 'commutes');
  return new Set([...fields, everyField]);
}

/** Commands by field and by place within it. Deletes and updates are the two places of the field `*`. */
type Places = ReadonlyMap<string, ReadonlyMap<string, readonly HistoryCommand[]>>;

function placesOf(commands: readonly HistoryCommand[], rules: FieldRules): Places {
  const places = new Map<string, Map<string, HistoryCommand[]>>();
  const put = (field: string, place: string, command: HistoryCommand): void => {
    const ofField = places.get(field) ?? new Map<string, HistoryCommand[]>();
    const there = ofField.get(place) ?? [];
    there.push(command);
    ofField.set(place, there);
    places.set(field, ofField);
  };
  for (const command of commands) {
    const { kind, changes, type } = command.canonical;
    put(everyField, kind, command);
    for (const { field, change } of changes)
      put(field, placeOf(ruleFor(rules, type, field), change), command);
  }
  return places;
}

/** The commands at places where f can conflict. All others commute with it. */
function neighbours(
  f: HistoryCommand,
  field: string,
  places: Places,
  rules: FieldRules,
): readonly HistoryCommand[] {
  const { kind, changes, type } = f.canonical;
  const ofField = [...(places.get(field) ?? [])];
  if (field === everyField) return ofField.filter(([place]) => place !== kind).flatMap(([, there]) => there);
  const rule = ruleFor(rules, type, field);
  const own = changes.filter((change) => change.field === field).map(({ change }) => placeOf(rule, change));
  return ofField.filter(([place]) => own.includes(place)).flatMap(([, there]) => there);
}

/** For each other actor, its earliest event that is concurrent with f and does not commute with it on the field. */
function earliestPartners(
  f: HistoryCommand,
  field: string,
  commands: readonly HistoryCommand[],
  rules: FieldRules,
): Iterable<HistoryCommand> {
  const earliest = new Map<string, HistoryCommand>();
  for (const e of commands) {
    const { actor, seq } = e.canonical;
    if (actor === f.canonical.actor) continue;
    if (!clash(f.canonical, e.canonical, field, rules) || !areConcurrent(f, e)) continue;
    if (seq < (earliest.get(actor)?.canonical.seq ?? Infinity)) earliest.set(actor, e);
  }
  return earliest.values();
}

/** An update that only takes something away leaves a deleted entity deleted, in either order. */
function addsSomething({ type, changes }: HistoryEvent, rules: FieldRules): boolean {
  const removals = changes.filter(({ field, change }) => onlyTakesAway(ruleFor(rules, type, field), change));
  return changes.length === 0 || removals.length < changes.length;
}

function clash(a: HistoryEvent, b: HistoryEvent, field: string, rules: FieldRules): boolean {
  if (field === everyField)
    return (
      a.kind !== b.kind && [a, b].every((event) => event.kind === 'delete' || addsSomething(event, rules))
    );
  const rule = ruleFor(rules, a.type, field);
  const ofField = (event: HistoryEvent) => event.changes.filter((change) => change.field === field);
  return ofField(a).some((one) => ofField(b).some((other) => !commute(rule, one.change, other.change)));
}

/**
 * For a multi-value write: per actor, the earliest value that its region had when it was created, and that its client had not observed.
 * Only for update-wins types.
 */
function unobservedValues(
  write: HistoryEvent,
  events: readonly HistoryEvent[],
  rules: FieldRules,
): readonly (readonly [string, HistoryCommand])[] {
  const { context, observed, changes, type } = write;
  const found: (readonly [string, HistoryCommand])[] = [];
  if (observed === undefined) return found;
  const known = groupByCommand(events.filter(({ actor, seq }) => (context[actor] ?? 0) >= seq));
  for (const field of new Set(changes.map((change) => change.field))) {
    const rule = ruleFor(rules, type, field);
    if (rule.kind !== 'register' || !rule.keepsSiblings) continue;
    const earliest = new Map<string, HistoryCommand>();
    for (const value of known) {
      const { actor, seq } = value.canonical;
      if (hasSeen(observed, value) || !clash(write, value.canonical, field, rules)) continue;
      if (known.some((later) => later !== value && ends(later, value, field))) continue;
      if (seq < (earliest.get(actor)?.canonical.seq ?? Infinity)) earliest.set(actor, value);
    }
    for (const value of earliest.values()) found.push([field, value]);
  }
  return found;
}

/**
 * The event that resolved a conflict: a later write to the same field of which one attempt had seen both sides. In a set or map, each element
 * or key on which the sides differ needs one, and the last of them counts. Of concurrent writes, the first one is that with the
 * fewest events in its context, then the least dot.
 */
function resolverOf(
  sides: readonly [HistoryCommand, HistoryCommand],
  field: string,
  commands: readonly HistoryCommand[],
  rules: FieldRules,
): string | null {
  const later = commands
    .filter((write) =>
      write.attempts.some((attempt) =>
        sides.every((side) => side === write || hasSeen(observedBy(attempt), side)),
      ),
    )
    .map(({ canonical }) => canonical)
    .toSorted((a, b) => sizeOf(a.context) - sizeOf(b.context) || compareEventDots(a, b));
  const first = disputedParts(sides, field, rules).map((part) =>
    later.findIndex((write) =>
      partsWritten(write, field, rules).some((one) => one === part || one === wholeEntity),
    ),
  );
  return first.includes(-1) ? null : (later[Math.max(...first)]?.dot ?? null);
}

const wholeEntity = Symbol('every part of every field');

function sizeOf(seen: Seen): number {
  return Object.values(seen).reduce((sum, seq) => sum + seq, 0);
}

/** The elements, keys, or for other fields the field itself, that an event writes. */
function partsWritten(event: HistoryEvent, field: string, rules: FieldRules): readonly (string | symbol)[] {
  if (field === everyField || event.kind === 'delete') return [wholeEntity];
  const rule = ruleFor(rules, event.type, field);
  return event.changes
    .filter((change) => change.field === field)
    .map(({ change }) => (rule.kind === 'set' || rule.kind === 'map' ? placeOf(rule, change) : field));
}

/** The parts of a field on which the changes of the two sides do not commute. */
function disputedParts(
  [a, b]: readonly [HistoryCommand, HistoryCommand],
  field: string,
  rules: FieldRules,
): readonly string[] {
  const rule = ruleFor(rules, a.canonical.type, field);
  if (field === everyField || (rule.kind !== 'set' && rule.kind !== 'map')) return [field];
  const changesOf = ({ canonical }: HistoryCommand): readonly Json[] =>
    canonical.changes.filter((change) => change.field === field).map(({ change }) => change);
  const disputed = changesOf(a).filter((one) => changesOf(b).some((other) => !commute(rule, one, other)));
  return [...new Set(disputed.map((change) => placeOf(rule, change)))];
}

function observedBy({ observed, context }: HistoryEvent): Seen {
  return observed ?? context;
}

/**
 * True if a later command replaced the value: one of its attempts is a write that observed it, or a delete that had seen it. If
 * both commands were retried and had seen each other, none is later.
 */
function ends(later: HistoryCommand, value: HistoryCommand, field: string): boolean {
  if (value.attempts.some(({ context }) => hasSeen(context, later))) return false;
  const { kind, changes } = later.canonical;
  if (kind === 'delete') return later.attempts.some(({ context }) => hasSeen(context, value));
  const writes = changes.some((change) => change.field === field);
  return writes && later.attempts.some((attempt) => hasSeen(observedBy(attempt), value));
}

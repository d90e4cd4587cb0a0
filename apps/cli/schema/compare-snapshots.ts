import { propertyOf } from '@atoll/core/encoding/json.js';
import { hasColumn } from '@atoll/core/policies/sql-type.js';
import { compareValues, misfitsOf, show, type ValueDifference } from './compare-values.js';
import {
  sqlTypeIn,
  type ByName,
  type FieldSnapshot,
  type Snapshot,
  type TypeSnapshot,
  type ValueSnapshot,
} from './snapshot.js';

/** A change that harms stored data, writers or readers, or that the check cannot judge. */
export interface HarmfulChange {
  /** The name for `--accept`: `cart`, `cart.title`, `cart.events.Paid` or `cart.indexes.byOwner`. */
  readonly name: string;
  readonly verdict: 'needs-accept' | 'rejected';
  /** The change, its effect and the remedy. */
  readonly message: string;
}

export interface Comparison {
  readonly changes: readonly HarmfulChange[];
  /** The snapshot if all changes are accepted: the declared types, and what stored data can still have. */
  readonly next: Snapshot;
  /** The fields that accept values which the earlier release rejects, such as `order.status`. */
  readonly widened: readonly string[];
}

/** Collects the changes of one name. `change` continues a sentence that starts with the name. */
class Report {
  constructor(
    private readonly name: string,
    readonly changes: HarmfulChange[] = [],
  ) {}

  at(name: string): Report {
    return new Report(this.name === '' ? name : `${this.name}.${name}`, this.changes);
  }

  needsAccept(change: string, effect: string, remedy: string): void {
    this.add('needs-accept', change, effect, remedy);
  }

  reject(change: string, effect: string, remedy: string): void {
    this.add('rejected', change, effect, remedy);
  }

  private add(verdict: HarmfulChange['verdict'], change: string, effect: string, remedy: string): void {
    const message = `${this.name}${change}. ${effect}. ${remedy}.`;
    if (!this.changes.some((known) => known.message === message))
      this.changes.push({ name: this.name, verdict, message });
  }
}

/** Compares the declared types with a snapshot, also with what it keeps of removed names. */
export function compareSnapshots(before: Snapshot, declared: Snapshot): Comparison {
  const report = new Report('');
  const next = compareNamed(before, declared, report, {
    effectOfRemoval: 'Its entities stay stored, and clients can no longer read or write them',
    compare: (was, is, at) => (was ? compareType(was, is, at) : is),
  });
  const { changes } = report;
  // A harmful change has its own advice.
  const widened = findWidened(before, declared).filter((field) =>
    changes.every(({ name }) => name !== field),
  );
  return { changes, next, widened };
}

function findWidened(before: Snapshot, declared: Snapshot): readonly string[] {
  const isWider = (was: FieldSnapshot, is: FieldSnapshot): boolean =>
    Object.keys(is.statuses ?? {}).some((status) => propertyOf(was.statuses, status) === undefined) ||
    misfitsOf(compareValues(is.value ?? {}, was.value ?? {})).length > 0;
  return Object.entries(declared).flatMap(([type, { fields }]) =>
    Object.entries(fields).flatMap(([name, is]) => {
      const was = propertyOf(propertyOf(before, type)?.fields, name);
      return was && isWider(was, is) ? `${type}.${name}` : [];
    }),
  );
}

interface Kind<T> {
  readonly effectOfRemoval: string;
  /** Returns the entry for the next snapshot. */
  readonly compare: (was: T | undefined, is: T, report: Report) => T;
}

function compareNamed<T extends { readonly removed?: true }>(
  before: ByName<T>,
  declared: ByName<T>,
  report: Report,
  { effectOfRemoval, compare }: Kind<T>,
): ByName<T> {
  const next: Record<string, T> = {};
  for (const [name, was] of Object.entries(before)) {
    if (Object.hasOwn(declared, name)) continue;
    next[name] = { ...was, removed: true };
    const remedy = 'Keep it until no client uses it; to rename it, declare both names and copy the data';
    if (!was.removed) report.at(name).needsAccept(' is removed', effectOfRemoval, remedy);
  }
  for (const [name, is] of Object.entries(declared))
    next[name] = compare(propertyOf(before, name), is, report.at(name));
  return next;
}

function compareType(was: TypeSnapshot, is: TypeSnapshot, report: Report): TypeSnapshot {
  const changed = (option: 'onDelete' | 'consistency' | 'partitionBy' | 'historyDays' | 'publish'): string =>
    ` changes ${option} from ${show(was[option])} to ${show(is[option])}`;
  for (const option of ['onDelete', 'consistency', 'partitionBy'] as const) {
    if (show(was[option]) === show(is[option])) continue;
    report.reject(
      changed(option),
      'A region with events of the type does not start',
      option === 'consistency'
        ? 'Keep the option, and move the type with `atoll type move`'
        : 'Declare a new type, and copy the entities',
    );
  }
  compareLifetimes(was, is, report);
  if ((is.historyDays ?? Infinity) < (was.historyDays ?? Infinity))
    report.needsAccept(
      changed('historyDays'),
      `Older events${is.expires ? ' and entities' : ''} are deleted permanently, beginning right after the deploy`,
      'Back up the history that you need first',
    );
  if (show(was.publish) !== show(is.publish))
    report.needsAccept(
      changed('publish'),
      'Every consumer of the topic can read an added field, and no longer gets a removed one',
      'Check the consumers first',
    );
  const fields = compareNamed(was.fields, is.fields, report, {
    effectOfRemoval: 'Its stored values vanish from reads, and writes of it are rejected',
    compare: compareField,
  });
  const events = compareNamed(was.events, is.events, report.at('events'), {
    effectOfRemoval: 'Writes that send it are rejected',
    compare: (old, now, at) => (old ? withEarlierValues(old, now, at, 'event') : now),
  });
  compareForReaders(was, is, report);
  return { ...is, fields, events };
}

/** A wider schema fits all stored values, but queries, SQL views and consumers rely on the narrower one. */
function compareForReaders(was: TypeSnapshot, is: TypeSnapshot, report: Report): void {
  for (const [name, now] of Object.entries(is.fields)) {
    const old = propertyOf(was.fields, name);
    if (old?.policy !== now.policy) continue;
    compareQueriedField(name, old, now, report.at(name));
    const isIndexed = Object.values(is.indexes ?? {}).some(({ by, orderBy }) =>
      [by, orderBy].flat().includes(name),
    );
    compareTransforms(old, now, report.at(name), isIndexed ? 'all-parts' : 'whole-value');
    if (was.publish?.includes(name) && is.publish?.includes(name))
      comparePublished(old, now, report.at(name), 'field');
  }
  for (const [name, now] of Object.entries(is.events)) {
    const old = propertyOf(was.events, name);
    if (old) comparePublished(old, now, report.at('events').at(name), 'event');
  }
  for (const [name, old] of Object.entries(was.indexes ?? {})) {
    const [now, at] = [propertyOf(is.indexes, name), report.at('indexes').at(name)];
    if (now === undefined)
      at.needsAccept(' is removed', 'Queries that use it fail', 'Keep it until no client uses it');
    else if (show(old) !== show(now))
      at.needsAccept(
        ` changes from ${show(old)} to ${show(now)}`,
        'Queries that use it fail, or return different entities',
        'Declare an index with a new name',
      );
  }
}

function compareLifetimes(was: TypeSnapshot, is: TypeSnapshot, report: Report): void {
  const hoursOf = ({ expires, historyDays = Infinity, lifetimeHours = Infinity }: TypeSnapshot): number =>
    expires ? 24 * historyDays : lifetimeHours;
  const isPurged = (type: TypeSnapshot): boolean =>
    Boolean(type.purge ?? type.deadlineField ?? hoursOf(type) < Infinity);
  const describe = (hours: number): string => (hours % 24 === 0 ? `${hours / 24} days` : `${hours} hours`);
  const deleting = (change: string, which: string): void =>
    report.needsAccept(
      change,
      `${which}, beginning right after the deploy`,
      'Export those that you need first',
    );
  const [before, after] = [hoursOf(was), hoursOf(is)];
  // With `expires: true` in both, the change of `historyDays` has its own report.
  if (after < before && !(was.expires && is.expires))
    deleting(
      before === Infinity
        ? ' now expires'
        : ` now expires after ${describe(after)} instead of ${describe(before)}`,
      `Stored entities without a change for ${describe(after)} are deleted`,
    );
  else if (is.deadlineField !== undefined && is.deadlineField !== was.deadlineField)
    deleting(
      ` now expires at ${is.deadlineField}`,
      'Stored entities without that time never end. Those with a past time, or with one in seconds, are hidden and deleted',
    );
  else if (isPurged(is) && !isPurged(was))
    deleting(
      ' is now purged',
      `Entities that were deleted ${is.historyDays} days ago can no longer be restored`,
    );
}

function compareQueriedField(name: string, was: FieldSnapshot, is: FieldSnapshot, report: Report): void {
  const [old, now] = [sqlTypeIn(was), sqlTypeIn(is)];
  if (old !== now && is.policy === 'lastWriterWins()' && hasColumn(name))
    report.needsAccept(
      ` changes its SQL column from ${old} to ${now}`,
      'Queries of the view can fail, or return different rows without an error',
      'Adapt these queries first, or declare a new field',
    );
  if (was.time !== is.time)
    report.needsAccept(
      is.time ? ' is now a time' : ' is no longer a time',
      'Indexes and filters compare times as instants and other strings as text, so queries can return different entities',
      'Check these queries first, or declare a new field',
    );
  if (was.references !== undefined && was.references !== is.references)
    report.needsAccept(
      ` changes references from ${show(was.references)} to ${show(is.references)}`,
      'Reads that include the referenced entity fail, or return another entity',
      'Declare a new field',
    );
}

/**
 * Transforms also apply to the keys of queries and filters, but stored values are not converted. Filters
 * rarely compare whole objects, so the transforms of properties count only for an indexed field.
 */
function compareTransforms(
  was: FieldSnapshot,
  is: FieldSnapshot,
  report: Report,
  scope: 'all-parts' | 'whole-value',
): void {
  const isUnrecorded = was.unchecked && !was.transforms;
  if (isUnrecorded || is.merge) return;
  // The report of such a value schema already says that queries can miss stored values.
  if (misfitsOf(compareValues(was.value ?? {}, is.value ?? {})).length > 0) return;
  const paths = scope === 'all-parts' ? Object.keys({ ...was.transforms, ...is.transforms }) : [''];
  if (paths.some((path) => show(was.transforms?.[path]) !== show(is.transforms?.[path])))
    report.needsAccept(
      ' changes its transforms',
      'They also apply to the keys of queries and filters, which can then miss stored values: with toLowerCase(), no query finds a stored "Ada"',
      'Write the stored values again in their new form after the deploy, or declare a new field',
    );
}

/** Compares in the opposite direction: consumers read new values with the earlier value schema. */
function comparePublished(
  { value: was = {} }: ValueSnapshot,
  { value: is = {} }: ValueSnapshot,
  report: Report,
  kind: 'field' | 'event',
): void {
  const reported = misfitsOf(compareValues(was, is)).filter(({ isOfRange }) => !isOfRange);
  for (const { path, change, isOfRange } of misfitsOf(compareValues(is, was))) {
    // A register without a value is null, whatever its value schema accepts.
    const isEmptyRegister = kind === 'field' && path === '' && change === 'no longer accepts null';
    if (isOfRange || isEmptyRegister || reported.some((other) => other.path === path)) continue;
    report.needsAccept(
      `${path} can now be missing, or have another type or format`,
      'Consumers of published records can fail on such a value, or misread it',
      'Deploy consumers that handle it first',
    );
  }
}

function compareField(was: FieldSnapshot | undefined, is: FieldSnapshot, report: Report): FieldSnapshot {
  if (was && was.policy !== is.policy) {
    const areBounded = [was, is].every(({ policy }) => policy.startsWith('boundedCounter'));
    report.reject(
      ` was ${was.policy}${was.removed ? ' before its removal,' : ''} and is ${is.policy}`,
      areBounded
        ? 'Two releases would not agree on the escrow'
        : 'The new policy cannot read the stored values',
      'Declare a field with a new name, and copy the values',
    );
    return is;
  }
  const isDeclared = was !== undefined && !was.removed;
  if (is.required && is.default === undefined && !(isDeclared && was.required))
    report.needsAccept(
      ' is now required, and has no default',
      'Stored entities without it read as null, and clients that omit it cannot create entities',
      'Give it a default, and deploy the clients that set it first',
    );
  if (was === undefined) return is;
  if (isDeclared && was.required && !is.required && is.default === undefined)
    report.needsAccept(
      ' is no longer required, and has no default',
      'Clients that rely on a value can read null',
      'Give it a default',
    );
  if (show(was.default) !== show(is.default))
    report.needsAccept(
      ` changes its default from ${show(was.default)} to ${show(is.default)}`,
      'Every stored entity without a value shows the new default',
      'Write the earlier default to the entities that must keep it',
    );
  if (was.claims !== undefined && is.claims === undefined)
    report.needsAccept(
      ' is no longer unique',
      'session.unique fails for it, and other writes can create duplicates',
      'Keep it in `unique` until no client passes it to session.unique',
    );
  else if (was.claims !== undefined && was.claims !== is.claims)
    report.reject(
      ` changes the type of its claims from ${show(was.claims)} to ${show(is.claims)}`,
      'The stored claims are no longer found, so each value can get a second owner',
      'Keep the type of the claims',
    );
  if (is.merge && !was.merge)
    report.needsAccept(
      ' now has merge',
      'Updates without basedOn are rejected',
      'Deploy clients that send basedOn first',
    );
  if (was.merge && !is.merge)
    report.needsAccept(
      ' no longer has merge',
      'Reads return { siblings } after concurrent writes',
      'Deploy clients that handle siblings first',
    );
  if (is.quantities && !was.quantities)
    report.needsAccept(
      ' now has min: 0',
      'Stored lines below 1 vanish from reads, and the next write of such a line discards its value',
      'Check that the map has quantities, and no debts',
    );
  if (was.quantities && !is.quantities)
    report.needsAccept(
      ' no longer has min: 0',
      'Reads show the stored lines of 0 or less',
      'Deploy clients that handle such lines first',
    );
  return withRemovedStatuses(was, withEarlierValues(was, is, report, 'field'), report);
}

function withRemovedStatuses(was: FieldSnapshot, is: FieldSnapshot, report: Report): FieldSnapshot {
  if (!was.statuses || !is.statuses) return is;
  const known = Object.entries({ ...was.removedStatuses, ...was.statuses });
  const removed = known.filter(([status]) => propertyOf(is.statuses, status) === undefined);
  for (const [status, rank] of known) {
    const now = propertyOf(is.statuses, status);
    if (now !== undefined && now !== rank)
      report.reject(
        ` changes the rank of "${status}" from ${rank} to ${now}`,
        'Stored statuses keep their ranks, so an entity could go back or fail to advance',
        'Keep the ranks by writing them, such as orderedStatus({ placed: 0, packed: 0.5, shipped: 1 })',
      );
    if (now === undefined && Object.hasOwn(was.statuses, status))
      report.needsAccept(
        ` no longer has the status "${status}"`,
        'Stored entities can still have it, and advances to it are rejected',
        'Keep it until no entity has it',
      );
  }
  for (const [status, rank] of Object.entries(is.statuses)) {
    const [earlier] = removed.find(([, taken]) => taken === rank) ?? [];
    if (earlier !== undefined && !Object.hasOwn(was.statuses, status))
      report.reject(
        ` gives "${status}" the rank ${rank} of the removed status "${earlier}"`,
        `Stored entities can still have "${earlier}", and their advance to "${status}" can have no effect`,
        'Give it another rank, such as orderedStatus({ placed: 0, sent: 1.5 })',
      );
  }
  if (firstOf(was.statuses) !== firstOf(is.statuses))
    report.needsAccept(
      ` now starts with the status "${firstOf(is.statuses)}"`,
      'Every stored entity that has never advanced shows it',
      `Keep "${firstOf(was.statuses)}" as the first status`,
    );
  return removed.length === 0 ? is : { ...is, removedStatuses: Object.fromEntries(removed) };
}

function firstOf(statuses: ByName<number>): string | undefined {
  return Object.entries(statuses).sort(([, a], [, b]) => a - b)[0]?.[0];
}

/** The effect and the remedy. */
const harmToWrites: Record<NonNullable<ValueDifference['ofWrites']>, readonly [string, string]> = {
  removal: [
    'Stored values keep the property, and writes that set it are rejected',
    'Deploy clients that no longer send it first',
  ],
  default: ['Writes that omit it are rejected', 'Deploy clients that send it first'],
  strict: [
    'The earlier release rejects every value with it, even one that a client sends back',
    'Deploy z.object instead of z.strictObject first',
  ],
  union: [
    'The check cannot judge this change: another alternative can now drop properties of a value, change it or reject it',
    'Put the narrower alternative last, or give each object a tag, as in z.discriminatedUnion',
  ],
};

/**
 * Keeps each earlier value schema with objects that the new one does not cover, also after `--accept`. Stored
 * values still have their properties, and one of them could return with another type.
 */
function withEarlierValues<T extends ValueSnapshot>(
  was: T,
  is: T,
  report: Report,
  kind: 'field' | 'event',
): T {
  const latest = was.value ?? {};
  const ofLatest = compareValues(latest, is.value ?? {});
  // The build warns only of rules that still exist. A value schema with other differences is stopped below.
  if (was.unchecked && !is.unchecked && is.value && ofLatest.length === 0)
    report.needsAccept(
      ' no longer has rules that the check cannot see',
      'The check cannot judge this change. For example, a pattern without its flag can reject stored values',
      'Check that the value schema still accepts all stored values and all writes of your clients',
    );
  const earlierValues = [...(was.earlierValues ?? []), latest].filter((earlier) => {
    const differences = compareValues(earlier, is.value ?? {});
    const accepted = compareValues(earlier, latest);
    for (const { path, change, ofWrites } of differences) {
      const isKnown =
        countMisfitsAt(path, differences) <= countMisfitsAt(path, accepted) ||
        ofLatest.some((other) => other.path === path && other.change === change);
      if (earlier !== latest && isKnown) continue;
      if (!ofWrites)
        report.needsAccept(
          `${path} ${change}${earlier === latest ? '' : ', compared with an earlier release'}`,
          kind === 'field'
            ? 'Stored values are not converted: reads return them as they are, and queries can miss them'
            : 'Stored events are not converted: histories and feeds return them as they are',
          `Widen the value schema instead, or declare a new ${kind}`,
        );
      else if (earlier === latest) report.needsAccept(`${path} ${change}`, ...harmToWrites[ofWrites]);
    }
    const isCovered = differences.every(({ ofWrites }) => ofWrites && ofWrites !== 'removal');
    return !isCovered && show(earlier).includes('"type":"object"');
  });
  return earlierValues.length === 0 ? is : { ...is, earlierValues };
}

function countMisfitsAt(path: string, differences: readonly ValueDifference[]): number {
  return misfitsOf(differences).filter((misfit) => misfit.path === path).length;
}

/** One indented line per change. */
export function listChanges(changes: readonly HarmfulChange[]): string {
  return changes.map(({ verdict, message }) => `  ${verdict.replace('-', ' --')}: ${message}`).join('\n');
}

/** The option that accepts these changes. */
export function acceptOption(changes: readonly HarmfulChange[]): string {
  return `--accept ${[...new Set(changes.map(({ name }) => name))].join(',')}`;
}

export function isRejected({ verdict }: HarmfulChange): boolean {
  return verdict === 'rejected';
}

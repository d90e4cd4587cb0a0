import { assert } from '../encoding/assert.js';
import type { Actor } from '../clocks/dot.js';
import { type ExecutedCommand, happenedBefore } from '../crdt/duplicates.js';
import { addsSomething, type EntityType, fieldOf } from '../entity/entity-type.js';
import type { AnyPolicy } from '../crdt/policy.js';
import { seqOf } from '../clocks/version-vector.js';
import { firstAbove, getOrPut } from '../encoding/collections.js';

/** Field name of conflicts between a delete and an update. A delete affects every field (PROTOCOL §4). */
export const everyField = '*';

/** The changes of one command to one field that can conflict with others. */
export interface Footprint {
  readonly command: ExecutedCommand;
  readonly field: string;
  /**
   * `undefined` for `*`: there, a delete conflicts with every update, and two of the same kind never
   * conflict.
   */
  readonly policy: AnyPolicy | undefined;
  /** Changes by conflict key. Changes that never conflict are omitted. */
  readonly changes: ReadonlyMap<string, readonly unknown[]>;
  /** The keys of possible partners: its own ones. For `*`, those of updates for a delete, and the reverse. */
  readonly partnerKeys: readonly string[];
}

const onlyDeletes: Footprint['changes'] = new Map([['delete', []]]);
const onlyUpdates: Footprint['changes'] = new Map([['update', []]]);

/** A command's footprints: one for `*` if it can conflict there, and one per field with changes that can conflict. */
export function footprintsOf(type: EntityType, command: ExecutedCommand): readonly Footprint[] {
  const isDelete = command.canonical.kind === 'delete';
  const footprints: Footprint[] = [];
  // An update that only takes something away commutes with a delete.
  if (isDelete || addsSomething(type, command.latest))
    footprints.push({
      command,
      field: everyField,
      policy: undefined,
      changes: isDelete ? onlyDeletes : onlyUpdates,
      partnerKeys: isDelete ? ['update'] : ['delete'],
    });
  for (const field of new Set(command.latest.changes.map((change) => change.field))) {
    const { policy } = fieldOf(type, field);
    const changes = changesByKey(policy, command, field);
    if (changes.size > 0)
      footprints.push({ command, field, policy, changes, partnerKeys: [...changes.keys()] });
  }
  return footprints;
}

function changesByKey(policy: AnyPolicy, { latest }: ExecutedCommand, field: string): Footprint['changes'] {
  const byKey = new Map<string, unknown[]>();
  for (const { field: name, change: json } of latest.changes) {
    if (name !== field) continue;
    const change: unknown = policy.readChange(json);
    assert(change !== undefined, 'INV-14: changes are validated before they are applied');
    const key = policy.conflictKey(change);
    if (key === undefined) continue;
    const sameKey = byKey.get(key);
    if (sameKey === undefined) byKey.set(key, [change]);
    else sameKey.push(change);
  }
  return byKey;
}

/** Whether two footprints have changes that do not commute under a key. */
function areInConflict(a: Footprint, b: Footprint, key: string): boolean {
  const { policy } = a;
  if (policy === undefined) return true;
  const theirs = b.changes.get(key) ?? [];
  return (a.changes.get(key) ?? []).some((one) => theirs.some((other) => policy.conflicts(one, other)));
}

function actorOf({ command }: Footprint): Actor {
  return command.canonical.dot.actor;
}

function seqOfFootprint({ command }: Footprint): number {
  return command.canonical.dot.seq;
}

/**
 * How many events of one actor are paired with the same event, per conflict key. A partitioned region would otherwise make
 * as many conflicts with its first event as the others have changed the field meanwhile.
 */
export const pairsPerEventMax = 100;

/** The footprints of one actor with the same field and conflict key, in order of seq. */
interface ActorFootprints {
  readonly actor: Actor;
  readonly key: string;
  /** Whether conflicts are counted from their side. An update has none with a delete that another update has already. */
  readonly seeksPartners: boolean;
  readonly entries: Footprint[];
  /** Those of commands with several events. Causality to all others can be decided by comparing seqs. */
  readonly retried: Footprint[];
  readonly pairings: Map<Actor, Pairing>;
}

/** The partners of an actor's footprints among those of another actor. */
interface Pairing {
  /** The number of entries that were compared. */
  checked: number;
  /** Those of them that can still find a partner. */
  unpaired: Footprint[];
  /** How many entries have the same partner. */
  readonly counts: Map<Footprint, number>;
}

export type FootprintPair = readonly [Footprint, Footprint];

/** Footprints of one entity by field, conflict key and actor. */
export class FootprintIndex {
  readonly #groups = new Map<string, Map<string, Map<Actor, ActorFootprints>>>();
  /** Results of `#partnerIn` for footprints with many keys, until the next footprint is added. */
  readonly #partners = new Map<Footprint, Map<Actor, Footprint | undefined>>();

  constructor(readonly pairsMax: number) {}

  /**
   * Adds a footprint. Call `sort` before the first query unless each actor's footprints are added in order.
   */
  add(footprint: Footprint): void {
    const actor = actorOf(footprint);
    const ofField = getOrPut(
      this.#groups,
      footprint.field,
      () => new Map<string, Map<Actor, ActorFootprints>>(),
    );
    for (const key of footprint.changes.keys()) {
      const ofKey = getOrPut(ofField, key, () => new Map<Actor, ActorFootprints>());
      const group = getOrPut(ofKey, actor, () => ({
        actor,
        key,
        seeksPartners: footprint.policy !== undefined || key === 'delete',
        entries: [],
        retried: [],
        pairings: new Map(),
      }));
      group.entries.push(footprint);
      if (footprint.command.attempts.length > 1) group.retried.push(footprint);
    }
    this.#partners.clear();
  }

  sort(): void {
    for (const { entries, retried } of this.#allGroups())
      for (const footprints of [entries, retried])
        footprints.sort((a, b) => seqOfFootprint(a) - seqOfFootprint(b));
  }

  *#allGroups(): Iterable<ActorFootprints> {
    for (const ofField of this.#groups.values()) for (const ofKey of ofField.values()) yield* ofKey.values();
  }

  /** All pairs of a new index, in short steps. Afterwards, a query costs little, however many footprints there are. */
  *allPairs(): Generator<FootprintPair | undefined, void> {
    for (const ofField of this.#groups.values()) {
      const actors = new Set([...ofField.values()].flatMap((ofKey) => [...ofKey.keys()]));
      for (const ofKey of ofField.values()) {
        for (const group of ofKey.values()) {
          for (const actor of group.seeksPartners ? actors : []) {
            if (actor === group.actor) continue;
            const pairing = pairingOf(group, actor);
            while (pairing.checked < group.entries.length) yield this.#pairNext(group, actor, pairing);
          }
        }
      }
    }
  }

  /**
   * The partners of a footprint that is not in the index yet: per other actor, the earliest concurrent footprint that does not
   * commute with it.
   */
  partnersOf(added: Footprint): readonly Footprint[] {
    if (added.policy === undefined && !added.changes.has('delete')) return [];
    const actors = new Set([...this.#partnerGroupsOf(added)].map(({ actor }) => actor));
    return [...actors].flatMap((actor) => this.#partnerIn(added, actor) ?? []);
  }

  /** Whether `pairsMax` earlier footprints of the same actor are paired with the partner, so that this footprint is not. */
  isCrowded(added: Footprint, partner: Footprint): boolean {
    const ofField = this.#groups.get(added.field);
    return [...added.changes.keys()].every((key) => {
      if (!areInConflict(added, partner, key)) return true;
      const group = ofField?.get(key)?.get(actorOf(added));
      if (!group || group.entries.length < this.pairsMax) return false;
      const { counts } = this.#completePairing(group, actorOf(partner));
      return (counts.get(partner) ?? 0) >= this.pairsMax;
    });
  }

  /** The first footprint of the same actor above a seq that has a conflict key in common. */
  earliestOwn(added: Footprint, above: number): Footprint | undefined {
    const ofField = this.#groups.get(added.field);
    let earliest: Footprint | undefined;
    for (const key of added.changes.keys()) {
      const entries = ofField?.get(key)?.get(actorOf(added))?.entries ?? [];
      earliest = earlierOf(earliest, entries[firstAbove(entries, above, seqOfFootprint)]);
    }
    return earliest;
  }

  /** The footprints of other actors that are possible partners. */
  *#partnerGroupsOf(footprint: Footprint): Iterable<ActorFootprints> {
    const ofField = this.#groups.get(footprint.field);
    const own = actorOf(footprint);
    for (const key of footprint.partnerKeys) {
      for (const group of ofField?.get(key)?.values() ?? []) if (group.actor !== own) yield group;
    }
  }

  /**
   * The existing footprints that have a new one as their partner, because it is the first of its actor that
   * conflicts with them. The new footprint is not in the index yet. Later ones of its actor have seen
   * everything that it has seen, so they cannot take its place.
   */
  newlyPairedBy(added: Footprint): readonly Footprint[] {
    const paired = new Set<Footprint>();
    const actor = actorOf(added);
    for (const group of this.#partnerGroupsOf(added)) {
      if (!group.seeksPartners) continue;
      const pairing = this.#completePairing(group, actor);
      const unpaired: Footprint[] = [];
      let count = 0;
      for (const other of pairing.unpaired) {
        if (happenedBefore(other.command, added.command)) continue;
        if (!areInConflict(added, other, group.key)) unpaired.push(other);
        else if (!this.#partnerIn(other, actor)) {
          if (count < this.pairsMax) paired.add(other);
          count += 1;
        }
      }
      pairing.unpaired = unpaired;
      pairing.counts.set(added, count);
    }
    return [...paired];
  }

  #completePairing(group: ActorFootprints, actor: Actor): Pairing {
    const pairing = pairingOf(group, actor);
    while (pairing.checked < group.entries.length) this.#pairNext(group, actor, pairing);
    return pairing;
  }

  /** Finds the partner of the next entry. @returns `undefined` if they are no pair */
  #pairNext(group: ActorFootprints, actor: Actor, pairing: Pairing): FootprintPair | undefined {
    const entry = group.entries[pairing.checked] as Footprint;
    pairing.checked += 1;
    const partner = this.#partnerIn(entry, actor);
    if (!partner) {
      pairing.unpaired.push(entry);
      return undefined;
    }
    if (!areInConflict(entry, partner, group.key)) return undefined;
    const count = pairing.counts.get(partner) ?? 0;
    pairing.counts.set(partner, count + 1);
    return count < this.pairsMax ? [entry, partner] : undefined;
  }

  /** The earliest concurrent footprint of another actor that does not commute. */
  #partnerIn(footprint: Footprint, actor: Actor): Footprint | undefined {
    const { partnerKeys } = footprint;
    const known = partnerKeys.length > 1 ? this.#partners.get(footprint) : undefined;
    if (known?.has(actor) === true) return known.get(actor);
    const ofField = this.#groups.get(footprint.field);
    let earliest: Footprint | undefined;
    for (const key of partnerKeys) {
      const group = ofField?.get(key)?.get(actor);
      earliest = earlierOf(earliest, group && earliestIn(group, footprint));
    }
    if (partnerKeys.length > 1)
      getOrPut(this.#partners, footprint, () => new Map<Actor, Footprint | undefined>()).set(actor, earliest);
    return earliest;
  }
}

function earlierOf(a: Footprint | undefined, b: Footprint | undefined): Footprint | undefined {
  return !b || (a && seqOfFootprint(a) <= seqOfFootprint(b)) ? a : b;
}

function pairingOf({ pairings }: ActorFootprints, actor: Actor): Pairing {
  return getOrPut(pairings, actor, () => ({
    checked: 0,
    unpaired: [],
    counts: new Map<Footprint, number>(),
  }));
}

/**
 * The earliest entry that is concurrent with a footprint and does not commute with it.
 *
 * The concurrent entries of commands with one event are contiguous. They start after the last entry that the footprint had seen,
 * and end before the first entry that had seen the footprint.
 */
function earliestIn(group: ActorFootprints, footprint: Footprint): Footprint | undefined {
  const { command } = footprint;
  let seen = Infinity;
  for (const { context } of command.attempts) seen = Math.min(seen, seqOf(context, group.actor));
  let earliest: Footprint | undefined;
  for (let at = firstAbove(group.entries, seen, seqOfFootprint); at < group.entries.length; at += 1) {
    const other = group.entries[at] as Footprint;
    if (other.command.attempts.length > 1) continue;
    if (happenedBefore(command, other.command)) break;
    if (!areInConflict(footprint, other, group.key)) continue;
    earliest = other;
    break;
  }
  for (const other of group.retried) {
    if (earliest && seqOfFootprint(other) > seqOfFootprint(earliest)) break;
    if (happenedBefore(command, other.command) || happenedBefore(other.command, command)) continue;
    if (areInConflict(footprint, other, group.key)) return other;
  }
  return earliest;
}

import { regionOf } from '@atoll/core/clocks/dot.js';
import { membershipType } from '@atoll/core/consensus/records.js';
import { withoutSchemas } from '@atoll/core/crdt/from-description.js';
import { canonicalText } from '@atoll/core/encoding/canonical-json.js';
import { getOrPut } from '@atoll/core/encoding/collections.js';
import type { Json } from '@atoll/core/encoding/json.js';
import { descriptionIn } from '@atoll/core/entity/description-codec.js';
import type { EntityType, EntityTypes } from '@atoll/core/entity/entity-type.js';
import { withDescription } from '@atoll/core/entity/known-types.js';
import {
  describeType,
  findDifferences,
  joinDescriptions,
  joinPolicies,
  type FieldDescription,
  type TypeDescription,
} from '@atoll/core/entity/type-compatibility.js';
import type { Event } from '@atoll/core/events/event.js';
import type { EventLog } from '../ports/event-log.js';
import type { Hashing } from '../ports/record-auth.js';

/** Length of the descriptions that a process keeps of each other region, to compare them (INV-15). A type usually has 1,000 characters. */
export const descriptionsLengthMax = 16 * 1024 * 1024;

/*
 * Beyond these limits, nothing is learned from other regions. What a faulty region describes is stored for ever and passed on, and
 * regions apply each other's events only after they have compared their descriptions. So the limits are well below what a
 * response can hold, and what other regions keep.
 */
const typesMax = 1_000;
const fieldsMax = 1_000;
const typeLengthMax = 1024 * 1024;
const learnedLengthMax = descriptionsLengthMax / 2;

export interface KnownTypesParts {
  readonly log: Pick<EventLog, 'learnTypes'>;
  readonly hashing: Pick<Hashing, 'sha256OfText'>;
  /** The regions in the settings of this process. What others declared before they were removed does not count. */
  readonly members: readonly string[];
}

/**
 * The types by which a process applies events and shows entities: those that its code declares, and what it has learned. The
 * database of the region has the same descriptions. They are stored there before they are used, so that every process of the
 * region can read what another one has written, also after a rollback (PROTOCOL §12).
 */
export class KnownTypes {
  private readonly known: Map<string, EntityType>;
  private readonly withOwn: Map<string, EntityType>;
  /** By type: everything that the database describes. */
  private readonly stored = new Map<string, TypeDescription>();
  /** By region and type: the fields that its code declares. */
  private readonly declaredBy = new Map<string, Map<string, ReadonlySet<string>>>();
  private readonly hashes = new WeakMap<EntityType, string>();
  private readonly learnedHandlers: (() => void)[] = [];
  /** How often the database has returned descriptions that this process did not have. */
  private changes = 0;
  private replace = (change: () => void): void => change();

  constructor(
    private readonly declared: EntityTypes,
    private readonly parts: KnownTypesParts,
  ) {
    this.known = new Map(declared);
    this.withOwn = new Map([...declared, [membershipType.name, membershipType]]);
  }

  /** The types that clients can name. The same map for ever: it grows, and a type that learns a field is replaced. */
  get ofUsers(): EntityTypes {
    return this.known;
  }

  /** The types that clients can name, and those of the service itself. The same map for ever. */
  get all(): EntityTypes {
    return this.withOwn;
  }

  /** Whether any type is strong by its declaration. A type that is not may have been moved. */
  get hasStrong(): boolean {
    for (const { consistency } of this.known.values()) if (consistency === 'strong') return true;
    return false;
  }

  /** Calls the handler whenever the process can apply fields or types that it could not apply before. */
  onLearned(handler: () => void): void {
    this.learnedHandlers.push(handler);
  }

  /** The handler makes a change that replaces the policy of a field. Nothing that was read before may be used after it. */
  onReplaced(handler: (change: () => void) => void): void {
    this.replace = handler;
  }

  /** SHA-256 of a type's description, base64url. Regions with equal hashes know the same of the type. */
  hashOf(type: EntityType): string {
    let hash = this.hashes.get(type);
    if (hash === undefined) {
      hash = this.hashOfDescription(describeType(type));
      this.hashes.set(type, hash);
    }
    return hash;
  }

  hashOfDescription(description: TypeDescription): string {
    return this.parts.hashing.sha256OfText(canonicalText(description));
  }

  /** The descriptions of the first types that `lengthMax` characters of JSON can hold, but at least one. */
  describe(names: readonly string[], lengthMax: number): readonly TypeDescription[] {
    const described: TypeDescription[] = [];
    let length = 0;
    for (const name of names) {
      const type = this.known.get(name);
      if (!type) continue;
      const description = describeType(type);
      length += lengthOf(description);
      if (length > lengthMax && described.length > 0) break;
      described.push(description);
    }
    return described;
  }

  /** Stores what the code declares, and reads what the region has learned. @throws LogUnavailable */
  start(): Promise<void> {
    return this.storeAndUse([...this.declared.values()].map(describeType));
  }

  /** Reads what other processes of the region have learned or declared. @throws LogUnavailable */
  readStored(): Promise<void> {
    return this.storeAndUse([]);
  }

  /** Stores and then uses what another region declares or has learned. @throws LogUnavailable */
  async learn(region: string, descriptions: readonly TypeDescription[]): Promise<void> {
    const learnable = this.withinLimits(region, descriptions);
    const ofRegion = getOrPut(this.declaredBy, region, () => new Map<string, ReadonlySet<string>>());
    for (const { name, fields } of learnable) {
      const declared = Object.entries(fields).filter(([, { isLearned }]) => isLearned !== true);
      ofRegion.set(name, new Set(declared.map(([field]) => field)));
    }
    const added = learnable
      .map((one) => this.withoutLoneRevisions(learnedFrom(region, one)))
      .filter((one) => this.isNew(one));
    if (added.length > 0) await this.storeAndUse(added);
    for (const { name } of learnable) this.update(name);
  }

  /**
   * Stores and then uses the description in an event of another database. The event may be old, so it says nothing about what the code
   * of its region declares now. Events of a removed region are ignored: it may have lost a dispute, and the region that passes them
   * on has the descriptions.
   *
   * @throws LogUnavailable
   */
  async learnFromEvent(event: Pick<Event, 'dot' | 'entity' | 'description'>): Promise<void> {
    const region = regionOf(event.dot.actor);
    const description = this.parts.members.includes(region) ? descriptionIn(event) : undefined;
    if (!description || !this.isNew(learnedFrom(undefined, description))) return;
    const before = this.stored.get(description.name);
    if (before && findDifferences(before, description).some(({ field }) => field === undefined)) return;
    const added = this.withinLimits(region, [description])
      .map((one) => this.withoutLoneRevisions(learnedFrom(undefined, one)))
      .filter((one) => this.isNew(one));
    if (added.length > 0) await this.storeAndUse(added);
  }

  /** The descriptions, one per type, without the types and fields for which there is no room. */
  private withinLimits(region: string, descriptions: readonly TypeDescription[]): readonly TypeDescription[] {
    let typesLeft = typesMax - this.known.size;
    let lengthLeft = learnedLengthMax - lengthOf([...this.stored.values()]);
    const distinct = new Map(descriptions.map((one) => [one.name, one]));
    const ofTypes = [...distinct.values()].filter(
      ({ name }) => this.known.has(name) || (typesLeft -= 1) >= 0,
    );
    return ofTypes.map((description) => {
      const before = this.stored.get(description.name);
      const fieldsBefore = new Map(Object.entries(before?.fields ?? {}));
      const joined = joinDescriptions(before, learnedFrom(region, description));
      let fieldsLeft = fieldsMax - fieldsBefore.size;
      let typeLengthLeft = typeLengthMax - lengthOf(before);
      const fields = Object.entries(description.fields).filter(([name]) => {
        const known = fieldsBefore.get(name);
        const growth = lengthOf(joined.fields[name]) - lengthOf(known) + (known ? 0 : name.length);
        if (growth <= 0) return true;
        if (growth > Math.min(lengthLeft, typeLengthLeft) || (!known && (fieldsLeft -= 1) < 0)) return false;
        lengthLeft -= growth;
        typeLengthLeft -= growth;
        return true;
      });
      return { ...description, fields: Object.fromEntries(fields) };
    });
  }

  /**
   * A revision means that one region took the policy of another. So it replaces a policy that the code of this region declares only
   * when two other regions declare the new one. Until then the field is disputed, and keeps its values.
   */
  private withoutLoneRevisions(learned: TypeDescription): TypeDescription {
    const stored = new Map(Object.entries(this.stored.get(learned.name)?.fields ?? {}));
    const fields = Object.entries(learned.fields).map(([name, field]): [string, FieldDescription] => {
      const { revision: _revision, ...disputed } = field;
      const own = this.declared.get(learned.name)?.fields.get(name)?.policy.description;
      const isAlike = (policy: Json): boolean => joinPolicies(field.policy, policy) !== undefined;
      const before = stored.get(name);
      if (own === undefined || !before || isAlike(withoutSchemas(own)) || isAlike(before.policy))
        return [name, field];
      const declaring = Object.values({ ...before.others, ...field.others }).filter(isAlike);
      return [name, declaring.length >= 2 ? field : disputed];
    });
    return { ...learned, fields: Object.fromEntries(fields) };
  }

  /** Whether the description has something that the stored one lacks. */
  private isNew(description: TypeDescription): boolean {
    const before = this.stored.get(description.name);
    return !before || canonicalText(joinDescriptions(before, description)) !== canonicalText(before);
  }

  /** @throws LogUnavailable */
  private async storeAndUse(added: readonly TypeDescription[]): Promise<void> {
    for (;;) {
      const { changes } = this;
      const stored = await this.parts.log.learnTypes(added);
      // A concurrent call may have returned later descriptions. These ones would remove fields that are in use.
      if (changes === this.changes) return this.use(stored);
    }
  }

  private use(descriptions: readonly TypeDescription[]): void {
    const changed = descriptions.filter(
      (one) => canonicalText(this.stored.get(one.name) ?? null) !== canonicalText(one),
    );
    if (changed.length === 0) return;
    this.changes += 1;
    const change = (): void => {
      for (const description of changed) {
        this.stored.set(description.name, description);
        this.update(description.name);
      }
      for (const handler of this.learnedHandlers) handler();
    };
    if (changed.some((description) => this.replacesPolicy(description))) this.replace(change);
    else change();
  }

  private replacesPolicy({ name, fields }: TypeDescription): boolean {
    const before = this.stored.get(name)?.fields ?? {};
    return Object.entries(fields).some(([field, { revision }]) => {
      const known = Object.hasOwn(before, field) ? before[field] : undefined;
      return known !== undefined && known.revision !== revision;
    });
  }

  private update(name: string): void {
    const description = this.stored.get(name);
    if (!description) return;
    const type = withDescription(this.declared.get(name), description, {
      isMember: (region) => this.parts.members.includes(region),
      declaredIn: (field) =>
        [...this.declaredBy].flatMap(([region, types]) => (types.get(name)?.has(field) ? [region] : [])),
    });
    const before = this.known.get(name);
    if (before && this.hashOf(before) === this.hashOf(type) && sameRegions(before, type)) return;
    this.known.set(name, type);
    this.withOwn.set(name, type);
  }
}

function lengthOf(json: Json | undefined): number {
  return json === undefined ? 0 : canonicalText(json).length;
}

/**
 * The description as the database of another region stores it.
 *
 * @param region `undefined`: it is not known what the code of the describing region declares
 */
function learnedFrom(region: string | undefined, { fields, ...type }: TypeDescription): TypeDescription {
  const learned = Object.entries(fields).map(([name, field]): [string, FieldDescription] => {
    const { policy, fallback, isLearned, revision, declared = isLearned === true ? null : policy } = field;
    return [
      name,
      {
        policy,
        fallback,
        isLearned: true,
        ...(region !== undefined && { others: { [region]: declared } }),
        ...(revision !== undefined && { revision }),
      },
    ];
  });
  return { ...type, fields: Object.fromEntries(learned) };
}

/** Whether the same regions declare the fields that this one does not, or declare them differently. */
function sameRegions(one: EntityType, other: EntityType): boolean {
  for (const [name, { declaredIn, disputedWith }] of one.fields) {
    const same = other.fields.get(name);
    if (declaredIn?.join() !== same?.declaredIn?.join()) return false;
    if (disputedWith?.join() !== same?.disputedWith?.join()) return false;
  }
  return true;
}

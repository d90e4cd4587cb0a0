import { canonicalText } from '@atoll/core/encoding/canonical-json.js';
import { getOrPut } from '@atoll/core/encoding/collections.js';
import { OperatingError } from '@atoll/core/errors.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import { descriptionsLengthMax } from '@atoll/core/entity/learned-descriptions.js';
import {
  describeType,
  findDifferences,
  type TypeDescription,
} from '@atoll/core/entity/type-compatibility.js';
import { PeerUnavailable, type Heartbeat } from '../ports/peers.js';
import type { PeerRequests } from '../protocol/peer-requests.js';
import { isStorageError } from '../runtime/errors.js';
import type { ComparisonResults } from './comparison-results.js';
import type { KnownTypes } from './known-types.js';
import type { ProtocolVersions } from './protocol-versions.js';
import type { RegionContext } from '../runtime/region-context.js';

export interface PolicyAgreementParts {
  readonly requests: PeerRequests;
  readonly knownTypes: KnownTypes;
  readonly protocolVersions: Pick<ProtocolVersions, 'rejectionOf'>;
  readonly results: ComparisonResults;
  /** The types of a region have been compared for the first time, or something is no longer rejected. */
  readonly onCompared: (region: string) => void;
}

/**
 * Longest time between two checks that counts towards the wait. A process that was paused could not receive
 * heartbeats.
 */
const tickMillisMax = 500;
const requestMillisMax = 5_000;

/** What a process knows of a type in another region, by the hash of its description. */
interface Comparison {
  readonly description: TypeDescription;
  /** False if the description has another hash: a process of the region with another release has responded. */
  readonly isExact: boolean;
  /** The type of this region with which it was compared. */
  readonly type: EntityType | undefined;
  /** What differs, as `cart` or `cart.note`. */
  readonly differing: readonly string[];
}

/**
 * Compares the types of other regions with those of this process, and learns fields and types that only the others have
 * (PROTOCOL §12). Events are not applied if they change a field that the region applies otherwise, or if the type as a whole
 * differs.
 *
 * After a start, events of a region are not applied until its types have been compared. If the region is unreachable, another region
 * can report the result, if it knows the same types as this process and has compared them itself. Otherwise the events are
 * accepted when the region has been silent for a while, because they may be all that is left of that region. If it has any, the log has an error.
 */
export class PolicyAgreement {
  private readonly directlyCompared = new Set<string>();
  /** How long each region has been silent that is not compared yet. */
  private readonly silentMillis = new Map<string, number>();
  /** Regions that are accepted without comparison, and not reported yet: the time since their first event. */
  private readonly unverified = new Map<string, number>();
  /** By region and hash. The latest ones, because a faulty region can send any number (INV-15). */
  private readonly comparisonsOf = new Map<string, Map<string, Comparison>>();
  /** By region: the hashes of the types that were learned from it last. */
  private readonly learned = new Map<string, Heartbeat['typeHashes']>();
  /** Regions that are asked for descriptions at the moment. */
  private readonly asked = new Set<string>();
  private lastTickMillis: number | undefined;

  constructor(
    private readonly context: RegionContext,
    private readonly parts: PolicyAgreementParts,
  ) {}

  heartbeatReceived(heartbeat: Pick<Heartbeat, 'region' | 'typeHashes' | 'comparisons'>): void {
    const { region, typeHashes, comparisons } = heartbeat;
    const { uncompared } = this.parts.results;
    this.silentMillis.delete(region);
    const wanted = this.compare(heartbeat);
    this.parts.knownTypes.awaitDescriptions(wanted);
    if (wanted.length > 0 || this.changedTypes(heartbeat).length > 0) void this.learnFrom(heartbeat, wanted);
    if (uncompared.size === 0 || comparisons === undefined) return;
    // Its comparisons are valid for this process only if both know the same.
    const { userTypes } = this.context;
    const { knownTypes } = this.parts;
    for (const [name, type] of userTypes) if (typeHashes.get(name) !== knownTypes.hashOf(type)) return;
    for (const [other, differing] of comparisons)
      if (other !== region && uncompared.has(other) && !this.hasIncompatibleVersion(other))
        this.setDiffering(other, new Set(differing));
  }

  /** The region runs an incompatible version. Its events wait until it has another version, and is compared again. */
  forget(region: string): void {
    this.silentMillis.delete(region);
    this.directlyCompared.delete(region);
    this.unverified.delete(region);
    this.parts.results.forget(region);
  }

  /**
   * Compares all types of the region if their descriptions are known.
   *
   * @returns the types whose description is missing, or comes from a process with another release
   */
  private compare({ region, typeHashes }: Pick<Heartbeat, 'region' | 'typeHashes'>): readonly string[] {
    const { userTypes } = this.context;
    const { knownTypes } = this.parts;
    const wanted: string[] = [];
    const differing = new Set<string>();
    let isComplete = true;
    for (const [name, hash] of typeHashes) {
      const type = userTypes.get(name);
      if (type && knownTypes.hashOf(type) === hash) continue;
      const known = this.comparisonsOf.get(region)?.get(hash);
      if (known) for (const one of this.compareType(region, hash, known)) differing.add(one);
      else isComplete = false;
      if (!known?.isExact) wanted.push(name);
    }
    if (isComplete && !this.hasIncompatibleVersion(region)) {
      this.directlyCompared.add(region);
      this.setDiffering(region, differing);
    }
    return wanted;
  }

  /** The known descriptions that the region did not have at its last heartbeat. Its processes may run different releases. */
  private changedTypes({
    region,
    typeHashes,
  }: Pick<Heartbeat, 'region' | 'typeHashes'>): readonly TypeDescription[] {
    const { userTypes } = this.context;
    const { knownTypes } = this.parts;
    const before = this.learned.get(region);
    return [...typeHashes].flatMap(([name, hash]) => {
      if (before?.get(name) === hash) return [];
      const type = userTypes.get(name);
      if (type && knownTypes.hashOf(type) === hash) return [describeType(type)];
      return this.comparisonsOf.get(region)?.get(hash)?.description ?? [];
    });
  }

  private compareType(region: string, hash: string, known: Comparison): readonly string[] {
    const { description } = known;
    const type = this.context.userTypes.get(description.name);
    if (known.type === type) return known.differing;
    const differing = type ? differencesOf(type, description) : [];
    this.comparisonsOf.get(region)?.set(hash, { ...known, type, differing });
    return differing;
  }

  private remember(
    region: string,
    descriptions: readonly TypeDescription[],
    typeHashes: Heartbeat['typeHashes'],
  ): void {
    const known = getOrPut(this.comparisonsOf, region, () => new Map<string, Comparison>());
    for (const description of descriptions) {
      const hash = typeHashes.get(description.name);
      if (hash === undefined) continue;
      const isExact = this.parts.knownTypes.hashOfDescription(description) === hash;
      known.delete(hash);
      known.set(hash, { description, isExact, type: undefined, differing: [] });
    }
    let length = 0;
    for (const [hash, { description }] of [...known].reverse()) {
      length += canonicalText(description).length;
      if (length > descriptionsLengthMax) known.delete(hash);
    }
  }

  /**
   * Asks a region for the descriptions of types, and learns what this process is missing. It is retried with each heartbeat until it succeeds.
   */
  private async learnFrom(
    heartbeat: Pick<Heartbeat, 'region' | 'typeHashes'>,
    wanted: readonly string[],
  ): Promise<void> {
    const { region, typeHashes } = heartbeat;
    if (this.asked.has(region)) return;
    this.asked.add(region);
    // A process with another release may respond. What it declares is stored too, and a later heartbeat has to replace that.
    if (wanted.length > 0) this.learned.delete(region);
    try {
      for (let count = 0; count < wanted.length;) {
        const request = { kind: 'types', names: wanted.slice(count) } as const;
        const expected = { kind: 'types', millisMax: requestMillisMax } as const;
        const { types } = await this.parts.requests.one(region, request, expected);
        if (types.length === 0) break;
        await this.learn(region, types);
        this.remember(region, types, typeHashes);
        count += types.length;
      }
      await this.learn(region, this.changedTypes(heartbeat));
      if (this.compare(heartbeat).length === 0) this.learned.set(region, typeHashes);
    } catch (error) {
      if (!(error instanceof PeerUnavailable) && !(error instanceof OperatingError) && !isStorageError(error))
        throw error;
    } finally {
      this.asked.delete(region);
    }
  }

  /** A type that differs as a whole is not learned. @throws LogUnavailable */
  private async learn(region: string, descriptions: readonly TypeDescription[]): Promise<void> {
    const { userTypes } = this.context;
    const { knownTypes } = this.parts;
    const alike = descriptions.filter((description) => {
      const type = userTypes.get(description.name);
      return !type || !differencesOf(type, description).includes(type.name);
    });
    const before = new Set(this.disputesWith(region));
    await knownTypes.learn(region, alike);
    for (const what of this.disputesWith(region)) {
      if (before.has(what)) continue;
      this.context.telemetry.count('policy_mismatch_total', { region, type: what });
      const message = 'a region declares another merge policy for a field: clients cannot write it';
      this.context.telemetry.log('error', message, { region, field: what });
    }
  }

  /** The fields for which the code of the region declares another policy than that of this region. */
  private disputesWith(region: string): readonly string[] {
    return [...this.context.userTypes.values()].flatMap(({ name, fields }) =>
      [...fields].flatMap(([field, { disputedWith }]) =>
        disputedWith?.includes(region) === true ? [`${name}.${field}`] : [],
      ),
    );
  }

  /** Types and fields that the region declares otherwise, as `cart` or `cart.note`. */
  incompatibleWith(region: string): readonly string[] {
    return [...new Set([...this.rejectedBy(region), ...this.disputesWith(region)])].sort();
  }

  /** Accepts regions that could not be compared, and are silent. Also passes the time on to `KnownTypes`. */
  checkTimeout(nowMillis: number): void {
    this.parts.knownTypes.checkRemovals(nowMillis);
    const { uncompared } = this.parts.results;
    if (uncompared.size === 0 && this.unverified.size === 0) return;
    const passedMillis = Math.min(nowMillis - (this.lastTickMillis ?? nowMillis), tickMillisMax);
    this.lastTickMillis = nowMillis;
    this.reportUnverified(passedMillis);
    for (const region of [...uncompared]) {
      if (this.hasIncompatibleVersion(region)) continue;
      const silentMillis = (this.silentMillis.get(region) ?? 0) + passedMillis;
      this.silentMillis.set(region, silentMillis);
      if (silentMillis < this.context.timing.policyGraceMillis) continue;
      this.setDiffering(region, new Set());
      this.parts.results.checked.delete(region);
      this.unverified.set(region, 0);
    }
  }

  /** It is normal that a region starts later than this region, and that its first event arrives just before its first heartbeat. */
  private reportUnverified(passedMillis: number): void {
    const { telemetry, timing } = this.context;
    for (const [region, millis] of this.unverified) {
      if (!this.parts.results.checked.has(region)) continue;
      this.unverified.set(region, millis + passedMillis);
      if (millis < timing.policyGraceMillis) continue;
      this.unverified.delete(region);
      telemetry.count('policy_unverified_total', { region });
      const message =
        'the merge policies of a region are unknown: its events are accepted without comparison';
      telemetry.log('error', message, { region });
    }
  }

  private hasIncompatibleVersion(region: string): boolean {
    return this.parts.protocolVersions.rejectionOf(region) !== undefined;
  }

  private rejectedBy(region: string): readonly string[] {
    return [...(this.parts.results.of(region) ?? [])].sort();
  }

  /** The regions that this process has compared itself, each with the types and fields that differ. */
  comparisons(): ReadonlyMap<string, readonly string[]> {
    return new Map([...this.directlyCompared].map((region) => [region, this.rejectedBy(region)]));
  }

  private setDiffering(region: string, differing: ReadonlySet<string>): void {
    this.unverified.delete(region);
    const before = this.parts.results.of(region);
    for (const what of differing) {
      if (before?.has(what)) continue;
      this.context.telemetry.count('policy_mismatch_total', { region, type: what });
      this.context.telemetry.log(
        'error',
        'a region declares other merge policies: its events that need them are not applied',
        { region, differing: what },
      );
    }
    this.parts.results.set(region, differing);
    if (before === undefined || [...before].some((what) => !differing.has(what)))
      this.parts.onCompared(region);
  }
}

/** The names of what differs: `cart` for the type as a whole, `cart.note` for a field. */
function differencesOf(type: EntityType, description: TypeDescription): readonly string[] {
  return findDifferences(describeType(type), description).map(({ field }) =>
    field === undefined ? type.name : `${type.name}.${field}`,
  );
}

import type { EntityTypeDescription, Json, JsonObject } from '@atoll/api/types.js';
import { AtollError } from '@atoll/client';
import {
  definitionOf,
  type Clock,
  type FieldDescriptions,
  type RegionClient,
  type ValueKind,
} from '@atoll/client/internal';

const typesAgeMillisMax = 10_000;
const stalenessAgeMillisMax = 1_000;
/**
 * Each shard has its own staleness, and each read returns it. These 64 ids reach nearly all of the default 16
 * shards.
 */
const probeIds = Array.from({ length: 64 }, (_, index) => `-${index}`);

interface Types {
  readonly sinceMillis: number;
  readonly fields: ReadonlyMap<string, FieldDescriptions>;
}

interface Probe {
  /** The time at which the probe ended. Absent while it runs. */
  endedMillis?: number;
  /** The region had all changes up to this time; `null` if that is unknown. */
  readonly completeMillis: Promise<number | null>;
}

/**
 * The types and the staleness of each region. They are cached, so that more browsers cause no more requests
 * for them.
 */
export class RegionFacts {
  private readonly types = new Map<RegionClient, Types>();
  private readonly probes = new Map<RegionClient, Probe>();
  private strongTypes: ReadonlySet<string> = new Set();

  constructor(private readonly clock: Clock) {}

  /**
   * The fields of a type, as browsers get them; `undefined` if the region has no such type.
   *
   * @param expected if the cache does not have one of these fields, the region is asked: it may have a new
   *   release
   * @throws AtollError
   */
  async fieldsOf(
    region: RegionClient,
    type: string,
    { expected = [], signal }: { readonly expected?: readonly string[]; readonly signal?: AbortSignal } = {},
  ): Promise<FieldDescriptions | undefined> {
    const cached = this.cachedTypes(region)?.fields.get(type);
    if (cached && expected.every((name) => Object.hasOwn(cached, name))) return cached;
    return (await this.loadTypes(region, signal)).fields.get(type);
  }

  /** Whether the type was strong in the last description that any region has sent. */
  isStrong(type: string): boolean {
    return this.strongTypes.has(type);
  }

  /**
   * Upper bound on the age of changes that the region is missing, in milliseconds; `null` if it is unknown.
   */
  async stalenessOf(region: RegionClient): Promise<number | null> {
    const { clock } = this;
    let probe = this.probes.get(region);
    if (!probe || clock.monotonicMillis() - (probe.endedMillis ?? Infinity) >= stalenessAgeMillisMax) {
      const started: Probe = {
        completeMillis: this.probe(region).finally(() => (started.endedMillis = clock.monotonicMillis())),
      };
      this.probes.set(region, (probe = started));
    }
    const completeMillis = await probe.completeMillis;
    return completeMillis === null ? null : Math.ceil(clock.monotonicMillis() - completeMillis);
  }

  private async probe(region: RegionClient): Promise<number | null> {
    try {
      const [type] = (this.cachedTypes(region) ?? (await this.loadTypes(region))).fields.keys();
      if (type === undefined) return null;
      const sentMillis = this.clock.monotonicMillis();
      const { entities } = await region.readMany(type, probeIds);
      const stalenessMs = Math.max(...entities.map((entity) => entity.stalenessMs ?? Infinity));
      return stalenessMs === Infinity ? null : sentMillis - stalenessMs;
    } catch (error) {
      if (error instanceof AtollError) return null;
      throw error;
    }
  }

  private cachedTypes(region: RegionClient): Types | undefined {
    const types = this.types.get(region);
    return types && this.clock.monotonicMillis() - types.sinceMillis < typesAgeMillisMax ? types : undefined;
  }

  private async loadTypes(region: RegionClient, signal?: AbortSignal): Promise<Types> {
    const described = await region.types({ signal });
    const fields = new Map(described.map((type) => [type.name, fieldsForBrowsers(type)]));
    const types = { sinceMillis: this.clock.monotonicMillis(), fields };
    this.types.set(region, types);
    this.strongTypes = new Set(
      described.filter((type) => type.consistency === 'strong').map(({ name }) => name),
    );
    return types;
  }
}

/**
 * Describes the fields without the names of regions, and without value schemas, which each response would
 * repeat.
 */
function fieldsForBrowsers({ fields }: EntityTypeDescription): FieldDescriptions {
  const withoutValueSchema = (policy: Json): Json => {
    const { schema: _schema, of, ...rest } = policy as JsonObject;
    return of === undefined ? rest : { ...rest, of: withoutValueSchema(of) };
  };
  return Object.fromEntries(
    Object.entries(fields).map(([name, { policy, fallback, required }]) => [
      name,
      { policy: withoutValueSchema(policy), fallback, ...(required && { required }) },
    ]),
  );
}

/** The form of the value of a field; `undefined` if there is no such field. */
export function kindOf(fields: FieldDescriptions, field: string): ValueKind | undefined {
  return Object.hasOwn(fields, field) ? definitionOf(fields[field]?.policy).kind : undefined;
}

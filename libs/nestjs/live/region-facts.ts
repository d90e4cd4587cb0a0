import type { EntityTypeDescription, Json, JsonObject } from '@atoll/api/types.js';
import { AtollError } from '@atoll/client';
import {
  definitionOf,
  type Clock,
  type FieldDescriptions,
  type RegionClient,
  type RegionTypes,
  type ValueKind,
} from '@atoll/client/internal';

const typesAgeMillisMax = 10_000;
const stalenessAgeMillisMax = 1_000;
/**
 * Each shard has its own staleness, and each read returns it. These 64 ids reach nearly all of the default 16
 * shards.
 */
const probeIds = Array.from({ length: 64 }, (_, index) => `-${index}`);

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
  private readonly probes = new Map<RegionClient, Probe>();

  constructor(
    private readonly clock: Clock,
    private readonly types: RegionTypes,
  ) {}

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
    const isType = ({ name }: EntityTypeDescription): boolean => name === type;
    const cached = this.types.recentOf(region, typesAgeMillisMax)?.find(isType);
    const isEnough = cached && expected.every((name) => Object.hasOwn(cached.fields, name));
    const described = isEnough ? cached : (await this.types.ask(region, signal)).find(isType);
    return described && fieldsForBrowsers(described);
  }

  /** Whether the type was strong in the last description that any region has sent. */
  isStrong(type: string): boolean {
    return this.types.last.some(({ name, consistency }) => name === type && consistency === 'strong');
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
      const type = (this.types.recentOf(region, typesAgeMillisMax) ?? (await this.types.ask(region)))[0]
        ?.name;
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

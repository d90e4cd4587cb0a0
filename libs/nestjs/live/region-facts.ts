import type { EntityTypeDescription } from '@atoll/api/types.js';
import { AtollError } from '@atoll/client';
import {
  definitionOf,
  fieldsForBrowsers,
  formatsOf,
  propertyOf,
  shapeOfType,
  type Clock,
  type FieldDescriptions,
  type IndexDescription,
  type IndexField,
  type RegionClient,
  type RegionTypes,
  type Shapes,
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
  private description: Promise<readonly EntityTypeDescription[] | undefined> | undefined;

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
    return described && fieldsForBrowsers(described.fields);
  }

  /** An index in the last description that any region has sent. */
  indexOf(type: string, name: string): IndexDescription | undefined {
    const described = this.types.last.find((one) => one.name === type);
    const index = propertyOf(described?.indexes, name);
    const fieldOf = (field: string, use: 'by' | 'orderBy'): IndexField => {
      const { index: shapes, valueSchema } = definitionOf(described?.fields[field]?.policy);
      const hasTimes = formatsOf(valueSchema).includes('date-time');
      return { name: field, shape: shapes[use] ?? 'value', ...(hasTimes && { times: 'some' }) };
    };
    if (index === undefined) return undefined;
    const orderBy = index.orderBy === null ? null : fieldOf(index.orderBy, 'orderBy');
    return { by: index.by.map((field) => fieldOf(field, 'by')), orderBy };
  }

  /**
   * The shapes of the types; `undefined` if the region does not respond. A browser that has just loaded a new
   * release must not get the shapes of the last one, so they are at most a second old.
   */
  async shapesOf(region: RegionClient, isWanted: (type: string) => boolean): Promise<Shapes | undefined> {
    const types =
      this.types.recentOf(region, stalenessAgeMillisMax) ??
      (await (this.description ??= this.types
        .ask(region)
        .catch(() => undefined)
        .finally(() => (this.description = undefined))));
    const wanted = types?.filter(({ name }) => isWanted(name));
    return (
      wanted && (Object.assign({}, ...wanted.map(({ name, fields }) => shapeOfType(name, fields))) as Shapes)
    );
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

/** The form of the value of a field; `undefined` if there is no such field. */
export function kindOf(fields: FieldDescriptions, field: string): ValueKind | undefined {
  return Object.hasOwn(fields, field) ? definitionOf(fields[field]?.policy).kind : undefined;
}

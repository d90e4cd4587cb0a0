import { formatDot } from '@atoll/core/clocks/dot.js';
import { compareUtf8 } from '@atoll/core/encoding/canonical-json.js';
import { text, variants, type TypeOf } from '@atoll/core/encoding/codec.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import { entityKey, type EntityRef } from '@atoll/core/events/event.js';
import { findingsMax, type Cause, type Finding, type VerificationRequest } from '../ports/verification.js';
import { idBound, logPlace, suspectsMax } from '../protocol/verification-messages.js';
import type { RegionContext } from '../runtime/region-context.js';
import { typeNamed } from '../shard/committed-entities.js';
import type { AskedRegions } from './asked-regions.js';
import type { LogPlace } from './check-chain.js';
import { bucketsOfLevel, type DigestsRequest, type DigestsResponse, type Examined } from './entity-checks.js';

/*
 * The steps of a verification (PROTOCOL §18):
 *
 *     log of each region (only deep) ──► ranges of each type ──► end
 *              │ entities without a row       │ digests differ, or a region suspects a row
 *              └──────────► examine ◄─────────┘
 *
 * Only `examine` names a cause for a row, so a false digest costs time and raises no alarm.
 */

export const position = variants({
  log: { region: text(32, 1), from: logPlace },
  entities: { type: text(64, 1), from: idBound },
});
type Position = TypeOf<typeof position>;
type PositionOf<Kind> = Extract<Position, { readonly kind: Kind }>;

/** One step of a verification. */
export class Comparison {
  readonly findings: Finding[] = [];
  /** What was not compared, besides whole regions. */
  readonly skipped: string[] = [];
  entities = 0;

  constructor(
    private readonly context: RegionContext,
    private readonly regions: AskedRegions,
    private readonly request: VerificationRequest,
  ) {}

  /** @returns `undefined` after the last step @throws OperatingError unknown_type */
  async step(from: Position | undefined): Promise<Position | undefined> {
    const { type, id, isDeep } = this.request;
    if (type !== undefined && id !== undefined) {
      await this.examine(typeNamed(type, this.context.userTypes), [id]);
      this.entities = 1;
      return undefined;
    }
    const at = from ?? (isDeep ? this.logAfter('') : this.typeAfter(''));
    if (at?.kind === 'log') return (await this.checkLog(at)) ?? this.logAfter(at.region);
    return at && ((await this.compareRange(at)) ?? this.typeAfter(at.type));
  }

  private logAfter(before: string): Position | undefined {
    const region = this.regions.all.find((one) => one > before);
    return region === undefined
      ? this.typeAfter('')
      : { kind: 'log', region, from: { shard: 0, actor: '', seq: 1 } };
  }

  private typeAfter(before: string): Position | undefined {
    const names = [...this.context.userTypes.keys()].filter((name) => this.isWanted(name));
    const type = names.sort().find((name) => name > before);
    return type === undefined ? undefined : { kind: 'entities', type, from: '' };
  }

  private isWanted(type: string): boolean {
    return this.request.type === undefined || this.request.type === type;
  }

  /** @returns the rest of the log of that region */
  private async checkLog(at: PositionOf<'log'>): Promise<Position | undefined> {
    const { region, from } = at;
    const response = (await this.regions.ask({ kind: 'chain', from }, 'chain', [region])).get(region);
    if (!response) return undefined;
    for (const { place, entity: stored } of response.damaged) {
      const entities = await this.entitiesAt(place, region);
      const entity =
        entities.find((one) => stored && entityKey(one) === entityKey(stored)) ?? entities[0] ?? stored;
      if (!entity || this.isWanted(entity.type))
        this.findings.push({ region, entity, cause: 'log', event: formatDot(place, place.shard) });
    }
    for (const [name, entities] of Map.groupBy(response.withoutRow, ({ type }) => type)) {
      const type = this.context.userTypes.get(name);
      const ids = entities.map(({ id }) => id);
      if (type && this.isWanted(name)) await this.examine(type, ids);
    }
    const { next } = response;
    if (!next || isAfter(next, from)) return next && { ...at, from: next };
    this.skipped.push(`${region} does not continue the check of its log`);
    return undefined;
  }

  /** The entity of an event that a region lacks, as each other region stores it. */
  private async entitiesAt(place: LogPlace, lacking: string): Promise<readonly EntityRef[]> {
    const others = this.regions.all.filter((region) => region !== lacking);
    return [...(await this.regions.events(place, others)).values()].map(({ event }) => event.entity);
  }

  /** @returns the rest of the type */
  private async compareRange(at: PositionOf<'entities'>): Promise<Position | undefined> {
    const { regions } = this;
    const { region } = this.context.identity;
    const type = typeNamed(at.type, this.context.userTypes);
    const { isDeep } = this.request;
    let request: DigestsRequest = {
      kind: 'digests',
      ...regions.about(type),
      from: at.from,
      isDeep,
      level: 0,
      within: [],
    };
    const own = (await regions.ask(request, 'digests', [region])).get(region);
    if (!own) return undefined;
    if (own.to !== undefined) request = { ...request, to: own.to };
    let responses = [own, ...(await regions.ask(request, 'digests', regions.others)).values()];
    const suspects = new Set(responses.flatMap(({ wrong }) => wrong));
    for (let to = leastEnd(responses.slice(1)); ; to = leastEnd(responses)) {
      if (to === undefined) {
        const { level } = request;
        const within = differing(responses);
        if (level === 0) this.entities = responses[0]?.entities ?? 0;
        if (level === bucketsOfLevel.length) for (const id of within) suspects.add(id);
        if (level === bucketsOfLevel.length || within.length === 0) break;
        request = { ...request, isDeep: false, level: level + 1, within };
      } else if (
        compareUtf8(at.from, to) < 0 &&
        (request.to === undefined || compareUtf8(to, request.to) < 0)
      ) {
        // A region has more rows in the range, or is slower. The comparison begins again with the part that all have read.
        request = { ...request, to, isDeep: false, level: 0, within: [] };
      } else {
        this.skipped.push(`a region does not read the requested range of ${type.name}`);
        return undefined;
      }
      responses = [...(await regions.ask(request, 'digests')).values()];
    }
    await this.examine(type, [...suspects]);
    return request.to === undefined ? undefined : { ...at, from: request.to };
  }

  private async examine(type: EntityType, suspects: readonly string[]): Promise<void> {
    if (suspects.length > findingsMax) this.skipped.push(`some suspects of ${type.name} were not examined`);
    for (let from = 0; from < Math.min(suspects.length, findingsMax); from += suspectsMax) {
      const ids = suspects.slice(from, from + suspectsMax);
      const responses = await this.regions.ask(
        { kind: 'examine', ...this.regions.about(type), ids },
        'examined',
      );
      for (const [at, id] of ids.entries()) {
        const all = [...responses].map(([region, { entities }]) => ({ region, ...entities[at] }));
        for (const one of all) await this.judge({ type: type.name, id }, one, all);
      }
    }
  }

  private async judge(
    entity: EntityRef,
    own: Examined & { readonly region: string },
    all: readonly Examined[],
  ): Promise<void> {
    const { region, absent, problem = 'its response lacks the entity' } = own;
    const cause = causeOf(own, all);
    if (!cause) {
      if (own.replay === undefined)
        this.skipped.push(`${region} cannot replay ${entityKey(entity)}: ${problem}`);
      return;
    }
    // Where retention has deleted events, only another region can tell that one of them is missing.
    const stored = absent ? await this.entitiesAt(absent, region) : [];
    const isMissing = stored.some((one) => entityKey(one) === entityKey(entity));
    this.findings.push({ region, entity, cause: isMissing ? 'log' : cause });
  }
}

function isAfter(a: LogPlace, b: LogPlace): boolean {
  if (a.shard !== b.shard) return a.shard > b.shard;
  return a.actor === b.actor ? a.seq > b.seq : a.actor > b.actor;
}

function leastEnd(responses: readonly DigestsResponse[]): string | undefined {
  return responses.flatMap(({ to }) => to ?? []).sort(compareUtf8)[0];
}

/** The buckets or ids whose digest is not the same in all responses. */
function differing(responses: readonly DigestsResponse[]): readonly string[] {
  const all = responses.map(({ digests }) => new Map(digests));
  const names = new Set(all.flatMap((digests) => [...digests.keys()]));
  return [...names].filter((name) => all.some((digests) => digests.get(name) !== all[0]?.get(name)));
}

/** Of regions with intact logs and different replays, those are named that are not in a majority. */
export function causeOf({ cause, replay }: Examined, all: readonly Examined[]): Cause | undefined {
  if (replay === undefined || cause === 'impure') return cause;
  if (all.some((one) => one.cause === 'impure')) return undefined;
  const replays = all.flatMap((one) => one.replay ?? []);
  return 2 * replays.filter((one) => one === replay).length > replays.length ? cause : 'result';
}

import { formatDot, parseDot } from '@atoll/core/clocks/dot.js';
import { emptyVector, seqOf, type VersionVector } from '@atoll/core/clocks/version-vector.js';
import { compareUtf8 } from '@atoll/core/encoding/canonical-json.js';
import { optional, text, variants, type TypeOf } from '@atoll/core/encoding/codec.js';
import { getOrPut } from '@atoll/core/encoding/collections.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import { entityKey, type EntityRef } from '@atoll/core/events/event.js';
import { shardOfEntity } from '@atoll/core/events/sharding.js';
import { sleep } from '../ports/clock.js';
import {
  disputedReplayCause,
  unreadableBaseSnapshotCause,
  findingsMax,
  type Cause,
  type Finding,
  type VerificationRequest,
} from '../ports/verification.js';
import { idBound, logPlace, suspectsMax } from '../protocol/verification-messages.js';
import type { RegionContext } from '../runtime/region-context.js';
import { typeNamed } from '../shard/committed-entities.js';
import type { AskedRegions } from './asked-regions.js';
import { checkChain, isAfter, workMillisMax, type ChainResponse, type LogPlace } from './check-chain.js';
import { isMissingEvent } from './check-history.js';
import {
  bucketsOfLevel,
  hasTemporaryProblem,
  type DigestsRequest,
  type DigestsResponse,
  type Examined,
} from './entity-checks.js';
import { byStorageKey, storageKeyOf, type StoredFinding } from './stored-results.js';

/*
 * Regions that have applied the same events must have the same states. Sending all states to check that would
 * be too expensive. So each region sends one digest (a hash) for a range of ids, computed at a cut: the
 * events that all regions have applied. Where digests differ, the range is split into buckets, as in a Merkle
 * tree, until single entities remain. Each region then examines these suspects by replaying their logs.
 *
 * The steps of a verification (PROTOCOL §18):
 *
 *     stored findings ──► events ───────────────────► ranges of each type ──► end
 *            │               │ entities without a row      │ digests differ, or a region suspects a row
 *            └──────────► examine ◄────────────────────────┘
 *
 * A deep run checks all events of each region, a background run the new events of its own region, and others
 * none.
 *
 * Only `examine` names a cause for a row, so a false digest costs time and raises no alarm.
 */

export const position = variants({
  /** `after`: the storage key of the last stored finding that an earlier step has checked again. */
  findings: { after: text(Infinity) },
  'new-events': { from: logPlace },
  log: { region: text(32, 1), from: logPlace },
  /** `examined`: the last suspect that an earlier step has examined. */
  entities: { type: text(64, 1), from: idBound, examined: optional(idBound) },
});
type Position = TypeOf<typeof position>;
type PositionOf<Kind> = Extract<Position, { readonly kind: Kind }>;

export interface ComparisonRequest extends VerificationRequest {
  /** For a background run: the events of this region's log to check, as a version vector for each shard. */
  readonly newEvents?: { readonly above: readonly VersionVector[]; readonly upTo: readonly VersionVector[] };
}

const logStart: LogPlace = { shard: 0, actor: '', seq: 1 };

interface ComparedRange {
  /** The first id after the range; `undefined` at the end of the type. */
  readonly to: string | undefined;
  readonly entities: number;
  readonly suspects: ReadonlySet<string>;
}

/** How often a range is shortened, because a region has not reached its end. */
const shorteningsMax = 4;
/**
 * A base snapshot or a checkpoint can be later than the cut. The entity is then examined again after a pause,
 * at a new cut.
 */
const laterCutsMax = 5;
const laterCutMillis = 300;

/** One step of a verification. */
export class Comparison {
  readonly findings: Finding[] = [];
  /** Descriptions of the parts that were not compared. `AskedRegions.failures` lists whole regions. */
  readonly skipped: string[] = [];
  /** The stored findings whose places are correct now. */
  readonly refuted: StoredFinding[] = [];
  entities = 0;
  private readonly examinations = new Map<string, Promise<boolean>>();

  constructor(
    private readonly context: RegionContext,
    private readonly regions: AskedRegions,
    private readonly request: ComparisonRequest,
    private readonly stored: readonly StoredFinding[],
  ) {}

  /**
   * Takes the step at a position, and returns the next position.
   *
   * @returns `undefined` after the last step
   * @throws OperatingError unknown_type
   */
  async step(from: Position | undefined): Promise<Position | undefined> {
    const { type, id } = this.request;
    const entity = type !== undefined && id !== undefined ? { type, id } : undefined;
    if (!from) await this.catchUp(entity);
    let at: Position | undefined = from ?? { kind: 'findings', after: '' };
    if (at.kind === 'findings') {
      const rest = await this.recheckFindings(at);
      if (rest) return rest;
      at = this.afterFindings();
    }
    if (entity) {
      await this.examineAll([entity]);
      this.entities = 1;
      return undefined;
    }
    if (at?.kind === 'new-events') return (await this.checkNewEvents(at)) ?? this.typeAfter('');
    if (at?.kind === 'log') return (await this.checkLog(at)) ?? this.logAfter(at.region);
    if (at?.kind === 'entities') return (await this.checkRange(at)) ?? this.typeAfter(at.type);
    return undefined;
  }

  private afterFindings(): Position | undefined {
    if (this.request.newEvents) return { kind: 'new-events', from: logStart };
    return this.request.isDeep ? this.logAfter('') : this.typeAfter('');
  }

  /**
   * Checks the places of the next stored findings that the request covers.
   *
   * @returns `undefined` if none was left to check
   */
  private async recheckFindings({ after }: PositionOf<'findings'>): Promise<Position | undefined> {
    const { clock } = this.context;
    const { type, id } = this.request;
    const isCovered = ({ entity }: StoredFinding): boolean =>
      entity ? this.isWanted(entity.type) && (id === undefined || entity.id === id) : type === undefined;
    const remaining = [...byStorageKey(this.stored.filter(isCovered))].filter(([key]) => key > after);
    const endMillis = clock.monotonicMillis() + workMillisMax;
    let next: Position | undefined;
    for (const [key, finding] of remaining.sort(([a], [b]) => (a < b ? -1 : 1))) {
      if (await this.isNoLongerWrong(finding)) this.refuted.push(finding);
      next = { kind: 'findings', after: key };
      if (clock.monotonicMillis() > endMillis) break;
    }
    return next;
  }

  /** Checks the place of a stored finding. If it is still wrong, it becomes a finding of this step. */
  private async isNoLongerWrong(finding: StoredFinding): Promise<boolean> {
    const { regions, findings } = this;
    const { region, entity, event } = finding;
    // The region was removed.
    if (!regions.all.includes(region)) return true;
    const parsed = event === undefined ? undefined : parseDot(event);
    if (parsed) {
      const from = { shard: parsed.shard, ...parsed.dot };
      const response = (await regions.ask({ kind: 'chain', from, isSingle: true }, [region])).get(region);
      if (response?.damaged.some(({ place }) => formatDot(place, place.shard) === event)) {
        await this.addLogFindings(region, response);
        return false;
      }
    }
    // Examine the entity even if its event now looks intact: compaction may have deleted the successor whose
    // hash revealed the damage.
    const isUserEntity = entity !== undefined && this.context.userTypes.has(entity.type);
    const isChecked = (!isUserEntity || (await this.examineOnce(entity))) && regions.failures.length === 0;
    return isChecked && !findings.some((found) => storageKeyOf(found) === storageKeyOf(finding));
  }

  /**
   * Examines an entity once in this step, however many findings it has.
   *
   * @returns false if a region could not replay it
   */
  private examineOnce(entity: EntityRef): Promise<boolean> {
    return getOrPut(this.examinations, entityKey(entity), async () => {
      const skippedBefore = this.skipped.length;
      await this.examineAll([entity]);
      return this.skipped.length === skippedBefore;
    });
  }

  /**
   * Waits for regions that are behind, and reports those that stay behind. The cut ends before an event that
   * one region does not apply, so later differences would go unnoticed.
   */
  private async catchUp(only: EntityRef | undefined): Promise<void> {
    const { identity, types } = this.context;
    const shard = only && shardOfEntity(only, { shards: identity.shards, types });
    for (const [region, place] of await this.regions.catchUp(shard)) {
      const [entity] = await this.entitiesAt(place, region);
      const event = formatDot(place, place.shard) + (entity ? ` of ${entityKey(entity)}` : '');
      this.skipped.push(
        `${region} has not applied ${event}, so it and the later events of its stream were not compared; see atoll status`,
      );
    }
  }

  /**
   * The start of the next region's log in name order, or of the first type after the last region. `''` gives
   * the first region.
   */
  private logAfter(before: string): Position | undefined {
    const region = this.regions.all.find((one) => one > before);
    return region === undefined ? this.typeAfter('') : { kind: 'log', region, from: logStart };
  }

  /** The start of the next requested type in name order. `''` gives the first type. */
  private typeAfter(before: string): Position | undefined {
    const names = [...this.context.userTypes.keys()].filter((name) => this.isWanted(name));
    const type = names.sort().find((name) => name > before);
    return type === undefined ? undefined : { kind: 'entities', type, from: '' };
  }

  private isWanted(type: string): boolean {
    return this.request.type === undefined || this.request.type === type;
  }

  /**
   * Asks one region to check the next part of its log.
   *
   * @returns the rest of the log of that region
   */
  private async checkLog(at: PositionOf<'log'>): Promise<Position | undefined> {
    const { region, from } = at;
    const response = (await this.regions.ask({ kind: 'chain', from }, [region])).get(region);
    if (!response) return undefined;
    await this.addLogFindings(region, response);
    const { next } = response;
    if (!next) return undefined;
    // A faulty region that does not advance would make the run endless.
    if (isAfter(next, from)) return { ...at, from: next };
    this.skipped.push(`${region} makes no progress in checking its log`);
    return undefined;
  }

  /**
   * Checks the next new events of this region. A failure throws instead of skipping them, because no later
   * run returns to them.
   *
   * @returns the rest of them
   */
  private async checkNewEvents(at: PositionOf<'new-events'>): Promise<Position | undefined> {
    const { context } = this;
    const { above = [], upTo = [] } = this.request.newEvents ?? {};
    const response = await checkChain(context, at.from, {
      rangeOf: (shard, { actor }) => [
        seqOf(above[shard] ?? emptyVector, actor) + 1,
        seqOf(upTo[shard] ?? emptyVector, actor),
      ],
      eventsMax: context.limits.verificationStepEventsMax,
    });
    await this.addLogFindings(context.identity.region, response);
    return response.next && { ...at, from: response.next };
  }

  private async addLogFindings(region: string, response: ChainResponse): Promise<void> {
    for (const { place, entity: stored } of response.damaged) {
      // The damage may be in the column that names the entity, so prefer the entity that other regions store.
      const entities = await this.entitiesAt(place, region);
      const entity =
        entities.find((one) => stored && entityKey(one) === entityKey(stored)) ?? entities[0] ?? stored;
      if (!entity || this.isWanted(entity.type))
        this.findings.push({ region, entity, cause: 'log', event: formatDot(place, place.shard) });
    }
    await this.examineAll(
      response.withoutRow.filter(({ type }) => this.context.userTypes.has(type) && this.isWanted(type)),
    );
  }

  /** The entity of an event that a region is missing, as each other region stores it. */
  private async entitiesAt(place: LogPlace, incompleteRegion: string): Promise<readonly EntityRef[]> {
    const others = this.regions.all.filter((region) => region !== incompleteRegion);
    return [...(await this.regions.eventsAt(place, others)).values()].map(({ event }) => event.entity);
  }

  /**
   * Compares the next range of ids, and examines its suspects.
   *
   * @returns the rest of the type
   */
  private async checkRange(at: PositionOf<'entities'>): Promise<Position | undefined> {
    const { clock, userTypes } = this.context;
    const type = userTypes.get(at.type);
    // A deploy during the run can remove a type that has no events.
    if (!type) return undefined;
    await this.regions.takeCut();
    const range = await this.compareRange(type, at.from);
    if (!range) return undefined;
    const { to } = range;
    const isLeftToExamine = (id: string): boolean =>
      compareUtf8(at.examined ?? '', id) < 0 && (to === undefined || compareUtf8(id, to) < 0);
    const suspects = [...range.suspects].filter(isLeftToExamine).sort(compareUtf8);
    const endMillis = clock.monotonicMillis() + workMillisMax;
    const mustEndStep = (): boolean =>
      clock.monotonicMillis() > endMillis || this.findings.length >= findingsMax;
    for (let done = 0; done < suspects.length;) {
      const lastExamined = suspects[done - 1];
      if (lastExamined !== undefined && mustEndStep()) return { ...at, examined: lastExamined };
      done += await this.examine(type, suspects.slice(done));
    }
    this.entities = range.entities;
    return to === undefined ? undefined : { ...at, from: to };
  }

  /**
   * Finds the suspects in the range that begins at `from`. This region chooses its end.
   *
   * @returns `undefined` if no range was compared
   */
  private async compareRange(type: EntityType, from: string): Promise<ComparedRange | undefined> {
    const { regions } = this;
    const { region } = this.context.identity;
    let request: DigestsRequest = {
      kind: 'digests',
      ...regions.typeAtCut(type),
      from,
      isDeep: this.request.isDeep,
      level: 0,
      within: [],
    };
    const own = (await regions.ask(request, [region])).get(region);
    if (!own) return undefined;
    if (own.to !== undefined) request = { ...request, to: own.to };
    // In a response, `to` means that the region ended early. This region's end is now that of the request, so
    // drop it.
    const { to: _to, ...ofRange } = own;
    let responses = new Map<string, DigestsResponse>([
      [region, ofRange],
      ...(await regions.ask(request, regions.others)),
    ]);
    const suspects = new Set([...responses.values()].flatMap(({ wrong }) => wrong));
    for (let count = 0; count <= shorteningsMax; count += 1) {
      const { ids, to } = await this.findDifferingIds(request, responses);
      if (to === undefined)
        return {
          to: request.to,
          entities: responses.get(region)?.entities ?? 0,
          suspects: new Set([...suspects, ...(ids ?? [])]),
        };
      if (compareUtf8(to, from) <= 0 || (request.to !== undefined && compareUtf8(to, request.to) >= 0)) break;
      // A region has more rows in the range, or is slower. All have checked their rows before `to`, so
      // digests are enough now.
      request = { ...request, to, isDeep: false };
      responses = new Map(await regions.ask(request));
    }
    this.skipped.push(`a region did not read the requested range of ${type.name}`);
    return undefined;
  }

  /**
   * Splits a range down to the ids whose digests differ.
   *
   * @returns `to` instead of `ids` if a region has stopped early, at that id. The caller then shortens the
   *   range
   */
  private async findDifferingIds(
    request: DigestsRequest,
    ofRange: ReadonlyMap<string, DigestsResponse>,
  ): Promise<{ readonly ids?: readonly string[]; readonly to?: string }> {
    // Of the regions with equal digests, only the first is asked further. This region comes first, and costs
    // no traffic.
    const regionsByDigest = Map.groupBy(ofRange, ([, { digests }]) => JSON.stringify(digests));
    const representatives = [...regionsByDigest.values()].flatMap(([first]) => first?.[0] ?? []);
    let responses = [...ofRange.values()];
    for (let level = 1; ; level += 1) {
      const [to] = responses.flatMap((response) => response.to ?? []).sort(compareUtf8);
      if (to !== undefined) return { to };
      const within = differingBuckets(responses);
      if (level > bucketsOfLevel.length || within.length === 0) return { ids: within };
      const split = { ...request, isDeep: false, level, within };
      responses = [...(await this.regions.ask(split, representatives)).values()];
    }
  }

  private async examineAll(entities: readonly EntityRef[]): Promise<void> {
    if (entities.length > 0) await this.regions.takeCut();
    for (const [name, ofType] of Map.groupBy(entities, ({ type }) => type)) {
      const ids = ofType.map(({ id }) => id);
      const type = typeNamed(name, this.context.userTypes);
      for (let done = 0; done < ids.length;) done += await this.examine(type, ids.slice(done));
    }
  }

  /**
   * Examines as many of the suspects as one request allows, from the first one on.
   *
   * @returns the number of examined suspects
   */
  private async examine(
    type: EntityType,
    suspects: readonly string[],
    cutsLeft = laterCutsMax,
  ): Promise<number> {
    const { regions } = this;
    const asked = suspects.slice(0, suspectsMax);
    const responses = await regions.ask({ kind: 'examine', ...regions.typeAtCut(type), ids: asked });
    // Each region examines as many as its time allows. Take those that all have examined, and at least one to
    // advance.
    const examinedByAll = Math.min(...[...responses.values()].map(({ entities }) => entities.length));
    const ids = asked.slice(0, Math.max(1, examinedByAll));
    for (const [at, id] of ids.entries()) {
      const all = [...responses].map(([region, { entities }]) => ({ region, ...entities[at] }));
      if (cutsLeft > 0 && all.some(hasTemporaryProblem)) {
        await sleep(this.context.clock, laterCutMillis);
        await regions.takeCut();
        return at + (await this.examine(type, [id], cutsLeft - 1));
      }
      for (const one of all) await this.recordFinding({ type: type.name, id }, one, all);
    }
    return ids.length;
  }

  /**
   * Records the finding for one region's examination, given those of all regions. The comment at `causes`
   * explains each cause.
   */
  private async recordFinding(
    entity: EntityRef,
    result: Examined & { readonly region: string },
    all: readonly Examined[],
  ): Promise<void> {
    const { region, unproven = [], problem = 'its response does not have the entity' } = result;
    const cause = causeOf(result, all);
    if (!cause) {
      // The text of a problem can contain data of the entity.
      const reason = this.request.mayRead?.(entity.type) === false ? '' : `: ${problem}`;
      if (result.replay === undefined)
        this.skipped.push(`${region} cannot replay ${entityKey(entity)}${reason}`);
      return;
    }
    const others = this.regions.all.filter((other) => other !== region);
    // Where a stream has gaps, only another region can tell that an event is missing or changed.
    for (const { place, hash } of isReplayInDoubt(cause) ? unproven : unproven.filter(isMissingEvent))
      for (const offer of (await this.regions.eventsAt(place, others)).values())
        if (offer.hash !== hash && entityKey(offer.event.entity) === entityKey(entity))
          return void this.findings.push({ region, entity, cause: 'log' });
    this.findings.push({ region, entity, cause });
  }
}

/** The buckets or ids whose digest is not the same in all responses. */
function differingBuckets(responses: readonly DigestsResponse[]): readonly string[] {
  const all = responses.map(({ digests }) => new Map(digests));
  const names = new Set(all.flatMap((digests) => [...digests.keys()]));
  return [...names].filter((name) => all.some((digests) => digests.get(name) !== all[0]?.get(name)));
}

/**
 * The cause to report for one region. It is `disputedReplayCause` if no majority shares the region's replay,
 * and otherwise the cause that the region found itself.
 */
function causeOf({ cause, replay }: Examined, all: readonly Examined[]): Cause | undefined {
  if (replay === undefined) return cause;
  const replays = all.flatMap((one) => one.replay ?? []);
  return 2 * replays.filter((one) => one === replay).length > replays.length ? cause : disputedReplayCause;
}

const replayInDoubtCauses: ReadonlySet<Cause> = new Set([disputedReplayCause, unreadableBaseSnapshotCause]);

/** Whether the replay itself may be wrong: no majority shares it, or its base snapshot is unreadable. */
function isReplayInDoubt(cause: Cause): boolean {
  return replayInDoubtCauses.has(cause);
}

import { pageSizeMax } from '@atoll/api/limits.js';
import type { HistoryPage, Json, JsonObject, Seen } from '@atoll/api/types.js';
import {
  covers,
  mutationIdAheadMillisMax,
  originOf,
  ownEventsMax,
  parseJson,
  propertyOf,
  union,
  type Effect,
  type SyncRequest,
} from '@atoll/client/internal';

/** Limit on the history that a request reads: about 6,000 small events. */
const historyBytesMax = 4_000_000;
const bytesPerPlace = 10;
const firstPageSize = 10;

interface Dot {
  readonly actor: string;
  readonly seq: number;
}

interface RecentEvent extends Dot {
  /** Identifies the command. All attempts of one command have the same value. */
  readonly command: string;
  /** Absent if the event was discarded. */
  readonly mutationId: string | undefined;
  readonly wallMillis: number;
  readonly context: Seen;
  /**
   * The places that the event affects, by kind of effect. A write also counts for the maps and the entity
   * around it.
   */
  readonly places: Readonly<Record<Effect['kind'], ReadonlySet<string>>>;
  /**
   * The places that it both writes and removes. A browser may do that without having seen them, so this
   * undoes nothing of others.
   */
  readonly toggled: ReadonlySet<string>;
}

/**
 * `applied` is a version that this region is known to have. The leader of a strong type can be ahead of it.
 */
type Range = Readonly<Record<'above' | 'upTo' | 'applied', Seen>>;

interface PageQuery {
  readonly limit: number;
  readonly after?: string;
}

/**
 * Tells the events of one browser from those of others. A queued change has seen the earlier changes of its
 * queue, but a version vector cannot say so. A list of their dots is enough only for registers: in the state
 * of a set, "add tea" has replaced the earlier "add tea" of another user. The history has both.
 */
export class RecentHistory {
  private readonly events = new Map<string, RecentEvent>();
  private readonly ownDots = new Map<string, Dot>();
  private readonly ownVersion: Record<string, number> = {};
  private spentBytes = 0;
  /** Events up to this time may be missing, because they were compacted or erased. */
  private compactedUntilMillis: number | undefined;

  constructor(
    own: SyncRequest['own'] = {},
    private readonly readPage: (page: PageQuery) => Promise<HistoryPage>,
  ) {
    for (const [actor, gaps] of Object.entries(own)) {
      let seq = 0;
      for (const gap of gaps) this.addOwn({ actor, seq: (seq += gap) });
    }
  }

  addOwn(dot: Dot): void {
    this.ownDots.set(keyOf(dot), dot);
    this.ownVersion[dot.actor] = Math.max(dot.seq, this.ownVersion[dot.actor] ?? 0);
  }

  /**
   * The condition `known` of a change with this version. A full queue has 1,000 changes, and a failover adds
   * 100 attempts. They take 2 to 5 KB of the header. An event beyond the limit can cause a needless conflict,
   * but no loss.
   *
   * @param present the version of the entity. A browser can send any dots, so only those of its actors are
   *   used
   */
  knownAt(version: Seen, present: Seen): JsonObject {
    const dots = [...this.ownDots.values()]
      .filter(({ actor, seq }) => Object.hasOwn(present, actor) && seq > (version[actor] ?? 0))
      .slice(-ownEventsMax)
      .sort((a, b) => a.seq - b.seq);
    const own = [...Map.groupBy(dots, ({ actor }) => actor)].map(([actor, ofActor]) => [
      actor,
      ofActor.map(({ seq }, at) => seq - (ofActor[at - 1]?.seq ?? 0)),
    ]);
    return { version, own };
  }

  /**
   * The first of the effects that others have caused between two versions, and that still stands.
   *
   * @returns `unknown` if the events are compacted, too many, or not in this region yet
   */
  async findOfOthers(effects: readonly Effect[], range: Range): Promise<Effect | 'unknown' | undefined> {
    const { above } = range;
    if (covers(above, this.ownVersion)) return effects[0];
    if (this.spentBytes > historyBytesMax) return 'unknown';
    const events = await this.eventsIn(range);
    if (events === 'unknown') return events;
    // Events that were read for an earlier change cost work again.
    for (const { places } of events)
      this.spentBytes += bytesPerPlace * (places.write.size + places.removal.size);
    return this.findIn(events, effects, above);
  }

  /**
   * An applied event with this mutation id.
   *
   * @param above a version from before the first attempt
   * @param upTo a version that this region has
   * @param floor of the entity, if one with its id may have been purged
   * @returns `purged` if an attempt may have been an event of a purged entity; `unknown` if the events are
   *   compacted, erased or too many
   */
  async findAttempt(
    mutationId: string,
    above: Seen,
    upTo: Seen,
    floor: Seen | undefined,
  ): Promise<RecentEvent | 'purged' | 'unknown' | undefined> {
    // No region accepts an id before this time. That limits the search for a change without a version.
    const sinceMillis = (originOf(mutationId)?.createdMillis ?? 0) - mutationIdAheadMillisMax;
    const events = await this.eventsIn({ above, upTo, applied: upTo }, sinceMillis);
    const found = [...this.events.values()].find((event) => event.mutationId === mutationId);
    if (found) return found;
    // No later event refers to one of a purged entity. A later version excludes that.
    if (floor && covers(floor, above)) {
      await this.load({ limit: 1 });
      if ((this.compactedUntilMillis ?? Infinity) >= sinceMillis) return 'purged';
    }
    return events === 'unknown' ? events : undefined;
  }

  /** Follows the events of each actor backwards. It may leave out those before `sinceMillis`. */
  private async eventsIn(
    { above, upTo, applied }: Range,
    sinceMillis = 0,
  ): Promise<readonly RecentEvent[] | 'unknown'> {
    const events: RecentEvent[] = [];
    let next: PageQuery | undefined = { limit: firstPageSize };
    for (const [actor, last] of Object.entries(upTo)) {
      for (let seq = last; seq > (above[actor] ?? 0);) {
        const event = this.events.get(keyOf({ actor, seq }));
        if (event) {
          if (event.wallMillis < sinceMillis) break;
          events.push(event);
          seq = event.context[actor] ?? 0;
          continue;
        }
        if (next === undefined && (this.compactedUntilMillis ?? Infinity) < sinceMillis) break;
        if (next === undefined || this.spentBytes > historyBytesMax) return 'unknown';
        if (next.after !== undefined && seq > (applied[actor] ?? 0)) return 'unknown';
        next = await this.load(next);
      }
    }
    return events;
  }

  private findIn(
    events: readonly RecentEvent[],
    effects: readonly Effect[],
    above: Seen,
  ): Effect | undefined {
    // The browser knows the dot of only one attempt of a retried change. So all attempts count as known, with
    // all that they had seen. After a failover, the other attempt can have seen another user's change that
    // the browser has not. A later offline change can then undo that change without a rejection.
    const known = [...this.events].filter(
      ([key, { actor, seq }]) => this.ownDots.has(key) || seq <= (above[actor] ?? 0),
    );
    const knownCommands = new Set(known.map(([, { command }]) => command));
    const ofOthers = { write: new Map<string, Seen>(), removal: new Map<string, Seen>() };
    const contexts = { write: new Map<string, Seen>(), removal: new Map<string, Seen>() };
    for (const { actor, seq, command, context, places, toggled } of events) {
      const isKnown = knownCommands.has(command);
      for (const kind of ['write', 'removal'] as const) {
        const undoing = [...places[kind]].filter((place) => !isKnown || !toggled.has(place));
        addTo(contexts[kind], undoing, context);
        if (!isKnown) addTo(ofOthers[kind], places[kind], { [actor]: seq });
      }
    }
    return effects.find(({ kind, path }) => {
      const place = JSON.stringify(path);
      // An add undoes a removal, but a new entity does not undo the delete of the old one.
      const undone =
        kind === 'write'
          ? placesAround(path)
              .map((around) => contexts.removal.get(around) ?? {})
              .reduce(union)
          : path.length > 0
            ? contexts.write.get(place)
            : undefined;
      return !covers(undone ?? {}, ofOthers[kind].get(place) ?? {});
    });
  }

  /** @returns the next page, if there is one */
  private async load(page: PageQuery): Promise<PageQuery | undefined> {
    const { entries, next, compactedUntil } = await this.readPage(page);
    if (compactedUntil) this.compactedUntilMillis = Date.parse(compactedUntil);
    this.spentBytes += JSON.stringify(entries).length;
    for (const { dot, caller, mutationId, time, context, effects, state } of entries) {
      if (state === 'pending' || state === 'quarantined') continue;
      const pathsOf = (wanted: Effect['kind']) =>
        effects.filter(({ kind }) => kind === wanted).map(({ path }) => path);
      const places = {
        write: new Set(pathsOf('write').flatMap(placesAround)),
        removal: new Set(pathsOf('removal').map((path) => JSON.stringify(path))),
      };
      const toggled = new Set(
        pathsOf('write')
          .map((path) => JSON.stringify(path))
          .filter((place) => places.removal.has(place)),
      );
      // An idempotency key without a region can be used again for a later command.
      const command = originOf(mutationId) ? `${mutationId} ${caller}` : dot;
      const event = {
        ...dotOf(dot),
        command,
        mutationId: state === 'discarded' ? undefined : mutationId,
        wallMillis: time.wallMillis,
        context,
        places,
        toggled,
      };
      this.events.set(keyOf(event), event);
    }
    return next === null ? undefined : { limit: Math.min(pageSizeMax, 4 * page.limit), after: next };
  }
}

/**
 * True if the value shows that no such effect stands in its version: a written place is absent, or a removed
 * one is present.
 */
export function isRuledOutBy(value: JsonObject | null, { kind, path }: Effect): boolean {
  const found = path.reduce(partOf, value ?? undefined);
  if (kind === 'removal') return found === true;
  // In a map, a flag that is off still has its key.
  return found === undefined || (found === false && path.length === 1);
}

/** A field, the entry of a map, or `true` for the element of a set. */
function partOf(outer: Json | undefined, name: string): Json | undefined {
  if (Array.isArray(outer)) return outer.includes(parseJson(name)) || undefined;
  return propertyOf(outer as JsonObject | undefined, name);
}

/** Parses the id of an event from its form in the API, `actor:shard:seq`. */
export function dotOf(text: string): Dot {
  const [actor = '', , seq] = text.split(':');
  return { actor, seq: Number(seq) };
}

function keyOf({ actor, seq }: Dot): string {
  return `${actor}:${seq}`;
}

/** The place of a path, and those that contain it. */
function placesAround(path: readonly string[]): readonly string[] {
  return Array.from({ length: path.length + 1 }, (_, length) => JSON.stringify(path.slice(0, length)));
}

function addTo(versions: Map<string, Seen>, places: Iterable<string>, version: Seen): void {
  for (const place of places) {
    const known = versions.get(place) ?? version;
    versions.set(place, covers(known, version) ? known : union(known, version));
  }
}

import type { EntityPage } from '@atoll/api/types.js';

interface Versioned {
  readonly id: string;
  readonly version: string;
}

/** The fields that were read; `undefined`: all. */
type Select = readonly string[] | undefined;

type PagePosition = Pick<EntityPage, 'position' | 'region'>;

export interface FollowStart {
  /** `after` of the feed; `undefined`: now. */
  readonly after: string | undefined;
  /** Entities that may have changed before `after`, and since the session has seen them. */
  readonly uncovered: readonly string[];
  /** The version that the session has seen, by entity id. A change with this version has nothing new. */
  readonly versions: Map<string, string>;
}

/**
 * Maximum number of remembered entities per type. A limit is needed because a session may live as long as its
 * process.
 */
const entitiesMax = 1_000;

/**
 * The entities of one type that a session has seen. They decide where `follow` starts. The session token is
 * not enough for that: it omits stable events, and covers events of entities that were not read (ADR 0028).
 */
export class SeenEntities {
  /** The seen version of each entity, by id. The oldest entry is first. */
  private readonly entities = new Map<
    string,
    { readonly version: string; readonly by: 'read' | 'page' | 'write' }
  >();
  /**
   * A feed position before all pages that were read. It is `unknown` if no position is known to lie before
   * all reads.
   */
  private start: PagePosition | 'unknown' | undefined;
  /** The list whose pages are being read. */
  private listing: (PagePosition & Pick<EntityPage, 'next'>) | undefined;

  /** @param firstToken the token with which the session began. It may be a position */
  constructor(private readonly firstToken: string | undefined) {}

  noteRead(entity: Versioned, select: Select): void {
    if (this.isReplacedBy(entity.id, select)) this.note(entity, 'read');
  }

  /** A write shows no value, so it does not replace an earlier read. */
  noteWrite(entity: Versioned): void {
    const { by = 'write' } = this.entities.get(entity.id) ?? {};
    if (by === 'write' && !this.start && !this.firstToken) this.note(entity, by);
  }

  notePage({ entities, position, region }: EntityPage, select: Select): void {
    this.start ??= { position, region };
    // This region may be behind the position.
    if (this.start !== 'unknown' && this.start.region !== region) this.start = 'unknown';
    for (const entity of entities.filter(({ id }) => this.isReplacedBy(id, select)))
      if (this.entities.size < entitiesMax || this.entities.has(entity.id)) this.note(entity, 'page');
  }

  /** A complete list with all fields replaces all earlier pages. */
  noteList(after: string | undefined, page: EntityPage, select: Select): void {
    this.notePage(page, select);
    if (select) return;
    const { region, next } = page;
    const first = after === undefined ? page : this.listing;
    if (first?.region !== region || (after !== undefined && after !== first.next)) return;
    this.listing = { position: first.position, region, next };
    if (next === null) this.start = this.listing;
  }

  /**
   * @param token the token of the session. A region rejects it as expired, so the feed then begins with the
   *   present values
   */
  startOf(id: string | undefined, token: string | undefined): FollowStart {
    const { entities, start, firstToken } = this;
    const versions = new Map([...entities].map(([key, { version }]) => [key, version]));
    const after = start === 'unknown' ? (token ?? 'beginning') : (start?.position ?? firstToken);
    if (id !== undefined) return { after: versions.get(id) ?? after ?? token, uncovered: [], versions };
    const isFromToken = start === 'unknown' || (!start && firstToken !== undefined);
    const uncovered = [...entities].flatMap(([key, { by }]) => (by === 'page' || isFromToken ? [] : [key]));
    return { after, uncovered, versions };
  }

  /** A read with `select` does not replace an earlier read: other fields may have changed in between. */
  private isReplacedBy(id: string, select: Select): boolean {
    return !select || (this.entities.get(id)?.by ?? 'write') === 'write';
  }

  private note({ id, version }: Versioned, by: 'read' | 'page' | 'write'): void {
    this.entities.delete(id);
    this.entities.set(id, { version, by });
    if (this.entities.size <= entitiesMax) return;
    const [oldest] = this.entities;
    if (oldest === undefined) return;
    this.entities.delete(oldest[0]);
    if (oldest[1].by === 'read') this.start = 'unknown';
  }
}

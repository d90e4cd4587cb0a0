import type { Actor } from '@atoll/core/clocks/dot.js';
import { seqOf, withoutDots, type VersionVector } from '@atoll/core/clocks/version-vector.js';
import { OperatingError } from '@atoll/core/errors.js';
import { entityKey, type EntityRef } from '@atoll/core/events/event.js';
import { isPurgedVersion } from '@atoll/core/retention/floor.js';
import { emptySession, type SessionCursors } from '@atoll/core/sessions/session-token.js';
import type { RegionCursors } from '../anti-entropy/region-cursors.js';
import type { EntityLog } from '../entity-log/entity-log.js';
import type { Sessions } from '../reads/sessions.js';
import type { CommittedEntities } from '../shard/committed-entities.js';

interface EntityVersion {
  readonly entity: EntityRef;
  readonly version: VersionVector;
}

/**
 * The point after which a feed begins: a position token, the string `'beginning'`, or, for a feed of one
 * entity, a version of that entity. `undefined` means now.
 */
export type FeedStart = string | EntityVersion | undefined;

export interface FeedStartParts {
  readonly cursors: RegionCursors;
  readonly sessions: Sessions;
  readonly entities: CommittedEntities;
  readonly entityLog: EntityLog;
}

/**
 * Translates the start of a feed into cursors: per shard and actor (a region's database), the last event that
 * the feed does not deliver.
 *
 * @throws OperatingError invalid_session; position_expired for a session token; LogUnavailable
 */
export async function cursorsAt(parts: FeedStartParts, start: FeedStart): Promise<SessionCursors> {
  if (start === undefined) return parts.cursors.all('applied');
  if (start === 'beginning') return emptySession;
  if (typeof start !== 'string') return cursorsAfterVersion(parts, start);
  const position = parts.sessions.readWithoutLost(start);
  // Session tokens have the same format, but omit the events that all regions have applied.
  if (parts.sessions.arePositions(start)) return position;
  throw new OperatingError(
    'position_expired',
    'A session token is not a position: it does not say which changes were read. Follow after the version of an entity, the position of a list, or a barrier.',
  );
}

/** The present cursors, moved back before the events of the entity that the version does not have. */
async function cursorsAfterVersion(
  { cursors, entities, entityLog }: FeedStartParts,
  { entity, version }: EntityVersion,
): Promise<SessionCursors> {
  const shard = entities.shardOf(entity);
  // Take the cursors before the entity is read. Otherwise they could cover a change that `seen` does not have
  // yet, and the feed would never deliver it.
  const applied = new Map(cursors.all('applied'));
  const ofShard = cursors.vector(shard, 'applied');
  const { seen, floor } = await entities.stateOf(entity);
  if (isPurgedVersion(floor, version)) throw purgedAfterPosition(entity);

  /**
   * Finds the actor's first event of the entity after the version. The version may be old, and the feed need
   * not read the events of other entities since then.
   */
  const firstUnread = async (actor: Actor, last: number) => {
    const readUpTo = seqOf(version, actor);
    const page = await entityLog.uncheckedRows({ entity, shard }, version, new Map([[actor, last]])).next();
    const event = page.value?.[0]?.event;
    // If the found event had seen an unread event of its actor, that one is missing from the log. Start
    // directly after the version then, so the feed reaches the gap and reports it.
    return event && seqOf(event.context, actor) <= readUpTo ? event.dot : { actor, seq: readUpTo + 1 };
  };
  const changed = [...seen].filter(([actor, last]) => last > seqOf(version, actor));
  const unread = await Promise.all(changed.map(([actor, last]) => firstUnread(actor, last)));
  return applied.set(shard, withoutDots(ofShard, unread));
}

export function purgedAfterPosition(entity: EntityRef): OperatingError {
  const detail = `${entityKey(entity)} was deleted and purged after the position. Read it again, and follow from there.`;
  return new OperatingError('position_expired', detail);
}

export function deletesPurged(type: string): OperatingError {
  const detail = `Entities of ${type} that were deleted after the position may have been purged, so no list shows them. Discard your copy. Then create a barrier, list the entities, and follow from the barrier. @atoll/client does that for the position 'beginning'.`;
  return new OperatingError('position_expired', detail, { properties: { missesDeletes: true } });
}

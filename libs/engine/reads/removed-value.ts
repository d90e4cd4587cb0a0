import { covers, includes } from '@atoll/core/clocks/version-vector.js';
import { sameDot } from '@atoll/core/clocks/dot.js';
import type { JsonObject } from '@atoll/core/encoding/json.js';
import { entityValue } from '@atoll/core/entity/entity-state.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import { rebuildFromLog } from '@atoll/core/entity/rebuild-from-log.js';
import { findGap } from '@atoll/core/retention/base-snapshot.js';
import type { ConflictRow, EventLog } from '../ports/event-log.js';
import { storedBaseSnapshot } from '../shard/decode-stored-state.js';

/** Events that one read computes a value from. More would delay the other requests of the process. */
const eventsMax = 5_000;

/**
 * The value of the entity in the region that deleted it, at that moment. Computed from the log, so all regions return the same.
 *
 * @returns `undefined` if the conflict is not about a delete, the entity did not exist, it has more than `eventsMax` events, or
 *   its base snapshot is later than the delete
 * @throws LogUnavailable
 */
export async function removedValue(
  log: Pick<EventLog, 'baseSnapshots' | 'entityEvents'>,
  type: EntityType,
  { entity, shard, low, high }: Pick<ConflictRow, 'entity' | 'shard' | 'low' | 'high'>,
): Promise<JsonObject | undefined> {
  const { state: start, known } = await storedBaseSnapshot(log, entity, type);
  const stored = await log.entityEvents(entity, shard, start.seen, eventsMax + 1);
  const events = stored.map(({ event }) => event);
  const deletion = events.find(
    ({ kind, dot }) => kind === 'delete' && (sameDot(dot, low) || sameDot(dot, high)),
  );
  if (deletion === undefined || events.length > eventsMax) return undefined;
  if (start.isOutdated || !covers(deletion.context, known)) return undefined;
  const before = events.filter(({ dot }) => includes(deletion.context, dot));
  if (findGap(before, { above: start.seen, limit: Infinity }, deletion.context)) return undefined;
  return entityValue(type, rebuildFromLog(type, before, start));
}

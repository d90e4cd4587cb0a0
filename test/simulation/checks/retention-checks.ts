import { dotKey, formatDot, type Dot } from '@atoll/core/clocks/dot.js';
import { decodeVector } from '@atoll/core/clocks/version-vector.js';
import type { JsonObject } from '@atoll/core/encoding/json.js';
import { entityKey, type EntityRef } from '@atoll/core/events/event.js';
import type { ShardCommit } from '@atoll/engine/ports/event-log.js';
import type { MemoryDatabase } from '@atoll/simulation/memory-database.js';
import { check } from './commit-checks.js';
import { deletedFrom } from './deleted-events.js';
import type { ObservedWorld } from './observed-world.js';

/** Marks follow each other no sooner than the rounds of retention do, by the fastest clock. */
const markMillisMin = 40;

/** What one call has deleted from a shard. */
export interface Deletion {
  readonly shard: number;
  readonly events: readonly Dot[];
  /** Their bases may have moved. */
  readonly entities: readonly EntityRef[];
}

/** Checks each deletion against the true time and the databases of all regions (PROTOCOL §16). */
export class RetentionChecks {
  /** By region and `formatDot`: when the region first stored the event. */
  private readonly storedMillis = new Map<string, number>();

  constructor(private readonly world: ObservedWorld) {}

  committed({ identity }: MemoryDatabase, { shard, events }: ShardCommit): void {
    for (const { event } of events) {
      const name = `${identity.region} ${formatDot(event.dot, shard)}`;
      if (!this.storedMillis.has(name)) this.storedMillis.set(name, this.world.clock.monotonicMillis());
    }
  }

  /**
   * A backup that is younger than the history can catch up, and the past of that time can be read. The shortest history has five
   * marks. Four follow after all regions have an event. A base also considers the events of the next mark.
   */
  checkDeletion(database: MemoryDatabase, { shard, events, entities }: Deletion): void {
    for (const dot of events) this.checkAge(database, { shard, dot, marks: 4 }, 'deletes');
    for (const key of entities.map(entityKey)) {
      const base = JSON.parse(database.bases.get(key)?.state ?? '{"known":{}}') as JsonObject;
      for (const [actor, seq] of decodeVector(base['known'])!) {
        const dot = { actor, seq };
        // An erasure ends the past at once.
        if (!database.shard(shard).erasures.has(dotKey(dot)))
          this.checkAge(database, { shard, dot, marks: 3 }, `ends the past of ${key} at`);
      }
    }
  }

  private checkAge(
    database: MemoryDatabase,
    { shard, dot, marks }: { readonly shard: number; readonly dot: Dot; readonly marks: number },
    action: string,
  ): void {
    const event = formatDot(dot, shard);
    const name = `§16: ${database.identity.region} ${action} ${event}`;
    for (const { identity } of this.world.databases) {
      const { region, actor } = identity;
      // Marks do not wait for a removed region. It returns with another actor, and may get old events only then.
      if (database.shard(shard).actors.removed.has(region) || actor !== `${region}~1`) continue;
      const storedMillis = this.storedMillis.get(`${region} ${event}`);
      check(storedMillis !== undefined, `${name}, which ${region} has never stored`);
      const ageMillis = this.world.clock.monotonicMillis() - storedMillis;
      check(
        ageMillis >= marks * markMillisMin,
        `${name}, which ${region} has stored only ${ageMillis.toFixed()} ms ago`,
      );
    }
  }
}

/** A region does not stop because it has deleted an event. The operator would give it a new actor, which hides that. */
export function checkLoss(database: MemoryDatabase, reason: string): void {
  check(
    !deletedFrom(database).events.has(/lacks (\S+),/.exec(reason)?.[1] ?? ''),
    `§16: ${database.identity.region} stops for an event that it has deleted: ${reason}`,
  );
}

/** `undefined` if each Kafka cluster has acknowledged the last events of each region. Fetching hides a publisher that is stuck. */
export function whyNotPublished({ databases, regions }: ObservedWorld): string | undefined {
  for (const { identity, shards } of databases)
    for (const [shard, { lastSeq, publishedOffsets }] of shards.entries())
      for (const cluster of regions) {
        const offset = publishedOffsets.get(cluster) ?? 0;
        if (offset < lastSeq)
          return `${identity.region} has published ${offset} of ${lastSeq} events of shard ${shard} to ${cluster}`;
      }
  return undefined;
}

import { dotKey } from '@atoll/core/clocks/dot.js';
import { canonicalText } from '@atoll/core/encoding/canonical-json.js';
import type { Json } from '@atoll/core/encoding/json.js';
import { parseJson } from '@atoll/core/encoding/parse-json.js';
import { evolve } from '@atoll/core/entity/evolve.js';
import {
  decodeEntity,
  emptyEntity,
  encodeEntity,
  type EntityState,
} from '@atoll/core/entity/entity-state.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import type { Event } from '@atoll/core/events/event.js';
import { replayLog } from './replay-log.js';

/** One entity in a region that applies events as they arrive. */
export interface Replica {
  readonly type: EntityType;
  readonly log: readonly Event[];
  readonly state: EntityState;
}

export function emptyReplica(type: EntityType): Replica {
  return { type, log: [], state: emptyEntity };
}

/** Applies one event. An event that the replica has already must change nothing. */
export function receive(replica: Replica, event: Event): Replica {
  const { type, state } = replica;
  const isKnown = replica.log.some(({ dot }) => dotKey(dot) === dotKey(event.dot));
  const log = isKnown ? replica.log : [...replica.log, event];
  return { type, log, state: evolve(type, state, event, replica.log) };
}

/** Encodes and decodes the state, as a restart does. */
export function restart({ state, ...replica }: Replica): Replica {
  const text = canonicalText(encodeEntity(state));
  return { ...replica, state: decodeEntity(parseJson(text) as Json) };
}

/** Computes the state again from the log. */
export function replay(replica: Replica): Replica {
  return { ...replica, state: replayLog(replica.type, replica.log) };
}

/** The stored form of the state. Equal states have equal bytes. */
export function storedBytes({ state }: Replica): string {
  return canonicalText(encodeEntity(state));
}

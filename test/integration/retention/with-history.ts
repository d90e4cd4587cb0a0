import type { Timing } from '@atoll/engine/ports/limits.js';
import { defineAtoll, type Atoll } from '@atoll/schema';

/** A day has one watermark. Watermarks stay an hour apart, so only `passDay` lets events grow older. */
export const timingOfTests = {
  historyDayMillis: 3_600_000,
  retentionCheckMillis: 500,
  mutationLogCleanMillis: 500,
  restartRecordMillis: 500,
} satisfies Partial<Timing>;

export const historyDays = 7;

/** For the module of a schema: sets the times of the region that loads it. */
export function withTiming(timing: Partial<Timing>): void {
  Object.assign(globalThis, { [Symbol.for('atoll.timing-of-tests')]: timing });
}

/** For the module of a schema: gives types a history, and shortens the times of the region that loads it. */
export function withHistory<S extends Atoll>(schema: S, types = Object.keys(schema.entities)): S {
  withTiming(timingOfTests);
  const entities = Object.entries(schema.entities).map(
    ([name, entity]) => [name, types.includes(name) ? { ...entity, historyDays } : entity] as const,
  );
  return defineAtoll({ entities: Object.fromEntries(entities) }) as S;
}

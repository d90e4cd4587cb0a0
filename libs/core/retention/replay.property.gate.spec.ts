import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { assertWithCoverage } from '@atoll/test/properties/assert-with-coverage.js';
import { commandsByDefinition } from '@atoll/test/properties/entity-definition.js';
import {
  historySteps,
  inRandomOrder,
  playHistory,
  randomBelow,
} from '@atoll/test/properties/entity-histories.js';
import { allPoliciesType, operationsOnFewFields } from '@atoll/test/properties/policy-definitions.js';
import { emptyReplica, receive, restart, storedBytes, type Replica } from '@atoll/test/properties/replica.js';
import { deleteRules } from '@atoll/test/properties/value-cases.js';
import { propertyRuns } from '@atoll/test/scenario-size.js';
import { dotKey } from '../clocks/dot.js';
import {
  covers,
  emptyVector,
  includes,
  union,
  withDot,
  type VersionVector,
} from '../clocks/version-vector.js';
import { isObject, type Json } from '../encoding/json.js';
import { entityValue } from '../entity/declared-fields.js';
import { emptyEntity, type EntityState } from '../entity/entity-state.js';
import type { EntityType } from '../entity/entity-type.js';
import type { Event } from '../events/event.js';
import { outlineOf, Replay } from './replay.js';

const runs = propertyRuns(1_200);

const histories = fc
  .tuple(
    deleteRules,
    operationsOnFewFields.chain((operation) =>
      historySteps(operation, { change: 8, delete: 2, retry: 4, differingRetry: 1, receive: 7 }),
    ),
  )
  .map(([onDelete, steps]) => {
    const type = allPoliciesType(onDelete);
    const someErasing = steps.map((step) =>
      step.kind === 'delete' ? { ...step, erases: step.origin > 9 } : step,
    );
    return { type, events: playHistory(type, someErasing) };
  });

const pageSizes = fc.constantFrom(1, 2, 3, 100);

const replicaWith = (type: EntityType, events: readonly Event[]): Replica =>
  events.reduce(receive, emptyReplica(type));

const versionOf = (events: readonly Event[]): VersionVector =>
  events.reduce((vector, { dot }) => withDot(vector, dot), emptyVector);

/**
 * Reads the log as the engine does, after a compaction has deleted the events of `start`.
 *
 * @returns the result, and its snapshots after each event
 */
function replayInPages(
  replica: Replica,
  {
    start = emptyEntity,
    upTo = replica.state.seen,
    limit,
  }: { start?: EntityState; upTo?: VersionVector; limit: number },
): { readonly replayed: Replica; readonly snapshots: readonly EntityState[] } {
  const { type, state } = replica;
  const log = replica.log.filter(({ dot }) => !includes(start.seen, dot));
  const stored = restart({ ...replica, state: start }).state;
  const replay = new Replay({ type, outline: outlineOf(state), start: stored, upTo });
  const [read, snapshots]: [Event[], EntityState[]] = [[], [start]];
  while (replay.wantedActors.length > 0) {
    const page = replay.wantedActors.flatMap((actor) =>
      log.filter(({ dot }) => dot.actor === actor && !includes(replay.state.seen, dot)).slice(0, limit),
    );
    read.push(...page);
    expect(new Set(read).size, 'no page has an event of an earlier page').toBe(read.length);
    const events = replay.addPage(page, limit);
    const missing = replay.missingAttempts(events).map(dotKey);
    const attempts = log.filter(({ dot }) => missing.includes(dotKey(dot)));
    expect(attempts.length, 'no attempt of the start is needed').toBe(missing.length);
    const known = new Map([...attempts, ...events].map((event) => [dotKey(event.dot), event]));
    for (const event of events) {
      replay.apply(event, known);
      snapshots.push(replay.snapshot);
    }
  }
  return { replayed: { ...replica, state: replay.state }, snapshots };
}

test('INV-4: with any page size, from any snapshot and up to any vector, a replay gives the bytes of applying the events', async () => {
  const met = { fromSnapshot: 0, heldBack: 0, withoutCauses: 0, erased: 0 };
  await assertWithCoverage(
    fc.property(histories, pageSizes, fc.nat(), ({ type, events }, limit, seed) => {
      const random = randomBelow(seed);
      const replica = replicaWith(type, inRandomOrder(events, seed));
      const erasures = events.filter(({ erasure }) => erasure !== undefined);
      const anyVector = (): VersionVector => versionOf(events.filter(() => random(3) > 0));

      const first = replayInPages(replica, { upTo: anyVector(), limit: 1 + random(4) });
      const unerased = events.filter(({ context }) => erasures.every(({ dot }) => includes(context, dot)));
      for (const { attempts } of commandsByDefinition(unerased))
        for (const { seen } of first.snapshots)
          expect(new Set(attempts.map(({ dot }) => includes(seen, dot))).size, 'no command is split').toBe(1);

      // No read goes back before an erasure.
      const start = first.snapshots[random(first.snapshots.length)] as EntityState;
      const upTo = [anyVector(), ...erasures.map(({ context, dot }) => withDot(context, dot))].reduce(
        (a, b) => union(a, b),
        start.seen,
      );
      const wanted = events.filter(({ dot }) => includes(upTo, dot));
      const withCauses = wanted.filter(({ context }) => covers(upTo, context));
      expect(storedBytes(replayInPages(replica, { start, upTo, limit }).replayed)).toBe(
        storedBytes(replicaWith(type, withCauses)),
      );

      const whole = replayInPages(replica, { start, limit });
      expect(storedBytes(whole.replayed)).toBe(storedBytes(replica));
      expect(whole.snapshots.at(-1)?.events, 'the last snapshot has all events').toBe(events.length);

      if (start.events > 0 && start.events < events.length) met.fromSnapshot += 1;
      if (first.snapshots.at(-1)?.events !== first.replayed.state.events) met.heldBack += 1;
      if (withCauses.length < wanted.length) met.withoutCauses += 1;
      if (erasures.length > 0) met.erased += 1;
    }),
    { numRuns: runs, met, above: runs / 50 },
  );
});

const wrongNumbers: readonly Json[] = [
  ...[0, 1, 2, 3, -1, 1.5, Number.MAX_SAFE_INTEGER, 1e300],
  ...['spare', '12345678901234567890', '', null, true, [], {}],
  ...[
    [1, 7],
    [2, -7],
    [3, Number.MAX_SAFE_INTEGER],
    [1, '-12345678901234567890'],
    [0, 1],
    [1, 0.5],
    [1, 'x'],
  ],
  { 'us~1': [1, 9], 'eu~1': [2, 9], 'ap~1': [99, 9] },
  [dotKey({ actor: 'us~1', seq: 1 }), dotKey({ actor: 'eu~1', seq: 2 }), dotKey({ actor: 'ap~1', seq: 99 })],
];

/** Changes, drops or invents some of the numbers that an event carries, as a faulty region can. */
function withWrongNumbers(event: Event, random: (below: number) => number): Event {
  const wrong = (json: Json | undefined): Json => {
    if (isObject(json) && random(4) > 0)
      return Object.fromEntries(Object.entries(json).map(([key, part]) => [key, wrong(part)]));
    if (Array.isArray(json) && random(2) > 0) return [1 + random(3), random(20)];
    return wrongNumbers[random(wrongNumbers.length)] as Json;
  };
  const { carried, deleteCount, ...rest } = event;
  const totals = random(2) === 0 ? carried : wrong(carried);
  const count = random(2) === 0 ? deleteCount : random(4);
  return {
    ...rest,
    ...(isObject(totals) && { carried: totals }),
    ...(count ? { deleteCount: count } : {}),
    changes: event.changes.map((one) => (random(2) === 0 ? one : { ...one, carried: wrong(one.carried) })),
  };
}

test('INV-14: wrong carried numbers never throw, and all replays of them agree', async () => {
  const met = { differingRegions: 0 };
  await assertWithCoverage(
    fc.property(histories, pageSizes, fc.nat(), ({ type, events: honest }, limit, seed) => {
      const random = randomBelow(seed);
      const events = honest.map((event) => withWrongNumbers(event, random));
      const [us, eu] = [seed, seed + 1].map((order) =>
        inRandomOrder(events, order).reduce((one, event) => restart(receive(one, event)), emptyReplica(type)),
      ) as [Replica, Replica];
      entityValue(type, us.state);
      if (storedBytes(us) !== storedBytes(eu)) met.differingRegions += 1;

      const { replayed, snapshots } = replayInPages(us, { limit: 1 + random(4) });
      const start = snapshots[random(snapshots.length)] as EntityState;
      expect(storedBytes(replayInPages(eu, { limit }).replayed)).toBe(storedBytes(replayed));
      expect(storedBytes(replayInPages(eu, { start, limit }).replayed)).toBe(storedBytes(replayed));
    }),
    { numRuns: runs, met, above: runs / 100 },
  );
});

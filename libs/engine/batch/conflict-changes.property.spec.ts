import fc from 'fast-check';
import { expect, test } from 'vitest';
import { dotKey } from '@atoll/core/clocks/dot.js';
import {
  covers,
  emptyVector,
  includes,
  withDot,
  type VersionVector,
} from '@atoll/core/clocks/version-vector.js';
import { conflictKeyText } from '@atoll/core/conflicts/conflicts.js';
import { withoutLongValues } from '@atoll/core/conflicts/long-values.js';
import { resolvedBy } from '@atoll/core/conflicts/resolutions.js';
import type { TrackedConflict } from '@atoll/core/conflicts/resolution-tracker.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import { rebuildFromLog } from '@atoll/core/entity/rebuild-from-log.js';
import type { Event } from '@atoll/core/events/event.js';
import { testHashing } from '@atoll/simulation/memory-auth.js';
import { conflictsByDefinition } from '@atoll/test/properties/entity-definition.js';
import {
  attemptsAmong,
  historySteps,
  playHistory,
  randomBelow,
  sampleEntity,
} from '@atoll/test/properties/entity-histories.js';
import { allPoliciesType, operationsOnFewFields } from '@atoll/test/properties/policy-definitions.js';
import { propertyRuns } from '@atoll/test/scenario-size.js';
import {
  applyPrepared,
  eventsToCompare,
  findConflictsAgain,
  mayChangeConflicts,
  type ConflictChanges,
  type HistoryRequest,
} from './conflict-changes.js';

const runs = propertyRuns(2_000);

/** The log and the conflicts of one entity in one region. */
class Region {
  events: readonly Event[] = [];
  readonly conflicts = new Map<string, TrackedConflict>();

  constructor(
    private readonly type: EntityType,
    private readonly pairsMax: number,
    /** Whether events are compared without their long values. Here, all values count as long. */
    private readonly areShort = false,
  ) {}

  get seen(): VersionVector {
    return vectorOf(this.events);
  }

  /** Events that the region has not applied yet, in one of their causal orders. */
  next(from: readonly Event[], random: (below: number) => number): readonly Event[] {
    const next: Event[] = [];
    let { seen } = this;
    for (const event of from) {
      if (includes(seen, event.dot) || !covers(seen, event.context) || random(3) === 0) continue;
      next.push(event);
      seen = withDot(seen, event.dot);
    }
    return next;
  }

  apply(added: readonly Event[]): void {
    const changes = this.changesBy(added);
    if (changes) this.change(changes);
    this.events = [...this.events, ...added];
  }

  /** Applies events whose conflicts were found before the region created others. */
  applyPrepared(added: readonly Event[], created: readonly Event[]): void {
    const { seen: through, type, pairsMax } = this;
    const [first] = created;
    const ownActor = first?.dot.actor ?? '';
    const changes = this.changesBy(added);
    const whole = new Map([...this.events, ...added].map((event) => [dotKey(event.dot), event]));
    for (const event of created) this.apply([event]);
    if (!changes) return this.apply(added);
    const { compared, found, withdrawn, resolved } = changes;
    const prepared = {
      shard: 0,
      through,
      found,
      withdrawn,
      resolved,
      added: new Set(added.map(({ dot }) => dotKey(dot))),
      compareWith: eventsToCompare(compared, ownActor).map(({ dot }) => whole.get(dotKey(dot))!),
    };
    const { attempts } = rebuildFromLog(type, [...this.events, ...added]);
    const input = { ...this.subject, ownActor, attempts, finalResolvers: emptyVector, pairsMax };
    const all = this.answer(applyPrepared(input, prepared), this.events);
    if (!all) throw new Error('only the region itself has created events meanwhile');
    this.change(all);
    this.events = [...this.events, ...added];
  }

  private changesBy(added: readonly Event[]) {
    const { type, events, conflicts, pairsMax } = this;
    const state = rebuildFromLog(type, events);
    const summary = { isOpen: true, sides: [], resolvers: emptyVector };
    const before = conflicts.size > 0 ? { ...state, conflicts: summary } : state;
    if (!mayChangeConflicts(type, before, added)) return undefined;
    const { attempts } = state;
    const compared = added.map((event) => this.shorten(event));
    const input = { ...this.subject, added: compared, attempts, finalResolvers: emptyVector, pairsMax };
    return this.answer(
      findConflictsAgain(input),
      events.map((event) => this.shorten(event)),
      [...events, ...added],
    );
  }

  private shorten(event: Event): Event {
    if (!this.areShort) return event;
    return withoutLongValues(this.type, event, { digest: testHashing.sha256OfText, lengthMax: 0 });
  }

  private get subject() {
    return { type: this.type, entity: sampleEntity, shard: 0, hashing: testHashing, nowMillis: 0 };
  }

  /** @param history the applied events, as they are compared @param stored all events with their values */
  private answer<T>(
    steps: Generator<HistoryRequest | undefined, T, unknown>,
    history: readonly Event[],
    stored = history,
  ): T {
    const answerTo = (request: HistoryRequest): unknown => {
      if (request.kind === 'events') return history.filter(({ dot }) => !includes(request.above, dot));
      if (request.kind === 'event') return stored.find(({ dot }) => dotKey(dot) === dotKey(request.dot));
      return [...this.conflicts.values()];
    };
    let step = steps.next();
    while (!step.done) step = steps.next(step.value && answerTo(step.value));
    return step.value;
  }

  private change({ found, withdrawn, resolved }: ConflictChanges): void {
    for (const id of withdrawn) this.conflicts.delete(id);
    for (const conflict of [...found, ...resolved]) this.conflicts.set(conflict.id, conflict);
  }

  expectDefinition(): void {
    const found = [...this.conflicts.values()].map(({ id, resolutions }) => {
      const resolver = resolvedBy(resolutions);
      return `${id} ${resolver ? dotKey(resolver) : 'open'}`;
    });
    const expected = conflictsByDefinition(this.type, this.events, this.pairsMax).map((pair) => {
      const text = testHashing.utf8(conflictKeyText(pair, 0));
      return `${testHashing.sha256Hex(text).slice(0, 32)} ${pair.resolvedBy ? dotKey(pair.resolvedBy) : 'open'}`;
    });
    expect(found.sort()).toEqual(expected.sort());
  }
}

function vectorOf(events: readonly Event[]): VersionVector {
  return events.reduce((vector, { dot }) => withDot(vector, dot), emptyVector);
}

/** The number of pairs per event, and whether long values are left out. */
const comparisons = fc.tuple(fc.constantFrom(1, 2, Infinity), fc.boolean());

for (const onDelete of ['update-wins', 'delete-wins'] as const) {
  const type = allPoliciesType(onDelete);
  const histories = operationsOnFewFields
    .chain((operation) => historySteps(operation, { change: 9, delete: 1, retry: 2, receive: 5 }, 30))
    .map((steps) => playHistory(type, steps));

  test(`INV-7: ${onDelete}: finds the conflicts of the definition for many events at once`, () => {
    fc.assert(
      fc.property(histories, fc.nat(), comparisons, (events, seed, [pairsMax, areShort]) => {
        const random = randomBelow(seed);
        const region = new Region(type, pairsMax, areShort);
        while (region.events.length < events.length) region.apply(region.next(events, random));
        region.expectDefinition();
      }),
      { numRuns: runs },
    );
  });

  test(`INV-7: ${onDelete}: finds them also while the region creates events`, () => {
    let compared = 0;
    fc.assert(
      fc.property(histories, fc.nat(), comparisons, (events, seed, [pairsMax, areShort]) => {
        const random = randomBelow(seed);
        const first = events[random(events.length)];
        if (!first) return;
        const region = new Region(type, pairsMax, areShort);
        region.apply(events.filter(({ dot }) => includes(first.context, dot)));
        const others = events.filter(({ dot }) => dot.actor !== first.dot.actor);
        const added = region.next(others, random);
        const created: Event[] = [];
        let { seen } = region;
        for (const event of events) {
          if (event.dot.actor !== first.dot.actor || includes(seen, event.dot)) continue;
          // It has received more, or it knows the command already.
          if (!covers(seen, event.context) || attemptsAmong([...added, event], event).length > 0) break;
          created.push(event);
          seen = withDot(seen, event.dot);
        }
        region.applyPrepared(added, created);
        region.expectDefinition();
        if (added.length > 0 && created.length > 0) compared += 1;
      }),
      { numRuns: runs },
    );
    expect(compared).toBeGreaterThan(runs / 4);
  });
}

import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { applyUpdate, Doc, encodeStateAsUpdate, type Item } from 'yjs';
import { inRandomOrder, randomBelow } from '@atoll/test/properties/entity-histories.js';
import { dotOf, entityTypeOf, eventOf } from '@atoll/test/properties/make-event.js';
import {
  emptyReplica,
  receive,
  replay,
  restart,
  storedBytes,
  type Replica,
} from '@atoll/test/properties/replica.js';
import { inFullSize, propertyRuns } from '@atoll/test/scenario-size.js';
import { decodeBase64, encodeBase64 } from '../../encoding/base64.js';
import type { Json } from '../../encoding/json.js';
import { decideChange } from '../../entity/decide-change.js';
import { entityValue } from '../../entity/declared-fields.js';
import type { Event } from '../../events/event.js';
import { text } from '../policies.js';
import type { TextState } from './text-state.js';
import type { TextChange } from './text-update.js';

const runs = propertyRuns(1_000);

/**
 * A run of characters with arbitrary origins: each number selects one of the region's characters, modulo
 * their count.
 */
interface Run {
  readonly left: number | undefined;
  readonly right: number | undefined;
  readonly length: number;
  readonly isDeleted: boolean;
}

type Step =
  | {
      readonly kind: 'type';
      readonly at: number;
      readonly client: number;
      readonly runs: readonly Run[];
      /** Selects the faults of the region: whether it accepts invalid updates and understates its context. */
      readonly fault: number;
    }
  | { readonly kind: 'send'; readonly from: number; readonly to: number };

const neighbour = fc.option(fc.nat(40), { nil: undefined, freq: 4 });
const run = fc.record<Run>({
  left: neighbour,
  right: neighbour,
  length: fc.integer({ min: 1, max: 3 }),
  isDeleted: fc.integer({ min: 0, max: 5 }).map((n) => n === 0),
});
const steps: fc.Arbitrary<readonly Step[]> = fc.array(
  fc.oneof(
    {
      weight: 7,
      arbitrary: fc.record({
        kind: fc.constant('type' as const),
        at: fc.nat(2),
        client: fc.nat(1),
        runs: fc.array(run, { minLength: 1, maxLength: 2 }),
        fault: fc.nat(11),
      }),
    },
    {
      weight: 2,
      arbitrary: fc.record({ kind: fc.constant('send' as const), from: fc.nat(2), to: fc.nat(2) }),
    },
  ),
  { minLength: 4, maxLength: 30, size: 'max' },
);

const type = entityTypeOf({ body: text() });
const regions = ['eu', 'us', 'ap'] as const;

interface Id {
  readonly client: number;
  readonly clock: number;
}

interface RunResult {
  readonly events: readonly Event[];
  readonly accepted: number;
  readonly rejected: number;
  readonly forged: number;
}

/**
 * Sends the updates of hostile clients to the regions.
 *
 * @param isFaulty lets regions accept some updates that they should reject
 */
function runSteps(list: readonly Step[], isFaulty: boolean): RunResult {
  const first = changeEvent('eu:1', emptyReplica(type), { update: encodeBase64(firstUpdate) });
  const begun = receive(emptyReplica(type), first);
  const replica: Replica[] = [begun, begun, begun];
  const events = [first];
  const count = { accepted: 0, rejected: 0, forged: 0 };
  for (const step of list) {
    if (step.kind === 'send') {
      replica[step.to] = (replica[step.from] as Replica).log.reduce(receive, replica[step.to] as Replica);
      continue;
    }
    const region = replica[step.at] as Replica;
    const update = updateOf(step, region);
    const { seen } = region.state;
    const actor = `${regions[step.at]}~1`;
    const dot = `${regions[step.at]}:${(seen.get(actor) ?? 0) + 1}`;
    const decided = decideUpdate(region, dot, update);
    const { isForked } = (region.state.fields.get('body:text') as TextState).content;
    if (!isForked && !isFaulty) expect(decided.kind === 'accepted').toBe(isPlaced(region.log, update));
    count[decided.kind] += 1;
    const isForged = decided.kind === 'rejected' && isFaulty && step.fault % 3 === 0;
    if (isForged) count.forged += 1;
    if (decided.kind === 'rejected' && !isForged) continue;
    const change = decided.kind === 'rejected' ? { update } : decided.change;
    const context = isFaulty && step.fault > 8 ? new Map([['eu~1', 1], ...ownOf(seen, actor)]) : seen;
    const event = { ...changeEvent(dot, region, change), context };
    events.push(event);
    replica[step.at] = receive(region, event);
  }
  return { events, ...count };
}

function ownOf(seen: ReadonlyMap<string, number>, actor: string): readonly (readonly [string, number])[] {
  const own = seen.get(actor);
  return own === undefined ? [] : [[actor, own]];
}

function changeEvent(dot: string, { state, log }: Replica, change: Json): Event {
  const event = eventOf(dot, { changes: [['body:text', change]], wallMillis: log.length + 1 });
  return { ...event, context: state.seen };
}

function decideUpdate(
  { state }: Replica,
  dot: string,
  update: string,
): { kind: 'accepted'; change: Json } | { kind: 'rejected'; code: string } {
  const { actor, seq } = dotOf(dot);
  const decided = decideChange(
    type,
    state,
    { kind: 'update', operations: [{ field: 'body', op: 'update', update }], hasObserved: false },
    { dot: { actor, seq }, time: { wallMillis: seq, counter: 0, actor }, context: state.seen },
  );
  return decided.kind === 'rejected'
    ? decided
    : { kind: 'accepted', change: decided.changes[0]?.change as Json };
}

const rootBytes = [1, 4, ...new TextEncoder().encode('text')];
const firstUpdate = Uint8Array.from([1, 1, 1, 0, 4, ...rootBytes, 3, 0x61, 0x62, 0x63, 0]);

/** Each region has two clients of its own. All numbers are below 128, so each is one byte. */
function updateOf({ at, client: which, runs }: Step & { kind: 'type' }, { log }: Replica): string {
  const client = 10 * (at + 1) + which;
  const ids = log.flatMap(updatesOf).flatMap(({ items }) => items.flatMap(idsOf));
  let clock = ids.filter((id) => id.client === client).length;
  const bytes = [1, runs.length, client, clock];
  for (const { left, right, length, isDeleted } of runs) {
    const origin = left === undefined ? undefined : ids[left % ids.length];
    const rightOrigin = right === undefined ? undefined : ids[right % ids.length];
    bytes.push((isDeleted ? 1 : 4) | (origin ? 0x80 : 0) | (rightOrigin ? 0x40 : 0));
    for (const id of [origin, rightOrigin]) if (id) bytes.push(id.client, id.clock);
    if (!origin && !rightOrigin) bytes.push(...rootBytes);
    bytes.push(length);
    if (!isDeleted) bytes.push(...Array.from({ length }, (_, n) => 0x41 + ((client + clock + n) % 26)));
    ids.push(...idsOf({ id: { client, clock }, length }));
    clock += length;
  }
  return encodeBase64(Uint8Array.from([...bytes, 0]));
}

function idsOf({ id, length }: { readonly id: Id; readonly length: number }): readonly Id[] {
  return Array.from({ length }, (_, n) => ({ client: id.client, clock: id.clock + n }));
}

function updatesOf({ changes }: Event): readonly TextChange['update'][] {
  return changes.map(({ change }) => (text().readChange(change) as TextChange).update);
}

/**
 * The definition of a correctly placed update: for each character, no character that its origins refer to,
 * directly or transitively, lies between the origins.
 */
function isPlaced(log: readonly Event[], update: string): boolean {
  const doc = new Doc();
  for (const { bytes } of log.flatMap(updatesOf)) applyUpdate(doc, bytes);
  const before = idsIn(doc);
  applyUpdate(doc, decodeBase64(update) as Uint8Array);
  const neighbours = neighboursIn(doc);
  const order = idsIn(doc);
  return order.every((id) => {
    if (before.includes(id)) return true;
    const [left, right] = neighbours.get(id) ?? [];
    const from = left === undefined ? 0 : order.indexOf(left) + 1;
    const to = right === undefined ? order.length : order.indexOf(right);
    const known = new Set<string>();
    const look = [left, right];
    for (let next = look.pop(); look.length > 0 || next !== undefined; next = look.pop()) {
      if (next === undefined || known.has(next)) continue;
      known.add(next);
      look.push(...(neighbours.get(next) ?? []));
    }
    return from <= to && !order.slice(from, to).some((between) => known.has(between));
  });
}

function itemsIn(doc: Doc): readonly Item[] {
  const items: Item[] = [];
  for (let item = doc.getText('text')._start; item !== null; item = item.right) items.push(item);
  return items;
}

const nameOf = ({ client, clock }: Id): string => `${client}:${clock}`;

function idsIn(doc: Doc): readonly string[] {
  return itemsIn(doc).flatMap((item) => idsOf(item).map(nameOf));
}

function neighboursIn(doc: Doc): ReadonlyMap<string, readonly (string | undefined)[]> {
  const found = new Map<string, readonly (string | undefined)[]>();
  for (const item of itemsIn(doc)) {
    const right = item.rightOrigin ? nameOf(item.rightOrigin) : undefined;
    idsOf(item).forEach((id, at) => {
      const first = item.origin ? nameOf(item.origin) : undefined;
      found.set(nameOf(id), [at === 0 ? first : nameOf({ ...id, clock: id.clock - 1 }), right]);
    });
  }
  return found;
}

/** The bytes that a region stores after receiving the events in one random causal order, with restarts. */
function bytesAfter(events: readonly Event[], seed: number): string {
  const random = randomBelow(seed);
  let replica = emptyReplica(type);
  for (const event of inRandomOrder(events, seed)) {
    replica = receive(replica, event);
    if (random(5) === 0) replica = restart(replica);
  }
  expect(entityValue(type, restart(replica).state)).toEqual(entityValue(type, replica.state));
  expect(storedBytes(replay(replica))).toBe(storedBytes(replica));
  return storedBytes(replica);
}

function expectConvergence(events: readonly Event[], seed: number): void {
  const all = [seed, seed + 1, seed + 2].map((one) => bytesAfter(events, one));
  expect(new Set(all).size).toBe(1);
}

test('INV-4: exactly the updates with misplaced items are rejected, and accepted ones converge in any order', async () => {
  const met = { accepted: 0, rejected: 0 };
  await fc.assert(
    fc.property(steps, fc.nat(), (list, seed) => {
      const { events, accepted, rejected } = runSteps(list, false);
      expectConvergence(events, seed);
      met.accepted += accepted;
      met.rejected += rejected;
    }),
    { numRuns: runs },
  );
  inFullSize(() =>
    expect(Math.min(met.accepted, met.rejected), JSON.stringify(met)).toBeGreaterThan(2 * runs),
  );
});

test('INV-4: updates that a faulty region accepted converge in any order', async () => {
  let forged = 0;
  await fc.assert(
    fc.property(steps, fc.nat(), (list, seed) => {
      const result = runSteps(list, true);
      expectConvergence(result.events, seed);
      forged += result.forged;
    }),
    { numRuns: 400 },
  );
  inFullSize(() => expect(forged).toBeGreaterThan(400));
});

const pair = { client: fc.nat(2), other: fc.nat(2) };
const honestStep = fc.oneof(
  {
    weight: 6,
    arbitrary: fc.record({
      ...pair,
      kind: fc.constant('type' as const),
      index: fc.nat(12),
      remove: fc.nat(2),
      length: fc.nat(3),
    }),
  },
  { weight: 3, arbitrary: fc.record({ ...pair, kind: fc.constant('send' as const) }) },
  { weight: 2, arbitrary: fc.record({ ...pair, kind: fc.constant('read' as const) }) },
  { weight: 1, arbitrary: fc.record({ ...pair, kind: fc.constant('meet' as const) }) },
);

test('updates of honest yjs clients are always accepted, however stale their documents are', async () => {
  let sent = 0;
  await fc.assert(
    fc.property(fc.array(honestStep, { minLength: 5, maxLength: 40, size: 'max' }), (list) => {
      const clients = [2, 3, 4].map(openedBy);
      const begun = changeEvent('eu:1', emptyReplica(type), { update: encodeBase64(firstUpdate) });
      let region = receive(emptyReplica(type), begun);
      const send = (from: Doc): void => {
        const dot = `eu:${region.log.length + 1}`;
        const decided = decideUpdate(region, dot, encodeBase64(encodeStateAsUpdate(from)));
        expect(decided).toMatchObject({ kind: 'accepted' });
        if (decided.kind === 'rejected') return;
        region = receive(region, changeEvent(dot, region, decided.change));
        sent += 1;
      };
      for (const step of list) {
        const doc = clients[step.client] as Doc;
        if (step.kind === 'send') send(doc);
        else if (step.kind === 'read') applyUpdate(doc, contentOf(region));
        else if (step.kind === 'meet') applyUpdate(doc, encodeStateAsUpdate(clients[step.other] as Doc));
        else typeInto(doc, step);
      }
      clients.forEach(send);
      clients.forEach((doc) => applyUpdate(doc, contentOf(region)));
      const shown = entityValue(type, region.state)?.body;
      for (const doc of clients) expect(doc.getText('text').toJSON()).toBe(shown);
    }),
    { numRuns: runs },
  );
  inFullSize(() => expect(sent).toBeGreaterThan(5 * runs));
});

function openedBy(clientID: number): Doc {
  const doc = new Doc();
  applyUpdate(doc, firstUpdate);
  doc.clientID = clientID;
  return doc;
}

function contentOf({ state }: Replica): Uint8Array {
  return (state.fields.get('body:text') as TextState).content.bytes;
}

function typeInto(doc: Doc, edit: { index: number; remove: number; length: number }): void {
  const root = doc.getText('text');
  doc.transact(() => {
    const from = Math.min(edit.index, root.length);
    root.delete(from, Math.min(edit.remove, root.length - from));
    root.insert(from, 'xyz'.slice(0, edit.length));
  });
}

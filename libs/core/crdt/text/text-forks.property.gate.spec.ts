import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { inRandomOrder } from '@atoll/test/properties/entity-histories.js';
import { emptyReplica, receive, replay, restart, storedBytes } from '@atoll/test/properties/replica.js';
import { scenario } from '@atoll/test/properties/scenario.js';
import { many, runsOf, scattered, typed, type Id } from '@atoll/test/properties/text-updates.js';
import { inFullSize, propertyRuns } from '@atoll/test/scenario-size.js';
import type { TextState } from './text-state.js';
import { text } from './text.js';

const region = fc.constantFrom('eu', 'us', 'ap');
const step = fc.record({
  kind: fc.constantFrom('type', 'type', 'type', 'type', 'forge', 'forge', 'delete', 'send'),
  at: region,
  to: region,
  client: fc.integer({ min: 1, max: 3 }),
  place: fc.nat(),
  otherPlace: fc.nat(),
  characters: fc.constantFrom('a', 'ab', 'bab', '😀', '😁', 'a😀', '\ufffd', undefined),
});

/** The ids of the characters in the order of the text, deleted ones included. */
function idsOf({ content }: TextState): readonly Id[] {
  const ids: Id[] = [];
  for (let item = content.document.getText('text')._start; item; item = item.right) {
    const { client, clock } = item.id;
    ids.push(...many(item.length, (at): Id => [client, clock + at]));
  }
  return ids;
}

test('INV-4: a text whose client ids write in all regions at once has one state after any order', async () => {
  const runs = propertyRuns(1_000);
  let forked = 0;
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 25, size: 'max' }), fc.nat(), (steps, seed) => {
      const regions = scenario(text()).write('eu', typed(1, 'x😀y')).heal();
      for (const { kind, at, to, client, place, otherPlace, characters } of steps) {
        const ids = idsOf(regions.stateAt(at) as TextState);
        const index = place % (ids.length + 1);
        const [left, right] = [ids[index - 1], ids[kind === 'forge' ? otherPlace % ids.length : index]];
        const clock = ids.filter(([other]) => other === client).length;
        if (kind === 'send') regions.send(at, to);
        else if (kind === 'delete' && left)
          regions.write(
            at,
            scattered(left[0], 1, () => left[1]),
          );
        else
          regions.write(
            at,
            runsOf([client, clock], [{ left, right, ...(characters && { text: characters }) }]),
          );
      }
      const events = regions.heal().logAt('eu');
      const empty = emptyReplica(regions.type);
      const one = inRandomOrder(events, seed).reduce(receive, empty);
      const other = inRandomOrder(events, seed + 1).reduce(
        (last, event) => restart(receive(last, event)),
        empty,
      );
      expect(storedBytes(other)).toBe(storedBytes(one));
      expect(storedBytes(replay(one))).toBe(storedBytes(one));
      expect((regions.valueAt('eu') as string).isWellFormed()).toBe(true);
      for (const at of ['us', 'ap'] as const) expect(regions.valueAt(at)).toBe(regions.valueAt('eu'));
      if (storedBytes(one).includes('isForked')) forked += 1;
    }),
    { numRuns: runs },
  );
  inFullSize(() => expect(forked).toBeGreaterThan(runs / 4));
});

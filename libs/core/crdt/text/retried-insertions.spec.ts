import { describe, expect, it } from 'vitest';
import { applyUpdate, Doc, encodeStateAsUpdate } from 'yjs';
import { inRandomOrder } from '@atoll/test/properties/entity-histories.js';
import { emptyReplica, receive, restart, storedBytes } from '@atoll/test/properties/replica.js';
import { scenario, type RegionName, type Scenario } from '@atoll/test/properties/scenario.js';
import { typed } from '@atoll/test/properties/text-updates.js';
import { emptyVector } from '../../clocks/version-vector.js';
import { encodeBase64 } from '../../encoding/base64.js';
import type { Json } from '../../encoding/json.js';
import { entityValue } from '../../entity/declared-fields.js';
import type { Event } from '../../events/event.js';
import { addWinsMap } from '../collections/add-wins-map.js';
import type { Operation } from '../policy.js';
import type { TextState } from './text-state.js';
import { text } from './text.js';

const splice = (index: number, remove: number, insert: string): Operation => ({
  op: 'splice',
  index,
  delete: remove,
  insert,
});
const at = (then: Operation): Operation => ({ op: 'at', key: 'a', then });
const removeKey = { op: 'remove', key: 'a' };
const retried = { as: 'retried' };

/** One command that inserts what the text of its region is missing. */
function setWhole(regions: Scenario, region: RegionName, value: string): Scenario {
  const operation = { op: 'set', value, basedOn: regions.valueAt(region) ?? null };
  return regions.write(region, operation, { observed: 'all', ...retried });
}

/** A Yjs client loads the text of a region, deletes some characters, and sends its whole document. */
function resent(regions: Scenario, region: RegionName, index = 0, remove = 0): Operation {
  const doc = new Doc();
  applyUpdate(doc, (regions.stateAt(region) as TextState).content.bytes);
  doc.getText('text').delete(index, remove);
  return { op: 'update', update: encodeBase64(encodeStateAsUpdate(doc)) };
}

/** Expects one state with this value after many causal orders, with a restart after each event. */
function expectInAnyOrder(
  regions: Scenario,
  value: Json | undefined,
  alter = (event: Event): Event => event,
): void {
  const events = regions.heal().logAt('eu').map(alter);
  const replicas = Array.from({ length: 20 }, (_, seed) =>
    inRandomOrder(events, seed).reduce(
      (last, event) => restart(receive(last, event)),
      emptyReplica(regions.type),
    ),
  );
  for (const { state } of replicas) expect(entityValue(regions.type, state)?.it).toEqual(value);
  expect(new Set(replicas.map(storedBytes)).size).toBe(1);
}

describe('a retried splice', () => {
  it('shows only the characters of its latest attempt', () => {
    const regions = scenario(text())
      .write('eu', splice(0, 0, 'ab'))
      .heal();
    regions.write('us', splice(0, 0, 'c'));
    for (const region of ['eu', 'ap', 'us'] as const) regions.write(region, splice(2, 0, '-'), retried);
    expectInAnyOrder(regions, 'ca-b');
  });

  it('loses the characters that were deleted in any attempt, before or after the attempts meet', () => {
    const regions = scenario(text());
    for (const region of ['eu', 'us', 'ap'] as const) regions.write(region, splice(0, 0, 'abcd'), retried);
    regions.write('eu', splice(0, 1, '')).write('us', splice(2, 1, ''));
    expectInAnyOrder(regions, 'bd');
  });

  it('is matched with the splice at the same position of its command', () => {
    const regions = scenario(text());
    for (const region of ['eu', 'us'] as const)
      regions.write(region, [splice(0, 0, 'ab'), splice(2, 0, 'ab'), splice(0, 1, '')], retried);
    expectInAnyOrder(regions.write('eu', splice(2, 1, '')), 'ba');
  });

  it('keeps the characters of another command with the same mutation id', () => {
    const regions = scenario(text())
      .write('eu', splice(0, 0, '-'))
      .heal();
    regions.write('eu', splice(0, 0, 'tea'), retried).write('us', splice(1, 0, 'pot'), retried);
    expectInAnyOrder(regions, 'tea-pot', (event) => ({
      ...event,
      mutation: { ...event.mutation, digest: event.dot.actor },
    }));
  });

  it('INV-4: converges if a faulty region deletes characters of an attempt that its context omits', () => {
    const regions = scenario(text())
      .write('eu', splice(0, 0, 'abc'), retried)
      .send('eu', 'ap');
    regions.write('us', splice(0, 0, 'abc'), retried).write('ap', splice(1, 1, ''));
    expectInAnyOrder(regions, 'ac', (event) => ({ ...event, context: emptyVector }));
  });

  it('stays if only its other attempt had missed a delete, under delete-wins', () => {
    const regions = scenario(text(), 'delete-wins')
      .write('eu', splice(0, 0, 'old'))
      .heal()
      .delete('eu');
    regions.write('eu', splice(0, 0, 'new'), retried).write('us', splice(0, 0, 'new'), retried);
    expectInAnyOrder(regions, 'new');
  });

  it('is erased with all attempts that had not seen the erasure', () => {
    const regions = scenario(text())
      .write('us', splice(0, 0, 'tea'), retried)
      .delete('eu');
    regions.write('eu', splice(0, 0, 'tea'), retried).write('ap', splice(0, 0, 'tea'), retried);
    expectInAnyOrder(regions, 'tea', (event) =>
      event.kind === 'delete' ? { ...event, erasure: '' } : event,
    );
  });
});

describe('a retried whole text whose attempts insert different characters', () => {
  it('shows those of the latest attempt, without what was deleted in an equal one', () => {
    const regions = scenario(text()).write('us', splice(0, 0, 'te'));
    for (const region of ['eu', 'us', 'ap'] as const) setWhole(regions, region, 'teapot');
    regions.write('eu', splice(5, 1, '')).write('us', splice(0, 3, ''));
    expectInAnyOrder(regions, 'teapo');
  });

  it('is removed by a delete that had seen any attempt', () => {
    const regions = scenario(text()).write('us', splice(0, 0, 'tea'));
    setWhole(regions, 'us', 'teapot').delete('us');
    expectInAnyOrder(setWhole(regions, 'eu', 'teapot'), undefined);
  });
});

describe('a removal of a text', () => {
  it('deletes the characters that it had seen, and keeps later ones of the same region', () => {
    const regions = scenario(text())
      .write('us', splice(0, 0, 'tea'))
      .send('us', 'eu');
    expectInAnyOrder(regions.write('us', splice(3, 0, 'pot')).delete('eu'), 'pot');
  });

  it('does the same for the key of a map', () => {
    const regions = scenario(addWinsMap(text()))
      .write('us', at(splice(0, 0, 'tea')))
      .send('us', 'eu');
    expectInAnyOrder(regions.write('us', at(splice(3, 0, 'pot'))).write('eu', removeKey), { a: 'pot' });
  });

  it('removes the attempts of a splice that it had not seen', () => {
    const regions = scenario(addWinsMap(text())).write('us', at(splice(0, 0, 'tea')), retried);
    expectInAnyOrder(regions.write('us', removeKey).write('eu', at(splice(0, 0, 'tea')), retried), {});
  });

  it('keeps what its own retried command inserts afterwards', () => {
    const regions = scenario(addWinsMap(text()))
      .write('us', at(splice(0, 0, 'old')))
      .heal();
    for (const region of ['us', 'eu'] as const)
      regions.write(region, [at(splice(0, 0, 'new')), removeKey, at(splice(0, 0, 'new'))], retried);
    expectInAnyOrder(regions, { a: 'new' });
  });

  it.each(['update-wins', 'delete-wins'] as const)(
    'keeps what followed one attempt of a delete: %s',
    (rule) => {
      const regions = scenario(text(), rule)
        .write('us', splice(0, 0, 'old'))
        .heal();
      regions
        .delete('us', retried)
        .delete('eu', retried)
        .write('eu', splice(0, 0, 'new'));
      expectInAnyOrder(regions, 'new');
    },
  );
});

describe('the update of a Yjs client', () => {
  it('has no linked attempts, whether its characters are new or those of a splice', () => {
    const regions = scenario(text())
      .write('eu', splice(0, 0, 'pot'))
      .heal();
    const document = resent(regions, 'eu');
    for (const region of ['eu', 'us'] as const)
      regions.write(region, document, retried).write(region, typed(1, 'tea'), { as: 'typed' });
    expectInAnyOrder(regions, 'teapot');
  });

  /** us shows the second of three attempts. */
  function threeAttempts(): Scenario {
    const regions = scenario(text());
    for (const region of ['eu', 'us', 'ap'] as const) regions.write(region, splice(0, 0, 'abc'), retried);
    return regions.send('eu', 'us');
  }

  it('deletes in all attempts what it deletes in the shown one, but not what it sends back of a hidden one', () => {
    const regions = threeAttempts();
    expectInAnyOrder(regions.write('us', resent(regions, 'us', 1, 1)), 'ac');
  });

  it('deletes in all attempts what it had observed, after the region has hidden that attempt', () => {
    const regions = threeAttempts();
    const [document, observed] = [resent(regions, 'us', 1, 1), regions.versionAt('us')];
    expectInAnyOrder(regions.heal().write('us', document, { observed }), 'ac');
  });

  it('deletes in all attempts what its region shows, also if it names an older version', () => {
    const regions = threeAttempts();
    expectInAnyOrder(regions.write('eu', resent(regions, 'eu', 1, 1), { observed: 'nothing' }), 'ac');
  });
});

import { describe, expect, it } from 'vitest';
import { sized } from '../scenario-size.js';
import { explore, follow } from './explore.js';
import { JoinModel, joinRules, type JoinBounds, type JoinRules } from './join-model.js';

const statesMax = 5_000_000;

const once: JoinBounds = { restores: ['eu'], writers: ['us~1', 'eu~1', 'eu~2'] };
const twice: JoinBounds = { restores: ['eu', 'eu'], writers: ['eu~1'] };
const twoRegions: JoinBounds = { restores: ['eu', 'ap'], writers: ['eu~1'] };
const twiceWithWrites: JoinBounds = { ...twice, writers: ['eu~1', 'eu~2'] };
const twoRegionsWithWrites: JoinBounds = { ...twoRegions, writers: ['eu~1', 'ap~1'] };

const stored = /stores the event of eu~1, which was declared lost/;
const dropped = /is lost although it had reached Kafka/;

/** For each rule: the smallest system that needs it, and the guarantee that it keeps. */
const needs: Record<keyof JoinRules, readonly [JoinBounds, RegExp]> = {
  'a new database asks all regions before it reads Kafka': [twoRegions, stored],
  'a new database reads its own Kafka before it ends the earlier actors': [once, dropped],
  'a region reads its Kafka before it accepts a new database': [once, dropped],
  'a region takes no event of an earlier actor from Kafka after it has accepted a new database': [
    once,
    stored,
  ],
  'a region treats nothing more as stable while another one joins': [once, /has not seen all stable events/],
  'a new database waits until all regions have accepted it': [once, stored],
  'a new database asks again when another region has a new database': [twoRegions, stored],
  'a new database stores what the others had stored before it serves': [
    { ...once, writers: ['us~1'] },
    /serves without the stable event/,
  ],
  'a new database serves only when all regions have stored where the earlier actors end': [twice, stored],
};

describe('joining', () => {
  it.each([once, twice, twiceWithWrites, sized({ short: twoRegions, full: twoRegionsWithWrites })])(
    'keeps what had reached Kafka, and no lost event returns: restores of $restores, events of $writers',
    (bounds) => {
      const model = new JoinModel(joinRules, bounds);
      const { counterexample, states } = explore(model, model.initialState(), statesMax);
      expect(counterexample).toBeUndefined();
      process.stdout.write(`explored ${states} states with restores of ${bounds.restores.join(', ')}\n`);
    },
  );

  it('ends although two regions join at once', () => {
    const model = new JoinModel(joinRules, twoRegions);
    const { databases } = follow(model, model.initialState(), [
      'eu~1 creates an event',
      'eu is restored to nothing; the Kafka of ap has the event of eu~1',
      'ap is restored to nothing',
      ...['eu~2 asks us~1, and is accepted', 'ap~2 asks us~1, and is accepted', 'eu~2 asks ap~2'],
      ...['ap~2 asks eu~2, and is accepted', 'ap~2 reads the event of eu~1 from Kafka'],
      ...['eu~2 asks ap~2, and is accepted', 'eu~2 fetches the event of eu~1'],
      ...['eu~2 asks us~1, and is accepted', 'eu~2 ends the earlier actors'],
      ...['eu~2 asks us~1, and is accepted', 'eu~2 asks ap~2, and is accepted', 'eu~2 serves'],
      ...['ap~2 asks us~1, and is accepted', 'ap~2 asks eu~2, and is accepted'],
      'ap~2 ends the earlier actors',
      ...['ap~2 asks us~1, and is accepted', 'ap~2 asks eu~2, and is accepted', 'ap~2 serves'],
    ]);
    expect(databases.eu.stored).toEqual(['eu~1']);
  });
});

describe('the model of joining finds a counterexample without the rule that', () => {
  it.each(Object.entries(needs))('%s', (rule, [bounds, violation]) => {
    const model = new JoinModel({ ...joinRules, [rule]: false }, bounds);
    const { counterexample, states } = explore(model, model.initialState(), statesMax);
    expect(counterexample?.violation ?? `none in ${states} states`).toMatch(violation);
  });
});

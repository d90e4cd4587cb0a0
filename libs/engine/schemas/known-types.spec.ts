import { describe, expect, it } from 'vitest';
import { counter, lastWriterWins } from '@atoll/core/crdt/policies.js';
import { canonicalText } from '@atoll/core/encoding/canonical-json.js';
import { typeDescription } from '@atoll/core/entity/description-codec.js';
import type { Field } from '@atoll/core/entity/entity-type.js';
import { descriptionsLengthMax } from '@atoll/core/entity/learned-descriptions.js';
import { describeType, type TypeDescription } from '@atoll/core/entity/type-compatibility.js';
import { testHashing } from '@atoll/test/simulation/harness/memory-auth.js';
import { MemoryDatabase } from '@atoll/adapters/memory/memory-database.js';
import { MemoryEventLog } from '@atoll/adapters/memory/memory-event-log.js';
import { likes } from '@atoll/test/simulation/harness/memory-world.js';
import { AppliedTypes } from './applied-types.js';
import { describeTypes } from './schema-handlers.js';
import { KnownTypes, type KnownTypesParts } from './known-types.js';

const newLog = (): MemoryEventLog =>
  new MemoryEventLog(new MemoryDatabase({ region: 'us', actor: 'us~1', shards: 1, nowMillis: () => 0 }));

function created(log: KnownTypesParts['log']) {
  const types = new AppliedTypes(likes);
  const allRegions = ['us', 'eu', 'ap'];
  const owners = { whileNoneOwned: (change: () => void) => change() };
  const known = new KnownTypes({
    types,
    log,
    hashing: testHashing,
    region: 'us',
    allRegions,
    owners,
    onLearned: () => undefined,
  });
  return { known, types };
}

async function started(log: KnownTypesParts['log'] = newLog()) {
  const process = created(log);
  await process.known.start();
  return process;
}

const described = (name: string, fields: Readonly<Record<string, Field>>): TypeDescription =>
  describeType({ ...likes.get('likes')!, name, fields: new Map(Object.entries(fields)) });
const views = { policy: counter() };
const fieldsOfLikes = (types: AppliedTypes): readonly string[] => [
  ...types.ofUsers.get('likes')!.fields.keys(),
];

it.each([
  [[], 'last-writer-wins'],
  [['count'], 'counter'],
])('takes the revision of two regions only if the policy is not final: %j', async (final, policy) => {
  const { known, types } = await started();
  await known.makeFinal('likes', final, []);
  const revised = described('likes', { count: { policy: lastWriterWins(), revision: 1 } });
  for (const region of ['eu', 'ap']) await known.learn(region, [revised]);
  expect(types.ofUsers.get('likes')?.fields.get('count')?.policy.name).toBe(policy);
});

it('keeps the final policy of a field that only other regions declare', async () => {
  const { known, types } = await started();
  await known.learn('eu', [described('likes', { views: { ...views, isFinal: true } })]);
  await known.learn('ap', [described('likes', { views: { policy: lastWriterWins(), revision: 1 } })]);
  expect(types.ofUsers.get('likes')?.fields.get('views')?.policy.name).toBe('counter');
});

it('keeps a policy that a peer process has just made final', async () => {
  const log = newLog();
  const [peer, { known, types }] = [await started(log), await started(log)];
  await peer.known.learn('eu', [described('likes', { views: { ...views, isFinal: true } })]);
  await known.learn('ap', [described('likes', { views: { policy: lastWriterWins(), revision: 1 } })]);
  expect(types.ofUsers.get('likes')?.fields.get('views')?.policy.name).toBe('counter');
});

it('does not take the revision of one region while the process starts', async () => {
  const log = newLog();
  await started(log);
  const { known, types } = created(log);
  await known.learn('eu', [described('likes', { count: { policy: lastWriterWins(), revision: 1 } })]);
  await known.start();
  expect(types.ofUsers.get('likes')?.fields.get('count')?.policy.name).toBe('counter');
});

it('does not make a policy final while two other regions dispute it', async () => {
  const { known, types } = await started();
  const becomesFinal = async (declaredInAp: Field): Promise<boolean> => {
    await known.learn('ap', [described('likes', { views: declaredInAp })]);
    await known.makeFinal('likes', ['views'], []);
    return known.isFinalIn(['us'], types.ofUsers.get('likes')!, 'views');
  };
  await known.learn('eu', [described('likes', { views })]);
  expect(await becomesFinal({ policy: lastWriterWins() })).toBe(false);
  expect(await becomesFinal(views)).toBe(true);
});

it.each([
  { ofEu: 'the earlier policy', isDescribed: true },
  { ofEu: 'no description', isDescribed: false },
])(
  'does not make the revision of one region final while it has $ofEu of the other',
  async ({ isDescribed }) => {
    const { known, types } = await started();
    const becomesFinal = async (): Promise<boolean> => {
      await known.makeFinal('likes', ['views'], ['eu', 'ap']);
      return known.isFinalIn(['us'], types.ofUsers.get('likes')!, 'views');
    };
    const revised = described('likes', { views: { policy: lastWriterWins(), revision: 1 } });
    if (isDescribed) await known.learn('eu', [described('likes', { views })]);
    await known.learn('ap', [revised]);
    expect(await becomesFinal()).toBe(false);
    await known.learn('eu', [revised]);
    expect(await becomesFinal()).toBe(true);
  },
);

it('keeps a field that was learned while a slow read of the stored descriptions was in progress', async () => {
  const log = newLog();
  const slowRead = Promise.withResolvers<void>();
  const { known, types } = await started({
    types: {
      async learnTypes(added) {
        const stored = await log.types.learnTypes(added);
        if (added.length === 0) await slowRead.promise;
        return stored;
      },
    },
  });
  const reading = known.readStored();
  await known.learn('eu', [described('likes', { views })]);
  slowRead.resolve();
  await reading;
  expect(fieldsOfLikes(types)).toEqual(['count', 'title', 'views']);
});

describe('the description in an event', () => {
  const eventOf = (region: string, description: TypeDescription) => ({
    dot: { actor: `${region}~1`, seq: 1 },
    entity: { type: 'likes', id: '1' },
    description: typeDescription.encode(description),
  });
  const policyOf = (types: AppliedTypes, field: string): string | undefined =>
    types.ofUsers.get('likes')!.fields.get(field)?.policy.name;

  it('is ignored if its region was removed', async () => {
    const { known, types } = await started();
    await known.learnFromEvent(
      eventOf('removed', described('likes', { views: { policy: lastWriterWins() } })),
    );
    await known.learnFromEvent(eventOf('eu', described('likes', { views })));
    expect(policyOf(types, 'views')).toBe(counter().name);
  });

  it('does not bring back a policy that a revision has replaced', async () => {
    const { known, types } = await started();
    await known.learn('ap', [described('likes', { views: { ...views, revision: 1 } })]);
    await known.learnFromEvent(eventOf('eu', described('likes', { views: { policy: lastWriterWins() } })));
    expect(policyOf(types, 'views')).toBe(counter().name);
  });

  it('cannot replace a declared policy by claiming a revision', async () => {
    const { known, types } = await started();
    await known.learnFromEvent(eventOf('eu', described('likes', { title: { ...views, revision: 9 } })));
    expect(policyOf(types, 'title')).toBe(lastWriterWins().name);
  });

  describe('with another policy', () => {
    const declared = describeType(likes.get('likes')!);
    const rival = described('likes', { title: views });
    const revisionIn = (types: AppliedTypes) => types.ofUsers.get('likes')!.fields.get('title')?.revision;

    it('causes no revision if another region wrote it, whose next heartbeat may announce that policy', async () => {
      const { known, types } = await started();
      for (const region of ['eu', 'ap']) await known.learn(region, [declared]);
      await known.learnFromEvent(eventOf('eu', rival));
      expect(revisionIn(types)).toBeUndefined();
    });

    it('causes a revision in the region that wrote it, when each other region is known not to declare that policy', async () => {
      const { known, types } = await started();
      await known.learnFromEvent(eventOf('us', rival));
      await known.learnFromEvent(eventOf('us', declared));
      await known.learn('eu', [declared]);
      expect(revisionIn(types)).toBeUndefined();
      await known.learn('ap', [rival]);
      expect(revisionIn(types)).toBeUndefined();
      await known.learn('ap', [declared]);
      expect([policyOf(types, 'title'), revisionIn(types)]).toEqual([lastWriterWins().name, 1]);
    });
  });
});

describe('a faulty region', () => {
  const withDefault = (length: number): Field => ({ policy: lastWriterWins(), fallback: 'x'.repeat(length) });

  it('cannot make the heartbeats of others grow without limit', async () => {
    const { known, types } = await started();
    const many = Array.from({ length: 1_500 }, (_, at) => described(`type${at}`, { views }));
    await known.learn('eu', many);
    await known.learn('eu', many);
    expect(types.ofUsers.size).toBe(1_000);
    await known.learn('eu', [described('likes', { views })]);
    expect(fieldsOfLikes(types)).toContain('views');
  });

  it('cannot make the description of a type too long for a response', async () => {
    const { known, types } = await started();
    await known.learn('eu', [described('likes', { huge: withDefault(2_000_000), views })]);
    expect(fieldsOfLikes(types)).toEqual(['count', 'title', 'views']);
  });

  it('cannot get more room by describing one type many times', async () => {
    const { known, types } = await started();
    const long = withDefault(600_000);
    await known.learn('eu', [described('likes', { one: long }), described('likes', { other: long })]);
    expect(fieldsOfLikes(types)).toHaveLength(3);
  });

  it('cannot make all descriptions longer than other regions compare', async () => {
    const { known, types } = await started();
    const long = withDefault(1_000_000);
    await known.learn(
      'eu',
      Array.from({ length: 20 }, (_, at) => described(`type${at}`, { long })),
    );
    const all = describeTypes(types.ofUsers, [...types.ofUsers.keys()], Infinity);
    expect(canonicalText(all).length).toBeLessThan(descriptionsLengthMax * 0.6);
  });
});

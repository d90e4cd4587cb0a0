import { describe, expect, it } from 'vitest';
import { addWinsSet } from '@atoll/core/crdt/policies.js';
import type { EntityTypes } from '@atoll/core/entity/entity-type.js';
import { testHashing } from '@atoll/test/simulation/harness/memory-auth.js';
import { MemoryDatabase } from '@atoll/adapters/memory/memory-database.js';
import { MemoryEventLog } from '@atoll/adapters/memory/memory-event-log.js';
import { MemoryTelemetry } from '@atoll/test/simulation/harness/memory-telemetry.js';
import { appliedOtherwise, likes, MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import { regionContext } from '@atoll/test/simulation/harness/region-context.js';
import { injectRecord } from '@atoll/test/simulation/harness/cluster-faults.js';
import { timingDefault } from '../ports/limits.js';
import type { Peers } from '../ports/peers.js';
import { decodeRequest, encodeResponse } from '../protocol/messages.js';
import { PeerRequests } from '../protocol/peer-requests.js';
import { KnownTypes } from './known-types.js';
import { PolicyAgreement } from './policy-agreement.js';
import { AppliedTypes } from './applied-types.js';
import { ComparisonResults } from './comparison-results.js';
import { describeTypes } from './schema-handlers.js';
import { ownProtocol } from '../ports/protocol-version.js';
import { ProtocolVersions } from './protocol-versions.js';

const wait = { maxWaitMillis: 5_000 };
const otherwise = appliedOtherwise(likes, 'likes');

/** The types of one process. */
interface ProcessTypes {
  readonly knownTypes: KnownTypes;
  readonly ofUsers: EntityTypes;
}

async function knownTypes(declared: EntityTypes): Promise<ProcessTypes> {
  const database = new MemoryDatabase({ region: 'us', actor: 'us~1', shards: 1, nowMillis: () => 0 });
  const types = new AppliedTypes(declared);
  const known = new KnownTypes({
    types,
    log: new MemoryEventLog(database),
    hashing: testHashing,
    region: 'us',
    allRegions: ['us', 'eu', 'ap'],
    owners: { whileNoneOwned: (change) => change() },
    onLearned: () => undefined,
  });
  await known.start();
  return { knownTypes: known, ofUsers: types.ofUsers };
}

const hashesOf = (types: ProcessTypes): ReadonlyMap<string, string> =>
  new Map([...types.ofUsers].map(([name, type]) => [name, types.knownTypes.hashOf(type)]));

/** The view of region us on its peers eu and ap. They declare the types of `releases`. */
async function agreement(releases: { readonly eu?: EntityTypes; readonly ap?: EntityTypes } = {}): Promise<{
  readonly known: PolicyAgreement;
  readonly results: ComparisonResults;
  readonly compared: string[];
  readonly telemetry: MemoryTelemetry;
  /** A heartbeat of the region. Resolves when its types are compared. */
  readonly hear: (region: 'eu' | 'ap', comparisons?: ReadonlyMap<string, readonly string[]>) => Promise<void>;
  /** Names of types that were requested. */
  readonly requested: string[];
  readonly own: ProcessTypes;
  /** By region: the types of the process that sends heartbeats. */
  readonly others: Record<'eu' | 'ap', ProcessTypes>;
  /** Processes with another release, which respond to requests in place of those that send heartbeats. */
  readonly responding: Map<string, ProcessTypes>;
}> {
  const compared: string[] = [];
  const requested: string[] = [];
  const responding = new Map<string, ProcessTypes>();
  const telemetry = new MemoryTelemetry();
  const timing = { ...timingDefault, policyGraceMillis: 2_000 };
  const others = { eu: await knownTypes(releases.eu ?? likes), ap: await knownTypes(releases.ap ?? likes) };
  const peers = {
    regions: ['eu', 'ap'],
    request: async (region: 'eu' | 'ap', payload: Uint8Array) => {
      const request = decodeRequest(payload, testHashing);
      const names = request.kind === 'types' ? request.names : [];
      requested.push(...names);
      const types = describeTypes((responding.get(region) ?? others[region]).ofUsers, names, 1_000);
      return encodeResponse({ kind: 'types', types }, testHashing);
    },
  } as Partial<Peers> as Peers;
  const own = await knownTypes(likes);
  const context = regionContext({ userTypes: own.ofUsers, peers, telemetry, timing });
  const results = new ComparisonResults(peers.regions);
  const known = new PolicyAgreement(context, {
    requests: new PeerRequests(context),
    knownTypes: own.knownTypes,
    protocolVersions: new ProtocolVersions(ownProtocol, { clock: context.clock, telemetry, region: 'us' }),
    results,
    onCompared: (region) => compared.push(region),
  });
  const hear = async (
    region: 'eu' | 'ap',
    comparisons?: ReadonlyMap<string, readonly string[]>,
  ): Promise<void> => {
    known.heartbeatReceived({
      region,
      typeHashes: hashesOf(others[region]),
      ...(comparisons && { comparisons }),
    });
    await new Promise((resolve) => setImmediate(resolve));
  };
  return { known, results, compared, telemetry, hear, requested, own, others, responding };
}

describe('the merge policies of a region', () => {
  it('are compared when its first heartbeat arrives', async () => {
    const { known, results, compared, hear } = await agreement({ eu: otherwise });
    expect([results.isCompared('eu~1'), results.isCompared('ap~1'), results.isCompared('us~1')]).toEqual([
      false,
      false,
      true,
    ]);
    await hear('eu');
    expect([results.isCompared('eu~1'), results.isCompared('ap~1')]).toEqual([true, false]);
    expect([known.incompatibleWith('eu'), known.incompatibleWith('ap')]).toEqual([
      ['likes.count', 'likes.title'],
      [],
    ]);
    expect(compared).toEqual(['eu']);
  });

  it('are requested once, and only if they differ', async () => {
    const { compared, hear, requested } = await agreement({ eu: otherwise });
    await hear('eu');
    await hear('eu');
    await hear('ap');
    expect([compared, requested]).toEqual([['eu', 'ap'], ['likes']]);
  });

  it('are requested again if a process of the region with another release has responded', async () => {
    const type = likes.get('likes')!;
    const next = { ...type, fields: new Map([...type.fields, ['tags', { policy: addWinsSet() }]]) };
    const { compared, hear, own, responding } = await agreement({ eu: new Map([['likes', next]]) });
    responding.set('eu', await knownTypes(likes));
    await hear('eu');
    expect(compared).toEqual(['eu']);
    responding.clear();
    await hear('eu');
    expect([...own.ofUsers.get('likes')!.fields.keys()]).toEqual(['count', 'title', 'tags']);
  });

  it('are not those of a process with another release that responded last, once the heartbeats match', async () => {
    const type = likes.get('likes')!;
    const fields = new Map([...type.fields].map(([name, field]) => [name, { ...field, revision: 1 }]));
    const revised = new Map([['likes', { ...type, fields }]]);
    const { known, hear, responding } = await agreement({ eu: revised, ap: revised });
    responding.set('eu', await knownTypes(otherwise));
    await hear('eu');
    await hear('eu');
    expect(known.incompatibleWith('eu')).toEqual(['likes.count', 'likes.title']);
    // This region takes the revision, so it needs no description of eu any more.
    await hear('ap');
    await hear('eu');
    expect(known.incompatibleWith('eu')).toEqual([]);
  });

  it('are those of the process whose heartbeat came last, while a region runs two releases', async () => {
    const { known, hear, own, others } = await agreement();
    const disputes = (): unknown => own.ofUsers.get('likes')!.fields.get('count')!.disputedWith;
    const releases = [others.eu, await knownTypes(otherwise)];
    const seen: unknown[] = [];
    for (const at of [0, 1, 0, 1, 0]) {
      others.eu = releases[at]!;
      await hear('eu');
      seen.push([disputes(), known.incompatibleWith('eu').length]);
    }
    const equal = [undefined, 0];
    const disputed = [['eu'], 2];
    expect(seen).toEqual([equal, disputed, equal, disputed, equal]);
  });

  it('can be compared by another region that knows the same types', async () => {
    const { known, results, hear } = await agreement();
    await hear('ap', new Map([['eu', ['likes.count']]]));
    expect([results.isCompared('eu~1'), known.incompatibleWith('eu')]).toEqual([true, ['likes.count']]);
    expect([...known.comparisons()]).toEqual([['ap', []]]);
  });

  it('cannot be compared by a region that knows other types', async () => {
    for (const ap of [otherwise, new Map() as EntityTypes]) {
      const { results, hear } = await agreement({ ap });
      await hear('ap', new Map([['eu', []]]));
      expect(results.isCompared('eu~1')).toBe(false);
    }
  });

  it('are taken from its own heartbeats rather than from another region', async () => {
    const { known, hear } = await agreement({ eu: otherwise });
    await hear('eu');
    await hear('ap', new Map([['eu', []]]));
    expect(known.incompatibleWith('eu')).toEqual(['likes.count', 'likes.title']);
  });

  it('are awaited for a limited time, which does not include pauses of this process', async () => {
    const { known, results, telemetry } = await agreement();
    known.checkTimeout(1_000);
    known.checkTimeout(60_000);
    expect(results.isCompared('eu~1')).toBe(false);
    for (let now = 60_500; now <= 61_500; now += 500) known.checkTimeout(now);
    expect([results.isCompared('eu~1'), results.isCompared('ap~1')]).toEqual([true, true]);
    expect(telemetry.lines).toEqual([]);
  });
});

/** Starts us while it receives no heartbeats of some regions, although its cluster has an event of eu. */
async function startUs(
  unreachable: readonly string[],
  releases: ReadonlyMap<string, EntityTypes> = new Map(),
): Promise<MemoryWorld> {
  const regions = ['eu', 'us', 'ap'];
  const world = await MemoryWorld.started({ regions, notStarted: ['us'], releases });
  await world.run(world.region('eu').commands.handle(world.incrementCommand('likes', 'a', 2), wait));
  await world.clock.advance(1_000);
  for (const region of unreachable) world.links.cut(region, 'us');
  await world.start('us');
  const shard = world.shardOf('likes', 'a');
  const [record] = world.clusters.cluster('eu').partition('eu', shard).records;
  if (record?.proof === undefined) throw new Error('there is a record, with its proof');
  injectRecord(world.clusters.cluster('us'), 'eu', shard, { ...record, proof: record.proof });
  return world;
}

const cursor = (world: MemoryWorld): { readonly stored: number; readonly applied: number } =>
  world.cursorOf('us', 'eu', 'likes', 'a');

describe('events of a region whose merge policies are unknown', () => {
  it('are buffered until its first heartbeat arrives', async () => {
    const world = await startUs(['eu', 'ap']);
    await world.clock.advance(5_000);
    expect(world.count('reorder_buffered_total')).toBeGreaterThan(0);
    expect(cursor(world).stored).toBe(0);
    world.links.heal('eu', 'us');
    await world.clock.until(() => cursor(world).applied === 1, 'us has applied it', 300);
    expect(world.count('missing_ranges_fetched_total')).toBe(0);
  });

  it('are applied when another region with the same types has compared them', async () => {
    const world = await startUs(['eu']);
    await world.clock.until(() => cursor(world).applied === 1, 'us has applied it', 300);
    expect(world.count('policy_unverified_total')).toBe(0);
  });

  it('are quarantined if another region reports that they differ', async () => {
    const world = await startUs(['eu'], new Map([['eu', otherwise]]));
    await world.clock.until(() => cursor(world).stored === 1, 'us has stored it', 300);
    await world.clock.advance(1_000);
    expect(cursor(world).applied).toBe(0);
    expect(world.count('events_quarantined_total')).toBeGreaterThan(0);
  });

  it('are accepted after a timeout if no region can compare them', async () => {
    const world = await startUs(['eu', 'ap']);
    await world.clock.until(() => cursor(world).applied === 1, 'us has applied it', 15_000);
    await world.clock.advance(20_000);
    // ap has no events.
    expect(world.count('policy_unverified_total')).toBe(1);
  });
});

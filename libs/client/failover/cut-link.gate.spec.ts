/**
 * The real client and the real operations, on regions in memory whose clock the test moves. us leads, and the
 * service runs in eu.
 */
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { z } from 'zod';
import { operations } from '@atoll/api/operations.js';
import { problemOf } from '@atoll/api/problem.js';
import { RequestRejected, type AtollClient, type Session } from '../index.js';
import type { RouteCall } from '../connection/api-call.js';
import { NoResponse } from '../base/errors.js';
import { combineRegions, type RegionClient } from '../internal.js';
import { callsOver } from '../region/region-calls.js';
import { firstMembership } from '@atoll/core/consensus/membership.js';
import { OperatingError } from '@atoll/core/errors.js';
import { readCall } from '@atoll/region/operations/call.js';
import type { UnaryName } from '@atoll/region/operations/operation-handlers.js';
import { readRequestContext } from '@atoll/region/operations/request-context.js';
import { boundedCounter, counter, defineAtoll, entity, lastWriterWins } from '@atoll/schema';
import { MemoryWorld, type MemoryWorldOptions } from '@atoll/test/simulation/harness/memory-world.js';
import { buildControllers } from '@atoll/test/api/build-controllers.js';
import { unique } from '@atoll/test/api/sign-up-schema.js';

const strong = { consistency: 'strong', partitionBy: { idBefore: ':' } } as const;
const text = () => lastWriterWins(z.string());
const schema = defineAtoll({
  entities: {
    user: entity({
      ...strong,
      fields: { handle: text(), name: text(), edits: counter() },
      unique: { fields: ['handle'], claims: 'claim' },
    }),
    claim: entity({ ...strong, fields: { owner: text() } }),
    wallet: entity({ ...strong, fields: { units: boundedCounter({ min: 0 }) } }),
    note: entity({ fields: { title: text() } }),
    stock: entity({ fields: { units: boundedCounter({ min: 0 }) } }),
  },
});
type Schema = typeof schema;

const three = ['eu', 'us', 'ap'];
const five = [...three, 'sa', 'af'];
/** A call that takes this long has waited for the timeout of a request to another region. */
const requestTimeoutMillis = 1_500;

class Deployment {
  /** The responses that clients have received since the last `take`, such as `eu not_leader` and `ap ok`. */
  private responses: string[] = [];
  /** The regions that refuse the connections of clients. */
  readonly dead = new Set<string>();

  private constructor(
    readonly world: MemoryWorld,
    private readonly regions: readonly string[],
  ) {}

  static async ledByUs(options: Partial<MemoryWorldOptions> = {}): Promise<Deployment> {
    const { regions = three, shards = 1 } = options;
    const types = schema.entityTypes;
    const world = await MemoryWorld.started({ regions, types, shards, linkMillis: 40, ...options });
    // The client puts the time into its mutation ids.
    const now = vi.spyOn(Date, 'now').mockImplementation(() => world.clock.wallMillis());
    onTestFinished(() => now.mockRestore());
    await world.clock.advance(5_000);
    const deployment = new Deployment(world, regions);
    for (let shard = 0; shard < shards; shard += 1) await deployment.handOver(shard, 'us');
    return deployment;
  }

  async handOver(shard: number, to: string): Promise<void> {
    await this.world.run(this.world.region(to).leaderAdmin.handover(shard, to, false));
    await this.world.clock.advance(1_000);
  }

  /** @param processes those that the client can call, the nearest first */
  client(processes = this.regions): AtollClient<Schema> {
    const { clock } = this.world;
    const regions = processes.map((name) => this.connect(name));
    return combineRegions<Schema>(regions, {
      nearest: regions[0]!.region,
      clock: {
        wallMillis: () => clock.wallMillis(),
        monotonicMillis: () => clock.monotonicMillis(),
        after: (millis, action) => clock.after(millis, action),
        idleMillis: () => 0,
        afterTurn: (action) => void setImmediate(action),
        fraction: () => 0.5,
      },
    });
  }

  /** Moves the clock until the call ends. It must not wait for a timeout. */
  async promptly<T>(call: Promise<T>): Promise<T> {
    let hasEnded = false;
    const end = () => (hasEnded = true);
    call.then(end, end);
    await this.world.clock.runUntil(() => hasEnded, requestTimeoutMillis - 1);
    expect(hasEnded, `the call still waits, after: ${this.responses.join(', ')}`).toBe(true);
    return call;
  }

  take(): readonly string[] {
    return this.responses.splice(0);
  }

  private connect(name: string): RegionClient {
    const [region = name] = name.split('#');
    const { handlers } = buildControllers(this.world.region(name), this.regions);
    const send = async ({
      route,
      headers,
      path,
      query = {},
      body,
      ifNotFound,
    }: RouteCall): Promise<unknown> => {
      if (this.dead.has(region)) throw new NoResponse('connection refused', false);
      const [operation] = Object.entries(operations).find(([, one]) => one.route === route)!;
      const request = readRequestContext({ requestId: '', header: (key) => headers[key], names: [] });
      const parts = JSON.parse(JSON.stringify({ path, query, body })) as never;
      try {
        const response = await handlers.execute(readCall(operation as UnaryName, request, parts));
        this.responses.push(`${region} ok`);
        return JSON.parse(JSON.stringify(response.body));
      } catch (error) {
        if (!(error instanceof OperatingError)) throw error;
        this.responses.push(`${region} ${error.code}`);
        const problem = problemOf(error, { requestId: '', region }) as never;
        if (ifNotFound && error.code === 'not_found') return ifNotFound(problem);
        throw new RequestRejected(problem);
      }
    };
    const calls = callsOver(region, send);
    return { ...calls, isReady: () => Promise.resolve(!this.dead.has(region)) } as RegionClient;
  }
}

const cuts = {
  'in both directions': ({ links }: MemoryWorld) => links.isolate('eu', ['us']),
  'from us to eu': ({ links }: MemoryWorld) => links.cut('us', 'eu'),
  'from eu to us': ({ links }: MemoryWorld) => links.cut('eu', 'us'),
  'for gRPC, while Kafka works': (world: MemoryWorld) => dropCalls(world, ['eu us', 'us eu']),
  'for the calls of eu, while those of us work': (world: MemoryWorld) => dropCalls(world, ['eu us']),
};

/**
 * Drops what one region sends to another over gRPC, as a firewall does. Responses on the other connection
 * arrive.
 */
function dropCalls({ network, clock }: MemoryWorld, pairs: readonly string[]): void {
  for (const [from = '', to] of pairs.map((pair) => pair.split(' ')))
    for (const peers of network.of(from)) {
      const timeout = async (millis: number): Promise<never> => {
        await new Promise<void>((resolve) => clock.after(millis, resolve));
        return peers.request('nowhere', new Uint8Array(), 0) as Promise<never>;
      };
      const [notify, request, fetch] = [
        peers.notify.bind(peers),
        peers.request.bind(peers),
        peers.fetch.bind(peers),
      ];
      peers.notify = (region, payload) => (region === to ? undefined : notify(region, payload));
      peers.request = (...call) => (call[0] === to ? timeout(call[2]) : request(...call));
      peers.fetch = (...call) => (call[0] === to ? timeout(network.callTimeoutMillis) : fetch(...call));
    }
}

async function afterCut(
  cut: (world: MemoryWorld) => void = cuts['in both directions'],
  options: Partial<MemoryWorldOptions> = {},
): Promise<Deployment> {
  const deployment = await Deployment.ledByUs(options);
  cut(deployment.world);
  await deployment.world.clock.advance(5_000);
  return deployment;
}

const edit = (session: Session<Schema>, id = 'u:1', options = {}) =>
  session.user.update(id, { edits: { increment: 1 } }, options);
const readStrongly = (session: Session<Schema>) => session.user.readMany(['u:1'], { consistency: 'strong' });

const strongCalls: Record<string, (session: Session<Schema>) => Promise<unknown>> = {
  write: edit,
  'write with a maximum wait': (session) => edit(session, 'u:1', { maxWaitMillis: 20_000 }),
  read: readStrongly,
  batch: async (session) =>
    expect(await session.batch([{ type: 'user', id: 'u:1', update: { name: 'a' } }])).toMatchObject([
      { ok: true },
    ]),
  transaction: (session) =>
    session.transact([
      { type: 'user', id: 'u:1', update: { name: 'a' } },
      { type: 'user', id: 'u:2', update: { name: 'b' } },
    ]),
  'transaction function': (session) =>
    session.transact('u', 'rename', async (tx) => {
      await tx.user.read('u:1');
      tx.user.update('u:1', { name: 'a' });
    }),
  'transaction function that only reads': (session) =>
    session.transact('u', 'look', async (tx) => void (await tx.user.read('u:1'))),
};

const epochsOf = ({ databases }: MemoryWorld) =>
  [...databases.values()].map((database) => database.shard(0).promised);

describe.each(Object.entries(cuts))('5 s after the link between eu and us is cut %s', (_, cut) => {
  it('no strong call waits for a timeout, and us stays the leader', async () => {
    const deployment = await afterCut(cut);
    const epochs = epochsOf(deployment.world);
    for (const [name, call] of Object.entries(strongCalls)) {
      await deployment.promptly(call(deployment.client().session()));
      const responses = deployment.take();
      // The first run of a function reads in eu, which has missed the earlier writes.
      const staleRun = name.includes('function') ? ['eu ok', 'eu not_leader', 'ap precondition_failed'] : [];
      expect(responses.slice(0, staleRun.length), name).toEqual(staleRun);
      expect(new Set(responses.slice(staleRun.length || 1)), name).toEqual(new Set(['ap ok']));
    }
    expect(epochsOf(deployment.world)).toEqual(epochs);
  });

  it('no strong call waits for a timeout if its session has a write that eu is missing', async () => {
    const deployment = await afterCut(cut);
    const there = deployment.client(['ap']).session();
    for (const call of Object.values(strongCalls)) {
      await deployment.promptly(edit(there));
      await deployment.promptly(call(deployment.client().session({ token: there.token })));
    }
  });

  it('a client that has only eu gets not_leader, and nothing is stored', async () => {
    const deployment = await afterCut(cut);
    for (const call of [edit, readStrongly])
      await expect(
        deployment.promptly<unknown>(call(deployment.client(['eu']).session())),
      ).rejects.toMatchObject({
        code: 'not_leader',
        retryable: true,
        problem: { leader: 'us' },
      });
    expect(deployment.world.requests.filter(({ request }) => request.kind === 'command')).toEqual([]);
  });

  it('a sale takes units from ap, although us has more', async () => {
    const deployment = await Deployment.ledByUs({ limits: { escrowSharesMax: 0 } });
    const { world } = deployment;
    const change = (region: string, units: { increment: number } | { spend: number }) =>
      deployment.client([region]).session().stock.update('tea', { units });
    await world.run(Promise.all([change('us', { increment: 50 }), change('ap', { increment: 10 })]));
    await world.clock.advance(2_000);
    cut(world);
    await world.clock.advance(5_000);
    await deployment.promptly(change('eu', { spend: 2 }));
    // A region whose heartbeats still arrive gets one request.
    await world.run(change('eu', { spend: 30 }).catch(() => undefined));
    const tooMany = change('eu', { spend: 30 });
    await expect(deployment.promptly(tooMany)).rejects.toMatchObject({ code: 'insufficient_escrow' });
  });

  it('a session reads in eu what it has written in us', async () => {
    const deployment = await afterCut(cut);
    const there = deployment.client(['us']).session();
    await deployment.promptly(there.note.update('1', { title: 'a' }));
    const read = deployment.client(['eu']).session({ token: there.token }).note.read('1');
    expect(await deployment.promptly(read)).toMatchObject({ value: { title: 'a' }, syncing: false });
  });
});

describe('while eu cannot reach the leader', () => {
  it('only the calls that need the leader go to another region, and the session sees its writes', async () => {
    const deployment = await afterCut();
    const atoll = deployment.client();
    const session = atoll.session();
    await deployment.promptly(edit(session));
    await deployment.promptly(edit(session));
    expect(deployment.take()).toEqual(['eu not_leader', 'ap ok', 'ap ok']);

    await deployment.promptly(session.note.update('1', { title: 'a' }));
    await deployment.promptly(session.note.read('1'));
    await deployment.promptly(atoll.session().user.readMany(['u:1']));
    expect(deployment.take()).toEqual(['eu ok', 'eu ok', 'eu ok']);

    // eu does not learn that the writes are decided.
    const read = await deployment.promptly(session.user.read('u:1'));
    expect(read).toMatchObject({ value: { edits: 2 }, syncing: false });
  });

  it.each(['eu', 'eu#2'])('a session that continues at %s sees its strong write', async (process) => {
    const deployment = await afterCut(undefined, { regionsWithTwoProcesses: ['eu'] });
    const session = deployment.client().session();
    await deployment.promptly(edit(session));
    const read = deployment.client([process, 'us', 'ap']).session({ token: session.token }).user.read('u:1');
    expect(await deployment.promptly(read)).toMatchObject({ value: { edits: 1 }, syncing: false });
  });

  it('one call tries eu again after 5 s, and all return when the link works', async () => {
    const deployment = await afterCut();
    const { world } = deployment;
    const atoll = deployment.client();
    const editThree = async () => {
      await deployment.promptly(Promise.all(['a:1', 'b:1', 'c:1'].map((id) => edit(atoll.session(), id))));
      return deployment.take().toSorted();
    };
    await editThree();
    await world.clock.advance(5_000);
    expect(await editThree()).toEqual(['ap ok', 'ap ok', 'ap ok', 'eu not_leader']);
    world.links.healAll();
    await world.clock.advance(5_000);
    expect(await editThree()).toEqual(['ap ok', 'ap ok', 'eu ok']);
    expect(await editThree()).toEqual(['eu ok', 'eu ok', 'eu ok']);
  });

  it('all calls return to eu if the leader rejects the one that has tried', async () => {
    const deployment = await afterCut();
    const { user } = deployment.client().session();
    await deployment.promptly(user.create('u:1', { name: 'a' }));
    deployment.world.links.healAll();
    await deployment.world.clock.advance(5_000);
    deployment.take();
    for (const name of ['b', 'c'])
      await deployment.promptly(user.create('u:1', { name }).catch(() => undefined));
    expect(deployment.take()).toEqual(['eu precondition_failed', 'eu precondition_failed']);
  });

  it('a client that has only eu reads an older value, and is told so', async () => {
    const deployment = await afterCut();
    const session = deployment.client().session();
    await deployment.promptly(edit(session));
    const read = deployment.client(['eu']).session({ token: session.token }).user.read('u:1');
    expect(await deployment.promptly(read)).toMatchObject({ value: null, syncing: true });
  });

  it('a batch with several types leaves the eventual ones in eu', async () => {
    const deployment = await afterCut();
    const session = deployment.client().session();
    const batch = session.batch([
      { type: 'note', id: '1', update: { title: 'a' } },
      { type: 'user', id: 'u:1', update: { name: 'a' } },
    ]);
    expect(await deployment.promptly(batch)).toMatchObject([{ ok: true }, { ok: true }]);
    deployment.take();
    await deployment.promptly(session.note.update('1', { title: 'b' }));
    expect(deployment.take()).toEqual(['eu ok']);
  });

  it('a rejection by the leader stays a rejection', async () => {
    const deployment = await afterCut();
    const create = () => deployment.promptly(deployment.client().session().user.create('u:1', { name: 'a' }));
    await create();
    await expect(create()).rejects.toMatchObject({ code: 'precondition_failed' });
  });

  it('unique values are claimed once', async () => {
    const deployment = await afterCut();
    const atoll = deployment.client();
    const create = (id: string) => atoll.session().unique(unique).create(id, { handle: 'ada' });
    await deployment.world.run(create('u:1'));
    // Once for the owners, and once for the claims.
    expect(deployment.take().filter((response) => response.endsWith('not_leader'))).toEqual([
      'eu not_leader',
      'eu not_leader',
    ]);
    await expect(deployment.promptly(create('u:2'))).rejects.toMatchObject({ code: 'value_taken' });
  });

  async function cutAfterReservationInEu() {
    const deployment = await Deployment.ledByUs();
    const { world } = deployment;
    await deployment.handOver(0, 'eu');
    const { wallet } = deployment.client().session();
    await world.run(wallet.update('w:1', { units: { increment: 5 } }));
    const { dot } = await world.run(
      wallet.update('w:1', { units: { reserve: { by: 2, forMillis: 60_000 } } }),
    );
    await deployment.handOver(0, 'us');
    cuts['in both directions'](world);
    await world.clock.advance(5_000);
    return { deployment, wallet, confirmation: { units: { confirm: dot } } };
  }

  it('a reservation that eu has made as the leader is confirmed', async () => {
    const { deployment, wallet, confirmation } = await cutAfterReservationInEu();
    await deployment.promptly(wallet.update('w:1', confirmation));
  });

  it('a client that has only eu retries a confirmation for its maximum wait', async () => {
    const { deployment, confirmation } = await cutAfterReservationInEu();
    const { world } = deployment;
    const { wallet } = deployment.client(['eu']).session();
    world.clock.after(4_000, () => world.links.healAll());
    await world.run(wallet.update('w:1', confirmation, { maxWaitMillis: 10_000 }));
  });

  it('shards with different leaders are all written in the region that reaches both', async () => {
    const deployment = await Deployment.ledByUs({ shards: 2 });
    const { world } = deployment;
    await deployment.handOver(1, 'eu');
    cuts['in both directions'](world);
    await world.clock.advance(5_000);
    const ids = ['a:1', 'b:1', 'c:1', 'd:1', 'e:1', 'f:1'];
    const [ofUs, ofEu] = [0, 1].map((shard) => ids.find((id) => world.shardOf('user', id) === shard));
    const atoll = deployment.client();
    for (const id of [ofEu, ofUs, ofEu, ofUs]) await deployment.promptly(edit(atoll.session(), id));
    expect(deployment.take()).toEqual(['eu ok', 'eu not_leader', 'ap ok', 'ap ok', 'ap ok']);
    await deployment.promptly(deployment.client().session().user.readMany(ids, { consistency: 'strong' }));
    expect(deployment.take()).toEqual(['eu not_leader', 'ap ok']);
  });

  it.each<[string, Partial<MemoryWorldOptions>, string]>([
    ['of five voters', { regions: five }, 'eu'],
    ['that does not vote', { regions: [...three, 'sa'], voters: firstMembership(['us', 'ap', 'sa']) }, 'eu'],
    ['with two processes, in the first', { regionsWithTwoProcesses: three }, 'eu'],
    ['with two processes, in the second', { regionsWithTwoProcesses: three }, 'eu#2'],
    ['with a round trip of 350 ms', { linkMillis: 175 }, 'eu'],
  ])('a region %s rejects strong calls early', async (_, options, process) => {
    for (const cut of [cuts['from us to eu'], cuts['from eu to us']]) {
      const deployment = await afterCut(cut, options);
      for (const call of [edit, readStrongly]) {
        const calling = call(deployment.client([process]).session());
        await expect(deployment.promptly<unknown>(calling)).rejects.toMatchObject({
          problem: { leader: 'us' },
        });
      }
    }
  });

  it('eu rejects early if the leader has changed, or eu has restarted, during the cut', async () => {
    const deployment = await Deployment.ledByUs();
    const { world } = deployment;
    await deployment.handOver(0, 'ap');
    cuts['in both directions'](world);
    await deployment.handOver(0, 'us');
    for (const step of [() => undefined, () => world.restart('eu')]) {
      await step();
      await world.clock.advance(5_000);
      const writing = edit(deployment.client(['eu']).session());
      await expect(deployment.promptly(writing)).rejects.toMatchObject({ problem: { leader: 'us' } });
    }
  });

  it('a client that has only eu retries for its maximum wait', async () => {
    const deployment = await afterCut();
    deployment.world.clock.after(4_000, () => deployment.world.links.healAll());
    await deployment.world.run(edit(deployment.client(['eu']).session(), 'u:1', { maxWaitMillis: 10_000 }));
  });
});

it('a write that the leader has received before the cut was noticed is not reported as rejected', async () => {
  const deployment = await Deployment.ledByUs();
  const { world } = deployment;
  cuts['from us to eu'](world);
  await world.run(edit(deployment.client().session()));
  expect(deployment.take()[0]).toBe('eu deadline_exceeded');
  const [read] = await world.run(readStrongly(deployment.client(['ap']).session()));
  expect(read?.value).toMatchObject({ edits: 1 });
});

it('a client that has only eu is not told that a write was not executed, if its first attempt was', async () => {
  const deployment = await Deployment.ledByUs();
  const { world } = deployment;
  const session = deployment.client(['eu']).session();
  cuts['from us to eu'](world);
  const write = edit(session).catch((error: unknown) => error);
  const batch = session.batch([{ type: 'user', id: 'u:2', update: { edits: { increment: 1 } } }], {
    settled: true,
  });
  const [error, outcomes] = await world.run(Promise.all([write, batch]));
  const { user } = deployment.client(['ap']).session();
  const stored = await world.run(user.readMany(['u:1', 'u:2'], { consistency: 'strong' }));
  expect(stored).toMatchObject([{ value: { edits: 1 } }, { value: { edits: 1 } }]);
  const unknownOutcome = { code: 'unavailable', retryable: true, cause: { code: 'not_leader' } };
  expect(error).toMatchObject(unknownOutcome);
  expect(outcomes).toMatchObject([{ ok: false, error: unknownOutcome }]);
});

it('eu still sends its calls to a leader that responds, but cannot call eu', async () => {
  const deployment = await afterCut((world) => dropCalls(world, ['us eu']));
  await deployment.promptly(edit(deployment.client().session()));
  expect(deployment.take()).toEqual(['eu ok']);
});

it('eu waits for a leader that has just restarted, and that it cannot call yet', async () => {
  const deployment = await Deployment.ledByUs();
  const { world } = deployment;
  cuts['from eu to us'](world);
  await world.clock.advance(1_500);
  await world.restart('us');
  world.clock.after(1_500, () => world.links.healAll());
  await world.clock.advance(600);
  await world.run(edit(deployment.client(['eu']).session()));
});

describe.each([
  ['refuses connections', (world: MemoryWorld) => world.network.of('us').forEach((peers) => peers.crash())],
  ['is silent', (world: MemoryWorld) => world.links.isolate('us', five)],
])('if the leader dies and %s', (_, kill) => {
  async function callDuringElection(deployment: Deployment): Promise<void> {
    const { world } = deployment;
    const calls: Promise<unknown>[] = [];
    kill(world);
    deployment.dead.add('us');
    for (let at = 0; at < 40; at += 1) {
      for (const regions of [['eu'], ['ap'], ['us', 'eu']]) {
        const session = deployment.client(regions).session();
        calls.push(edit(session, `${regions[0]}:${at}`), readStrongly(session));
      }
      for (const call of calls.slice(-6)) call.catch(() => undefined);
      await world.clock.advance(130);
    }
    const outcomes = await world.run(Promise.allSettled(calls));
    expect(outcomes.filter(({ status }) => status === 'rejected')).toEqual([]);
  }

  it.each([three, five].map((regions) => [regions.length, regions] as const))(
    'no call fails of a client that has one surviving region of %i',
    async (_count, regions) => callDuringElection(await Deployment.ledByUs({ regions })),
  );

  it('no call fails in a region that had lost the leader before', async () =>
    callDuringElection(await afterCut()));
});

describe('a transaction function whose nearest region has missed a write', () => {
  const isolate = ({ links }: MemoryWorld) => links.isolate('eu', ['us', 'ap']);

  /** @returns what each run has read */
  async function countEdit(deployment: Deployment, session: Session<Schema>): Promise<readonly number[]> {
    const reads: number[] = [];
    const result = session.transact('u', 'count', async (tx) => {
      const edits = (await tx.user.read('u:1')).value?.edits ?? 0;
      reads.push(edits);
      if (edits === 0) throw new Error('decided from a stale read');
      tx.user.update('u:1', { edits: { increment: 1 } });
      return edits;
    });
    expect(await deployment.world.run(result)).toBe(1);
    const [user] = await deployment.world.run(readStrongly(deployment.client(['us']).session()));
    expect(user?.value?.edits).toBe(2);
    return reads;
  }

  it('succeeds in its second run while that region is behind', async () => {
    const deployment = await Deployment.ledByUs();
    isolate(deployment.world);
    await deployment.promptly(edit(deployment.client(['us']).session()));
    deployment.world.links.healAll();
    expect(await countEdit(deployment, deployment.client(['eu']).session())).toEqual([0, 1]);
  });

  it('hides the rejection of a write that a stale read has caused', async () => {
    const deployment = await afterCut();
    await deployment.promptly(edit(deployment.client(['us']).session()));
    const session = deployment.client().session();
    const result = session.transact('u', 'stray', async (tx) =>
      (await tx.user.read('u:1')).value ? 'fresh' : tx.user.update('elsewhere:1', { name: 'a' }),
    );
    expect(await deployment.world.run(result.catch(String))).toBe('fresh');
  });

  it.each([
    ['a new session', false, [0, 1]],
    ['the session of that write', true, [1]],
  ])('succeeds in %s while that region is cut off from the leader', async (_, hasToken, reads) => {
    const deployment = await afterCut();
    const writer = deployment.client(['us']).session();
    await deployment.promptly(edit(writer));
    const session = deployment.client().session(hasToken ? { token: writer.token } : {});
    expect(await countEdit(deployment, session)).toEqual(reads);
  });
});

import { describe, expect, it } from 'vitest';
import { emptyVector } from '@atoll/core/clocks/version-vector.js';
import { firstMembership } from '@atoll/core/consensus/membership.js';
import { membershipEntity, writeMemberships } from '@atoll/core/consensus/records.js';
import { entityKey } from '@atoll/core/events/event.js';
import { testHashing } from '@atoll/test/simulation/harness/memory-auth.js';
import { MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import { strongType } from '@atoll/test/simulation/harness/strong-type.js';
import {
  decodeResponse,
  encodeNotification,
  encodeRequest,
  type Request,
  type Response,
} from '../protocol/messages.js';

const payment = strongType('payment');
const types = new Map([
  ['payment', payment],
  ['note', { ...payment, name: 'note', consistency: 'eventual' as const }],
]);

function started(): Promise<MemoryWorld> {
  return MemoryWorld.started({ regions: ['us', 'eu', 'ap'], types, shards: 1 });
}

/** Sends a request as eu would, if it did not follow the protocol. */
async function sendAsEu(world: MemoryWorld, to: string, request: Request): Promise<Response> {
  const payload = encodeRequest(request, testHashing);
  return decodeResponse(await world.run(world.region(to).handlers.request('eu', payload)), testHashing);
}

/** A strong write at `at`, which needs a leader. */
function write(world: MemoryWorld, at: string): Promise<unknown> {
  const operations = [{ field: 'state', op: 'set', value: at }];
  const command = { entity: { type: 'payment', id: 'p' }, kind: 'update' as const, operations };
  return world.run(world.region(at).commands.handle(command, { maxWaitMillis: 20_000 }));
}

describe('an epoch that no election reached, from a region', () => {
  it.each([
    ['the last one of the membership', { membership: 1, counter: Number.MAX_SAFE_INTEGER }],
    ['one of the next membership, which does not exist', { membership: 2, counter: 1 }],
    ['one of the last possible membership', { membership: 2 ** 31 - 1, counter: 1 }],
  ])('does not prevent later elections: %s', async (_name, epoch) => {
    const world = await started();
    await write(world, 'us');
    const at = { epoch, seq: 1 };
    for (const to of ['us', 'ap']) {
      const response = await sendAsEu(world, to, { kind: 'promise', shard: 0, epoch });
      expect(response).toMatchObject({ kind: 'promised', granted: false });
      await sendAsEu(world, to, { kind: 'prevote', shard: 0, epoch, candidate: 'eu' });
      const ack = { kind: 'voter-ack', shards: [[0, { promised: epoch, position: at }]] } as const;
      const heartbeat = { kind: 'leader-heartbeat', shards: [[0, at]] } as const;
      for (const notification of [ack, heartbeat])
        world.network.of('eu')[0]?.notify(to, encodeNotification(notification, testHashing));
    }
    await world.clock.advance(1_000);
    world.links.isolate('eu', ['us', 'ap']);
    await write(world, 'us');
    await write(world, 'ap');
  });

  it('is rejected, but a region that was away while there were many elections takes part again', async () => {
    const world = await started();
    await world.run(world.region('us').leaderAdmin.handover(0, 'us', false));
    world.links.isolate('ap', ['us', 'eu']);
    for (let counter = 1_000; counter <= 5_000; counter += 1_000)
      await sendAsEu(world, 'us', { kind: 'promise', shard: 0, epoch: { membership: 1, counter } });
    await write(world, 'us');
    world.links.healAll();
    await write(world, 'ap');
    await world.run(world.region('us').leaderAdmin.handover(0, 'us', false));
    world.links.isolate('eu', ['us', 'ap']);
    await write(world, 'us');
    await write(world, 'ap');
  });
});

it('an epoch of a new membership is promised as soon as its record is stored, although it may not be decided', async () => {
  const world = await started();
  await world.run(world.region('us').leaderAdmin.handover(0, 'us', false));
  const request = { kind: 'promise', shard: 0, epoch: { membership: 2, counter: 1 } } as const;
  expect(await sendAsEu(world, 'ap', request)).toMatchObject({ granted: false });
  // The others receive the record, but us learns nothing of it.
  for (const other of ['eu', 'ap']) world.links.cut(other, 'us');
  const [first] = firstMembership(['us', 'eu', 'ap']);
  const records = writeMemberships([first, { ...first, number: 2, voters: ['ap', 'us'] }]);
  const command = {
    entity: membershipEntity,
    key: entityKey(membershipEntity),
    operations: [records],
    kind: 'update' as const,
    mutationId: 'voters',
    digest: '',
    isFirstTry: true,
    hasObserved: false,
    bytes: 0,
    sessionVector: emptyVector,
    needsAcks: false,
  } as const;
  const sent = sendAsEu(world, 'us', { kind: 'command', shard: 0, command, waitMillis: 1_000 });
  await expect(sent).rejects.toMatchObject({ code: 'deadline_exceeded' });
  expect(await sendAsEu(world, 'ap', request)).toMatchObject({ granted: true });
});

describe('a request by which a region does the work of an operator', () => {
  it('is in the audit of the region that executes it, with the name of the voter', async () => {
    const world = await started();
    await world.run(world.region('us').leaderAdmin.handover(0, 'us', false));
    const audit = world.telemetry.get('us')?.audit ?? [];
    audit.splice(0);
    const eu = { caller: 'eu', role: 'region', dryRun: false };

    const request = { kind: 'move', shard: 0, type: 'note', to: 'strong', phase: 0 } as const;
    await sendAsEu(world, 'us', { ...request, isAbort: false, mayForward: false });
    const move = { ...eu, action: 'MoveType', target: { shard: 0, type: 'note', to: 'strong' } };
    expect(audit.splice(0)).toMatchObject([
      { ...move, outcome: 'requested' },
      { ...move, outcome: 'done' },
    ]);

    await sendAsEu(world, 'us', { kind: 'handover', shard: 0, to: 'ap', force: true });
    const handover = { ...eu, action: 'HandOver', target: { shard: 0, to: 'ap', force: true } };
    expect(audit.splice(0)).toMatchObject([
      { ...handover, outcome: 'requested' },
      { ...handover, outcome: 'done' },
    ]);

    const rejected = sendAsEu(world, 'us', { kind: 'campaign', shard: 0, stopped: 'ap' });
    await expect(rejected).rejects.toMatchObject({ code: 'invalid_request' });
    expect(audit.splice(0)).toMatchObject([
      { ...eu, action: 'HandOver', target: { shard: 0, to: 'us' }, outcome: 'requested' },
      { ...eu, action: 'HandOver', outcome: 'rejected', code: 'invalid_request' },
    ]);
  });

  it('includes changes of the voters that its leader decides', async () => {
    const world = await started();
    await world.run(world.region('us').leaderAdmin.handover(0, 'us', false));
    const change = { kind: 'remove', region: 'ap', isStopped: false } as const;
    await world.run(
      world.region('eu').membershipAdmin.change(change, { dryRun: false, maxWaitMillis: 20_000 }),
    );
    expect(world.telemetry.get('us')?.audit).toContainEqual(
      expect.objectContaining({
        action: 'ChangeVoters',
        target: { voters: 'eu,us' },
        caller: 'eu',
        role: 'region',
        outcome: 'done',
      }),
    );
  });
});

import { describe, expect, it } from 'vitest';
import { OwnedShards } from '@atoll/engine/executor/owned-shards.js';
import { timingDefault } from '@atoll/engine/ports/limits.js';
import type { Heartbeat } from '@atoll/engine/ports/peers.js';
import type { RegionCursors } from '@atoll/engine/anti-entropy/region-cursors.js';
import type { Staleness } from '@atoll/engine/anti-entropy/staleness.js';
import { ManualClock } from '@atoll/test/simulation/harness/manual-clock.js';
import { testAuth, testHashing } from '@atoll/test/simulation/harness/memory-auth.js';
import { MemoryDatabase } from '@atoll/adapters/memory/memory-database.js';
import { MemoryEventLog } from '@atoll/adapters/memory/memory-event-log.js';
import { regionContext } from '@atoll/test/simulation/harness/region-context.js';
import { MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import type { RegionCursorRow } from '../ports/stores/shard-store.js';
import { decodeNotification } from '../protocol/messages.js';
import { HeartbeatSender, readHeartbeatRecord } from './heartbeat-sender.js';

function heartbeatOf(number: number): Heartbeat {
  return {
    region: 'us',
    actor: 'us~1',
    process: 'us-1',
    number,
    echoes: [],
    shards: [],
  };
}

/**
 * A sender whose database reads take `readingMillis`, with the heartbeats and control records that it sends.
 */
function slowHeartbeatSender(readingMillis: number) {
  const clock = new ManualClock();
  const nowMillis = (): number => clock.wallMillis();
  const log = new MemoryEventLog(new MemoryDatabase({ region: 'eu', actor: 'eu~1', shards: 1, nowMillis }));
  const sent: Heartbeat[] = [];
  const controlRecords: string[] = [];
  const context = regionContext({
    log,
    clock,
    peers: {
      regions: ['us'],
      notify(_to: string, payload: Uint8Array) {
        const message = decodeNotification(payload, testHashing);
        if (message?.kind === 'heartbeat') sent.push(message.heartbeat);
      },
    } as never,
    transport: {
      writeControlRecord: (key: string) => {
        controlRecords.push(key);
        return Promise.resolve();
      },
    } as never,
  });
  const heartbeatSender = new HeartbeatSender(context, {
    clockGuard: { trustedMillis: () => undefined },
    owners: { renewals: 0 },
    publisher: { failureOf: () => undefined },
    ownedShards: new OwnedShards(),
    cursors: {
      readCommitted: () =>
        new Promise((resolve) => {
          const shards = new Map<number, readonly RegionCursorRow[]>();
          clock.after(readingMillis, () => resolve({ beganMillis: 0, shards }));
        }),
    } as Partial<RegionCursors> as RegionCursors,
    staleness: {
      heartbeatSent: () => undefined,
      updateMetrics: () => undefined,
    } as Partial<Staleness> as Staleness,
  });
  return { heartbeatSender, clock, sent, controlRecords };
}

describe('a heartbeat', () => {
  it('echoes only heartbeats that arrived before the cursors were read, with their age', async () => {
    const { heartbeatSender, clock, sent } = slowHeartbeatSender(40);
    heartbeatSender.start();
    heartbeatSender.heartbeatReceived(heartbeatOf(1));
    await clock.advance(timingDefault.heartbeatMillis + 20);
    heartbeatSender.heartbeatReceived(heartbeatOf(2));
    await clock.advance(20);
    expect(sent.map(({ echoes }) => echoes)).toEqual([
      [{ region: 'us', process: 'us-1', number: 1, delayMillis: timingDefault.heartbeatMillis }],
    ]);
    await clock.advance(timingDefault.heartbeatMillis + 40);
    expect(sent.at(-1)?.echoes).toMatchObject([{ number: 2 }]);
  });

  it('does not echo a process that has stopped sending', async () => {
    const { heartbeatSender, clock, sent } = slowHeartbeatSender(0);
    heartbeatSender.start();
    heartbeatSender.heartbeatReceived(heartbeatOf(7));
    await clock.advance(50_000);
    expect(sent.at(-1)?.echoes.length).toBe(1);
    await clock.advance(20_000);
    expect(sent.at(-1)?.echoes).toEqual([]);
  });

  it('is written to the control topic at a longer interval', async () => {
    const { heartbeatSender, clock, sent, controlRecords } = slowHeartbeatSender(0);
    heartbeatSender.start();
    await clock.advance(10_000);
    expect(sent.length).toBe(40);
    expect(controlRecords.length).toBe(10);
    const world = await MemoryWorld.started({ regions: ['eu', 'us'] });
    await world.run(
      world.region('eu').commands.handle(world.incrementCommand('likes', 'a', 2), { maxWaitMillis: 1_000 }),
    );
    await world.clock.advance(3_000);
    const { value, proof } = world.clusters.cluster('us').controlRecords.get('us-1') ?? {};
    expect(testAuth('eu').verify('us', value ?? new Uint8Array(), proof ?? new Uint8Array())).toBe(true);
    const record = JSON.parse(testHashing.fromUtf8(value ?? new Uint8Array()) ?? '') as {
      readonly shards: Readonly<Record<string, { readonly stored: object }>>;
    };
    expect(record).toMatchObject({ v: 1, kind: 'heartbeat', region: 'us', actor: 'us~1', process: 'us-1' });
    const context = {
      identity: world.databases.get('us')!.identity,
      auth: testAuth('us'),
      hashing: testHashing,
    };
    const written = { origin: 'us', shard: 0, offset: '0', value: value ?? new Uint8Array(), proof };
    expect(readHeartbeatRecord(written, context)?.renewals).toBeGreaterThan(1);
    expect(record.shards[world.shardOf('likes', 'a')]).toEqual({
      lastSeq: 0,
      stored: { 'eu~1': 1 },
      applied: { 'eu~1': 1 },
    });
  });
});

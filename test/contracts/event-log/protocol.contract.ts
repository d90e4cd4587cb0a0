import { expect, test } from 'vitest';
import type { EventLog } from '@atoll/engine/ports/event-log.js';
import { ownProtocol } from '@atoll/engine/ports/own-protocol.js';
import { longLeaseMillis, owned, part, processA, processB } from './fixtures.js';

type Opened = () => { readonly log: EventLog; readonly other: EventLog };

const { version } = ownProtocol;

/** The protocol version in use (PROTOCOL §12). */
export function protocolContract(opened: Opened): void {
  test('gives a new database the newest version, until it is lowered', async () => {
    const { log, other } = opened();
    expect(await log.protocol.read()).toEqual({ inUse: version, isSwitched: false });
    for (const lowered of [version - 1, version]) await log.protocol.lowerTo(lowered);
    expect(await other.protocol.read()).toEqual({ inUse: version - 1, isSwitched: false });
    expect(await other.ownership.countRenewal()).toMatchObject({ protocolInUse: version - 1 });
  });

  test('keeps the version of a database that has created an event', async () => {
    const { log } = opened();
    await log.shards.commit([part(await owned(log), { lastSeq: 1 })]);
    await log.protocol.lowerTo(version - 1);
    expect(await log.protocol.read()).toMatchObject({ inUse: version });
  });

  test('switches once, and never goes back', async () => {
    const { log, other } = opened();
    await log.protocol.lowerTo(version - 1);
    expect([await log.protocol.switchTo(version), await other.protocol.switchTo(version)]).toEqual([
      true,
      false,
    ]);
    expect(await log.protocol.switchTo(version - 1)).toBe(false);
    await log.protocol.lowerTo(version - 1);
    expect(await other.protocol.read()).toEqual({ inUse: version, isSwitched: true });
  });

  test('finds an older process only while it renews its leases', async () => {
    const { log } = opened();
    await log.ownership.renew(processA, [], longLeaseMillis);
    expect([
      await log.protocol.hasProcessBelow(version, longLeaseMillis),
      await log.protocol.hasProcessBelow(version + 1, longLeaseMillis),
      await log.protocol.hasProcessBelow(version + 1, 0),
    ]).toEqual([false, true, false]);
  });

  test('leaves a process of the new version its shards', async () => {
    const { log } = opened();
    await log.ownership.renew(processA, [], longLeaseMillis);
    const fence = await owned(log);
    await log.protocol.switchTo(version);
    expect(await log.shards.commit([part(fence)])).toEqual({ fenced: [] });
  });

  test('takes its shards from an older process, gives it no other, and makes it stop', async () => {
    const { log, other } = opened();
    await log.ownership.renew(processA, [], longLeaseMillis);
    const fence = await owned(log);
    await other.protocol.switchTo(version + 1);
    expect(await log.shards.commit([part(fence)])).toEqual({ fenced: [0] });
    for (const process of [processA, processB])
      expect(await log.ownership.takeOver(0, process, longLeaseMillis)).toMatchObject({ kind: 'held' });
    expect(await log.ownership.countRenewal()).toBeUndefined();
  });
}

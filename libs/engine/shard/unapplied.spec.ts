import { describe, expect, it } from 'vitest';
import { MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';

const wait = { maxWaitMillis: 5_000 };

describe('unapplied events', () => {
  it('hold back the applied cursor, and are applied once the events arrive that they depend on', async () => {
    const world = await MemoryWorld.started({ regions: ['eu', 'us', 'ap'] });
    // ap receives the event of eu before the one of us that it depends on.
    world.links.cut('us', 'ap');
    world.links.cut('ap', 'us');
    world.links.cut('ap', 'eu');
    const fromUs = await world.run(
      world.region('us').commands.handle(world.incrementCommand('likes', 'a', 1), wait),
    );
    await world.run(
      world
        .region('eu')
        .commands.handle({ ...world.incrementCommand('likes', 'a', 1), session: fromUs.session }, wait),
    );
    await world.clock.until(
      () => world.storedOf('ap', 'eu', 'likes', 'a') === 1,
      'ap stores the event of eu',
    );
    expect(world.cursorOf('ap', 'eu', 'likes', 'a')).toMatchObject({ stored: 1, applied: 0 });
    const early = await world.run(world.region('ap').reader.read({ type: 'likes', id: 'a' }, wait));
    expect(early.value).toBeUndefined();
    world.links.heal('us', 'ap');
    world.links.heal('ap', 'us');
    world.links.heal('ap', 'eu');
    await world.converged();
    expect(world.cursorOf('ap', 'eu', 'likes', 'a')).toMatchObject({ stored: 1, applied: 1 });
  });

  it('are read from the database together if one event makes many of them ready', async () => {
    const world = await MemoryWorld.started({ regions: ['eu', 'us', 'ap'] });
    const cuts = [
      ['us', 'ap'],
      ['ap', 'us'],
      ['ap', 'eu'],
    ] as const;
    for (const [from, to] of cuts) world.links.cut(from, to);
    const { session } = await world.run(
      world.region('us').commands.handle(world.incrementCommand('likes', 'a', 1), wait),
    );
    for (let built = 0; built < 50; built += 1)
      await world.run(
        world.region('eu').commands.handle({ ...world.incrementCommand('likes', 'a', 1), session }, wait),
      );
    await world.clock.until(
      () => world.storedOf('ap', 'eu', 'likes', 'a') === 50,
      'ap stores the event of eu',
    );
    const before = world.prepareCalls.get('ap') ?? 0;
    for (const [from, to] of cuts) world.links.heal(from, to);
    await world.converged();
    const { value } = await world.run(world.region('ap').reader.read({ type: 'likes', id: 'a' }, wait));
    expect(value).toMatchObject({ count: 51 });
    expect((world.prepareCalls.get('ap') ?? 0) - before).toBeLessThan(10);
  });

  it('quarantine later events of their entity, but no local writes and no other entities', async () => {
    const world = await MemoryWorld.started({
      regions: ['eu', 'us'],
      skewMillis: new Map([['eu', 3_600_000]]),
    });
    await world.run(world.region('eu').commands.handle(world.incrementCommand('likes', 'a', 1), wait));
    await world.clock.until(
      () => world.storedOf('us', 'eu', 'likes', 'a') === 1,
      'us stores an event from the future',
    );
    world.setSkew('eu', 0);
    const own = await world.run(
      world.region('us').commands.handle(world.incrementCommand('likes', 'a', 10), wait),
    );
    expect(own.replayed).toBe(false);
    const quarantined = await world.run(
      world.region('us').log.shards.unapplied({ limit: 10, isQuarantined: true }),
    );
    expect(quarantined).toMatchObject([{ state: 'quarantined', reason: 'beyond_drift' }]);
    const read = await world.run(world.region('us').reader.read({ type: 'likes', id: 'a' }, wait));
    expect(read).toMatchObject({ quarantined: true, value: { count: 10 } });
    await world.run(world.region('eu').commands.handle(world.incrementCommand('likes', 'a', 1), wait));
    await world.clock.until(() => world.storedOf('us', 'eu', 'likes', 'a') === 2, 'us stores the next event');
    const after = await world.run(
      world.region('us').log.shards.unapplied({ limit: 10, isQuarantined: true }),
    );
    expect(after.map(({ reason }) => reason)).toEqual(['beyond_drift', 'quarantined']);
  });
});

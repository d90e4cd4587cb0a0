import { expect, it, vi } from 'vitest';
import { canonicalText } from '@atoll/core/encoding/canonical-json.js';
import { emptyCheckpoint } from '@atoll/core/entity/checkpoint.js';
import { encodeBaseSnapshot } from '@atoll/core/retention/base-snapshot.js';
import { MemoryEventLog } from '@atoll/adapters/memory/memory-event-log.js';
import { likes, MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import { regionContext } from '@atoll/test/simulation/harness/region-context.js';
import { EntityLog, type LoggedEntity } from './entity-log.js';

/** Likes each of the ids in turn. */
async function start(ids: readonly string[]) {
  const world = await MemoryWorld.started({ regions: ['us'], shards: 1 });
  const like = (id: string) =>
    world.region('us').commands.handle(world.incrementCommand('likes', id, 1), { maxWaitMillis: 5_000 });
  for (let at = 0; at < ids.length; at += 500)
    await world.run(Promise.all(ids.slice(at, at + 500).map(like)));
  const database = world.databases.get('us')!;
  const log = new MemoryEventLog(database);
  const context = regionContext({ log, types: likes, clock: world.clock });
  const entityLog = new EntityLog(context);
  const logged = async (id: string) =>
    (await entityLog.withPresent({ entity: { type: 'likes', id }, shard: 0 })) as LoggedEntity;
  const whole = async (id: string) => ({ ...(await logged(id)), eventsMax: Infinity });
  return { database, log, entityLog, logged, whole, telemetry: context.telemetry };
}

it('reads the histories of several entities together, and continues where a statement has ended', async () => {
  const { log, entityLog, whole } = await start(['a', ...Array<string>(4_200).fill('b'), 'c']);
  const statements = vi.spyOn(log.events, 'entityEventRows');
  const histories = await entityLog.histories(await Promise.all(['a', 'b', 'c'].map(whole)));
  expect(histories.map((one) => (one.kind === 'events' ? one.events.length : one.kind))).toEqual([
    1, 4_200, 1,
  ]);
  expect(statements).toHaveBeenCalledTimes(2);
});

it('takes a history beyond the limits for too long, and not for damaged', async () => {
  const { entityLog, whole } = await start(['a', 'a', 'a']);
  const request = await whole('a');
  expect(await entityLog.histories([{ ...request, eventsMax: 3 }])).toMatchObject([{ kind: 'events' }]);
  expect(await entityLog.histories([{ ...request, eventsMax: 2 }])).toMatchObject([{ kind: 'too-long' }]);
  expect(await entityLog.histories([request], 1)).toMatchObject([{ kind: 'too-long' }]);
});

it('leaves out a dot of another entity or of no event, and reports no damage', async () => {
  const { entityLog, logged, telemetry } = await start(['a', 'b', 'a']);
  const dots = [1, 2, 9].map((seq) => ({ actor: 'us~1', seq }));
  expect(await entityLog.eventsOf(await logged('a'), dots)).toMatchObject({ events: [{ dot: { seq: 1 } }] });
  expect(telemetry.problems()).toEqual([]);
});

it('starts from the base snapshot if the checkpoint is older', async () => {
  const { entityLog, logged } = await start(['a', 'a']);
  const subject = await logged('a');
  const baseSnapshot = { state: subject.present, known: subject.present.seen, untilMillis: 1 };
  const choice = { usesCheckpoint: true, prepared: emptyCheckpoint };
  expect(await entityLog.chooseStart(subject, baseSnapshot, choice)).toMatchObject({ start: baseSnapshot });
});

it.each(['histories', 'replay'])(
  'starts again if events are compacted during a call of %s',
  async (method) => {
    const { database, log, entityLog, whole, telemetry } = await start(['a', 'a']);
    const request = await whole('a');
    const { entity, present: state } = request;
    const baseSnapshot = canonicalText(encodeBaseSnapshot({ state, known: state.seen, untilMillis: 1 }));
    const change = {
      entity,
      baseSnapshot,
      events: 2,
      eventsBefore: 0,
      upTo: state.seen,
      kept: [],
      untilMillis: 1,
    };
    vi.spyOn(log.events, 'entityEventRows').mockImplementationOnce(async (ranges, size) => {
      await log.compaction.compactEvents({ shard: 0, ownerEpoch: database.shard(0).ownerEpoch }, [change]);
      return log.events.entityEventRows(ranges, size);
    });
    const [result] =
      method === 'replay'
        ? [await entityLog.replay(request, { kind: 'state', upTo: state.seen })]
        : await entityLog.histories([request]);
    expect(result).toMatchObject({ baseSnapshot: { state: { events: 2 } } });
    expect(telemetry.problems()).toEqual([]);
  },
);

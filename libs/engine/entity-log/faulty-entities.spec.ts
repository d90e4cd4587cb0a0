import { expect, it } from 'vitest';
import { emptyVector } from '@atoll/core/clocks/version-vector.js';
import { regionContext } from '@atoll/test/simulation/harness/region-context.js';
import { FaultyEntities, faultyEntitiesMax, rememberedFaultsMax } from './faulty-entities.js';
import { damagedRow } from './read-failures.js';

const entityAt = (at: number) => ({ type: 'likes', id: `${at}` });

function withWrongRows(count: number) {
  const context = regionContext({});
  const wrong = new Set<string>();
  const checked: string[] = [];
  const repaired: string[] = [];
  const faulty = new FaultyEntities(
    context,
    async ({ entity }) => {
      checked.push(entity.id);
      return wrong.has(entity.id);
    },
    ({ entity }) => void repaired.push(entity.id),
  );
  for (let at = 0; at < count; at += 1) {
    const entity = entityAt(at);
    wrong.add(entity.id);
    faulty.report({ entity, shard: 0 }, { ...damagedRow(entity, 'is missing'), wrongVersion: emptyVector });
  }
  const problems = () => context.telemetry.problems().map(({ problem }) => problem);
  return { faulty, wrong, checked, repaired, problems };
}

it('rejects a wrong row that the status has no room for, until its repair', async () => {
  const { faulty, wrong } = withWrongRows(50);
  const read = () => faulty.rejectWrongRow(entityAt(49), emptyVector);
  expect(read).toThrow('likes/49 is damaged');
  wrong.delete('49');
  await faulty.dropRepaired(entityAt(49));
  expect(read).not.toThrow();
});

it('still rejects a wrong row after another fault of its entity is reported', () => {
  const { faulty } = withWrongRows(1);
  const entity = entityAt(0);
  faulty.report({ entity, shard: 0 }, damagedRow(entity, 'is missing'));
  expect(() => faulty.rejectWrongRow(entity, emptyVector)).toThrow('likes/0 is damaged');
});

it('checks a bounded number of entities at once, and each in turn', async () => {
  const { faulty, wrong, checked, repaired } = withWrongRows(30);
  wrong.delete('29');
  await faulty.dropRepaired();
  expect(checked).toHaveLength(20);
  await faulty.dropRepaired();
  expect(repaired).toEqual(['29']);
});

it('names another entity in the status after a repair, and none after the stop', async () => {
  const { faulty, wrong, problems } = withWrongRows(30);
  wrong.delete('0');
  await faulty.dropRepaired();
  expect(problems()).toHaveLength(faultyEntitiesMax);
  await faulty.stop();
  expect(problems()).toEqual([]);
});

it('reports that it cannot remember more entities', () => {
  const { problems } = withWrongRows(rememberedFaultsMax + 1);
  expect(problems()).toContainEqual(expect.stringContaining('Reads may return wrong rows'));
});

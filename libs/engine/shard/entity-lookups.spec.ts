import { describe, expect, it } from 'vitest';
import { LogUnavailable, ReadRejected } from '../ports/event-log.js';
import { EntityLookups } from './entity-lookups.js';

/** A statement that the lookups have sent. The test responds to it. */
interface Statement {
  readonly ids: readonly string[];
  readonly answer: (states: readonly (string | undefined)[]) => void;
  readonly fail: (error: Error) => void;
}

function lookups() {
  const statements: Statement[] = [];
  const found = new EntityLookups({
    states: async (entities) => {
      const { promise, resolve, reject } = Promise.withResolvers<readonly (string | undefined)[]>();
      statements.push({ ids: entities.map(({ id }) => id), answer: resolve, fail: reject });
      return (await promise).map((state) => ({ state, hasUnapplied: false }));
    },
  });
  const lookUp = async (id: string): Promise<string | undefined> =>
    (await found.find({ type: 'cart', id })).state;
  return { statements, lookUp };
}

/** Runs all pending microtasks. */
async function settle(): Promise<void> {
  for (let turn = 0; turn < 20; turn += 1) await Promise.resolve();
}

const idsOf = (statements: readonly Statement[]): readonly (readonly string[])[] =>
  statements.map(({ ids }) => ids);

describe('EntityLookups', () => {
  it('sends concurrent lookups in one statement, and returns each result to its caller', async () => {
    const { statements, lookUp } = lookups();
    const results = ['a', 'b', 'c'].map(lookUp);
    await settle();
    expect(idsOf(statements)).toEqual([['a', 'b', 'c']]);
    statements[0]?.answer(['"a"', undefined, '"c"']);
    expect(await Promise.all(results)).toEqual(['"a"', undefined, '"c"']);
  });

  it('collects lookups while two statements are running', async () => {
    const { statements, lookUp } = lookups();
    const first = [lookUp('a')];
    await settle();
    first.push(lookUp('b'));
    await settle();
    const later = [lookUp('a'), lookUp('c'), lookUp('d')];
    await settle();
    expect(idsOf(statements)).toEqual([['a'], ['b']]);
    statements[0]?.answer(['"old"']);
    await settle();
    expect(idsOf(statements)).toEqual([['a'], ['b'], ['a', 'c', 'd']]);
    statements[1]?.answer(['"b"']);
    statements[2]?.answer(['"new"', '"c"', '"d"']);
    expect(await Promise.all([...first, ...later])).toEqual(['"old"', '"b"', '"new"', '"c"', '"d"']);
  });

  it('puts at most 500 lookups in a statement', async () => {
    const { statements, lookUp } = lookups();
    const results = Array.from({ length: 1_100 }, (_, at) => lookUp(`e${at}`));
    for (let next = 0; next < 3; next += 1) {
      await settle();
      statements[next]?.answer(statements[next]?.ids ?? []);
    }
    await Promise.all(results);
    expect(statements.map(({ ids }) => ids.length)).toEqual([500, 500, 100]);
  });

  it('asks again for the states that did not fit into a result', async () => {
    const { statements, lookUp } = lookups();
    const results = ['a', 'b', 'c', 'd'].map(lookUp);
    await settle();
    statements[0]?.answer(['"long"']);
    await settle();
    expect(idsOf(statements.slice(1))).toEqual([['b', 'c', 'd']]);
    statements[1]?.answer(['"b"', '"c"', '"d"']);
    expect(await Promise.all(results)).toEqual(['"long"', '"b"', '"c"', '"d"']);
  });

  it('fails only the lookup of a row that cannot be read', async () => {
    const { statements, lookUp } = lookups();
    const results = Promise.allSettled(['a', 'bad', 'c'].map(lookUp));
    await settle();
    statements[0]?.fail(new ReadRejected('invalid page'));
    await settle();
    expect(idsOf(statements.slice(1))).toEqual([['a'], ['bad']]);
    statements[1]?.answer(['"a"']);
    statements[2]?.fail(new ReadRejected('invalid page'));
    await settle();
    statements[3]?.answer(['"c"']);
    const [a, bad, c] = await results;
    expect([a, c]).toMatchObject([{ value: '"a"' }, { value: '"c"' }]);
    expect(bad).toMatchObject({ reason: expect.any(LogUnavailable) });
  });

  it('fails all lookups while the database is down, and reads again afterwards', async () => {
    const { statements, lookUp } = lookups();
    const results = Promise.allSettled(['a', 'b', 'c'].map(lookUp));
    await settle();
    statements[0]?.fail(new LogUnavailable('away'));
    expect((await results).map(({ status }) => status)).toEqual(['rejected', 'rejected', 'rejected']);
    expect(statements).toHaveLength(1);
    const again = lookUp('a');
    await settle();
    statements[1]?.answer(['"a"']);
    expect(await again).toBe('"a"');
  });

  it('sends no malformed name to the database', async () => {
    const { statements, lookUp } = lookups();
    for (const id of ['a\u0000', 'b', '\ud800']) void lookUp(id);
    await settle();
    expect(idsOf(statements)).toEqual([['', 'b', '']]);
  });
});

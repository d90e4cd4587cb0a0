import { randomBytes, randomUUID } from 'node:crypto';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { newMutationId } from '@atoll/client';
import { sendOverHttp } from '../api/grpc/both-protocols.js';
import { compiledModule } from '../paths.js';
import { openFaultHarness, type FaultHarness } from './faults/fault-harness.js';
import { execute } from './own-database.js';
import { sharedStack } from './shared-stack.js';
import { until } from './until.js';

const millisMax = 120_000;
const requests = 40;

let harness: FaultHarness;
beforeAll(async () => {
  harness = await openFaultHarness(sharedStack(), {
    regions: ['us'],
    processes: { us: 2 },
    schema: compiledModule('api/schema.js'),
  });
  const owners = () =>
    execute(harness.databaseUrl('us'), "select distinct owner from atoll.shard_owner where owner <> ''");
  await until(async () => (await owners()).length === 2, { millisMax });
}, millisMax);
afterAll(() => harness?.close(), millisMax);

/** One attempt of a handler that creates a record with a random id. Retryable errors are retried. */
async function create(writeNumber: string) {
  const request = {
    path: { type: 'record', id: randomUUID() },
    body: { operations: [{ field: 'value', op: 'set', value: writeNumber }] },
    headers: {
      'idempotency-key': newMutationId('us'),
      'idempotency-numbers': writeNumber,
      'if-none-match': '*',
    },
  };
  for (;;) {
    const { body } = await sendOverHttp(harness.url('us'), 'ChangeEntity', request);
    if (body.retryable !== true || body.code === 'internal') return body;
  }
}

it(
  'four simultaneous attempts with random ids store one entity, in the shards of two processes',
  async () => {
    const attemptFourTimes = async (): Promise<void> => {
      const writeNumber = `${randomBytes(16).toString('base64url')}:1`;
      const responses = await Promise.all([1, 2, 3, 4].map(() => create(writeNumber)));
      const stored = responses.find(({ code }) => code === undefined);
      const holder = { mutationId: stored?.mutationId, type: 'record', id: stored?.id };
      expect(responses.filter((response) => response !== stored)).toMatchObject(
        Array(3).fill({ code: 'mutation_reused', holder }),
      );
    };
    // First one request after the other, and then all at once, so that a batch has several clashes.
    for (let count = 0; count < requests; count += 1) await attemptFourTimes();
    await Promise.all(Array.from({ length: requests }, attemptFourTimes));
    const sql = `select count(*)::int as entities from atoll.entity where type = 'record'`;
    expect(await execute(harness.databaseUrl('us'), sql)).toEqual([{ entities: 2 * requests }]);
  },
  millisMax,
);

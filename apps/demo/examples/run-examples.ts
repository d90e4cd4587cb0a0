import { sendWrite, type WriteEnd } from '../workload/send-write.js';
import { newMutationId } from '@atoll/client';
import { retryCall } from '@atoll/client/internal';
import type { EntityRef, Json, JsonObject, WriteResult } from '@atoll/api/types.js';
import { CommandFailed, exitCodes } from '@atoll/cli/terminal/exit.js';
import type { Table } from '@atoll/cli/terminal/table.js';
import { startClient } from '../workload/sequential-client.js';
import { clientOf, recordWrite, partOf, wasDenied, type Workload } from '../workload/workload.js';
import type { ObservedValues, ThreeRegions, Example, Expectation, ExampleClient } from './example.js';

/**
 * The region may wait this long for other regions. While the links are cut, they do not respond. Enough for a
 * busy machine.
 */
const attemptWaitMillis = 1_000;

const wholeValue = [{ field: '*', take: (value: Json): Json => value }];

export interface ExampleResult {
  readonly name: string;
  readonly summary: string;
  readonly passed: boolean;
  readonly expectations: readonly Expectation[];
  readonly table: Table;
}

export interface ExamplesContext {
  readonly workload: Workload;
  readonly runId: string;
  readonly regions: readonly string[];
  /** Cuts the links between all regions. */
  cutLinks(): Promise<void>;
  healLinks(): Promise<void>;
  /** Waits until every region has all writes. */
  converge(): Promise<void>;
}

/**
 * Runs all examples in parallel, phase by phase: prepare, write while all links are cut, heal, write again.
 * Reads every region after each phase. Writes of different regions during the partition are concurrent.
 */
export async function runExamples(
  context: ExamplesContext,
  examples: readonly Example[],
): Promise<readonly ExampleResult[]> {
  const client = createExampleClient(context);
  /** Waits for all examples, because the history is closed after an error. */
  const all = async (phase: (example: Example) => Promise<unknown> | undefined): Promise<void> => {
    const results = await Promise.allSettled(examples.map(async (example) => phase(example)));
    for (const result of results) if (result.status === 'rejected') throw result.reason;
  };
  const readAll = (): Promise<readonly ByRegion[]> =>
    Promise.all(examples.map((example) => readEverywhere(context, example.entity(client))));

  await all((example) => example.prepare?.(client));
  await context.converge();
  await context.cutLinks();
  let partitioned: readonly ByRegion[];
  try {
    await all((example) => example.whilePartitioned(client));
    partitioned = await readAll();
  } finally {
    await context.healLinks();
  }
  await context.converge();
  const healed = await readAll();
  await all((example) => example.afterHeal?.(client));
  await context.converge();
  const afterwards = await readAll();

  return Promise.all(
    examples.map(async (example, index) => {
      const values: ObservedValues = {
        partitioned: partitioned[index] ?? {},
        healed: healed[index] ?? {},
        ...(example.afterHeal === undefined ? {} : { afterwards: afterwards[index] ?? {} }),
      };
      const expectations = await example.expect(client, values);
      const passed = expectations.every(({ holds }) => holds);
      return {
        name: example.name,
        summary: example.summary,
        passed,
        expectations,
        table: tableOf(context, example, values),
      };
    }),
  );
}

type ByRegion = Readonly<Record<string, JsonObject | null>>;

async function readEverywhere(context: ExamplesContext, entity: EntityRef): Promise<ByRegion> {
  const reads = context.regions.map(async (region) => {
    const { value } = await retryCall(() => clientOf(context.workload, region).read(entity));
    return [region, value] as const;
  });
  return Object.fromEntries(await Promise.all(reads));
}

function tableOf({ regions }: ExamplesContext, example: Example, observed: ObservedValues): Table {
  const row = (phase: string, values: ByRegion): readonly string[] => [
    phase,
    ...regions.map((region) => example.show(values[region] ?? null)),
  ];
  return {
    columns: ['', ...regions],
    rows: [
      row('partitioned', observed.partitioned),
      row('healed', observed.healed),
      ...(observed.afterwards === undefined ? [] : [row('afterwards', observed.afterwards)]),
    ],
  };
}

/** The result of a write that must succeed. */
function expectSuccess(end: WriteEnd): WriteResult {
  if (end.kind === 'ok') return end.write;
  throw new CommandFailed(exitCodes.failedCheck, `an example could not be written: ${end.error.message}`);
}

function strongOperations(
  workload: Workload,
): Pick<ExampleClient, 'tryReadStrong' | 'readStrong' | 'compareAndSet'> {
  return {
    async tryReadStrong(region, entity) {
      const client = startClient(workload, { consistency: 'strong', maxWaitMillis: attemptWaitMillis });
      return (await client.readFields(region, entity, wholeValue)).answer;
    },
    readStrong: (region, entity) =>
      retryCall(() => clientOf(workload, region).read(entity, { consistency: 'strong' })),
    async compareAndSet(region, { type, id, value, version }, field, newValue) {
      const expected = value?.[field] ?? null;
      const swap = { entity: { type, id }, field, expected, value: newValue, version };
      const { end } = await startClient(workload).compareAndSet(region, swap);
      if (wasDenied(end)) return false;
      expectSuccess(end);
      return true;
    },
  };
}

function createExampleClient({ workload, runId, regions }: ExamplesContext): ExampleClient {
  const [first = '', second = first, third = second] = regions;
  const threeRegions: ThreeRegions = [first, second, third];
  return {
    regions: threeRegions,
    id: (name) => `${name}.${runId}`,
    async write(region, entity, ...operations) {
      return expectSuccess((await startClient(workload).change(region, { entity, operations })).end);
    },
    async create(region, entity, ...operations) {
      return expectSuccess(
        (await startClient(workload).change(region, { entity, operations, ifNoneMatch: '*' })).end,
      );
    },
    async tryWrite(region, entity, operation) {
      const client = startClient(workload, { maxWaitMillis: attemptWaitMillis });
      const { end } = await client.change(region, { entity, operations: [operation] });
      if (wasDenied(end)) return false;
      expectSuccess(end);
      return true;
    },
    ...strongOperations(workload),
    async remove(region, entity) {
      return expectSuccess((await startClient(workload).remove(region, entity)).end);
    },
    async writeInTwoRegions(near, far, entity, operation) {
      const mutationId = newMutationId(near);
      const process = workload.nextProcess();
      const invoked = workload.recorder.nanoseconds();
      const ends: WriteEnd[] = [];
      for (const region of [near, far]) {
        ends.push(
          await sendWrite(
            [clientOf(workload, region)],
            (client) => client.change(entity, { operations: [operation] }, { mutationId }),
            { timeoutMillis: workload.patienceMillis },
          ),
        );
      }
      const end = ends.find(({ kind }) => kind === 'ok') ?? (ends[0] as WriteEnd);
      const parts = [partOf(entity, operation)];
      recordWrite(workload, { process, sessionName: null, region: near, parts, mutationId, invoked, end });
      expectSuccess(end);
    },
    async conflicts(region, { type, id }, state) {
      const page = await retryCall(() => clientOf(workload, region).conflicts({ type, id, state }));
      return page.conflicts;
    },
    async resolve(region, { type, entityId, version }, operation) {
      const change = {
        entity: { type, id: entityId },
        operations: [operation],
        ...(version !== null && { observed: version }),
      };
      return expectSuccess((await startClient(workload).change(region, change)).end);
    },
  };
}

import type { Json, JsonObject } from '@atoll/api/types.js';
import { newMutationId } from '@atoll/client';
import { retryCall } from '@atoll/client/internal';
import { valueKey } from '../consistency-checker/check-run.js';
import { entryField } from '../consistency-checker/history-line.js';
import { changeInBatch, type BatchedChange } from './batch.js';
import type { RetailLine } from './retail-file.js';
import {
  commandsOf,
  type MovingCustomer,
  type PlannedRetry,
  type RetailCommand,
  type RetailPlan,
} from './retail-plan.js';
import { sendWrite, type WriteEnd } from './send-write.js';
import { startClient, type SequentialClient } from './sequential-client.js';
import { clientOf, recordWrite, partOf, type Workload } from './workload.js';

/** Counts of a replay. */
export interface ReplayCounts {
  /** Commands sent, each counted once. */
  commands: number;
  /** Deliberate retries, by kind. */
  readonly retried: Record<PlannedRetry | 'raced', number>;
  /**
   * Retries that returned the first outcome. A raced command can be stored in both regions; one of the events
   * is then a duplicate.
   */
  answeredAsBefore: number;
  readonly moves: { customers: number; readTheirWrites: number };
}

export interface RetailReplay {
  readonly workload: Workload;
  readonly lines: readonly RetailLine[];
  readonly plan: RetailPlan;
  /** The counters before the replay, by `valueKey`. */
  readonly before: ReadonlyMap<string, number>;
  readonly counts: ReplayCounts;
}

/** Lines per batch, with two changes each. Few, because a large batch delays everything else for a moment. */
const linesPerBatch = 10;
const batchersPerRegion = 2;
const movingAtOnce = 8;

export function startCounts(): ReplayCounts {
  return {
    commands: 0,
    retried: { again: 0, elsewhere: 0, raced: 0 },
    answeredAsBefore: 0,
    moves: { customers: 0, readTheirWrites: 0 },
  };
}

/**
 * Sends a part of the lines of the customers who stay in one region, to all regions at once.
 *
 * @param from where the part begins, as a share of each region's lines
 * @param until where it ends
 */
export async function replayBatched(replay: RetailReplay, from: number, until: number): Promise<void> {
  const batchers = [...replay.plan.batched].flatMap(([region, lines]) => {
    const queue = lines.slice(Math.floor(from * lines.length), Math.floor(until * lines.length));
    return Array.from({ length: batchersPerRegion }, () => sendBatches(replay, region, queue));
  });
  await Promise.all(batchers);
}

/**
 * Sends the lines of the customers who move. A customer who moves during a network partition waits for its
 * end.
 */
export async function replayMoving(replay: RetailReplay): Promise<void> {
  const queue = [...replay.plan.moving];
  await Promise.all(
    Array.from({ length: movingAtOnce }, async () => {
      for (let next = queue.shift(); next; next = queue.shift()) await followCustomer(replay, next);
    }),
  );
}

function lineAt({ lines }: RetailReplay, index: number): RetailLine {
  const line = lines[index];
  if (line === undefined) throw new Error(`the plan names line ${index} of ${lines.length}`);
  return line;
}

async function sendBatches(replay: RetailReplay, region: string, queue: number[]): Promise<void> {
  const { workload, counts } = replay;
  const processes = Array.from({ length: 2 * linesPerBatch }, () => workload.nextProcess());
  while (queue.length > 0) {
    const commands = queue.splice(0, linesPerBatch).flatMap((index) => commandsOf(lineAt(replay, index)));
    const wanted = commands.map(({ entity, operation }, at): BatchedChange => ({
      process: processes[at] ?? 0,
      entity,
      operations: [operation],
    }));
    await changeInBatch(workload, region, wanted);
    counts.commands += wanted.length;
  }
}

/** Sends the lines of a moving customer one after another, with one session token. */
async function followCustomer(replay: RetailReplay, customer: MovingCustomer): Promise<void> {
  const { workload, counts } = replay;
  const client = startClient(workload, { session: true });
  const { cart, from, to, lines, linesBefore } = customer;
  counts.moves.customers += 1;
  for (const [at, index] of lines.entries()) {
    const region = at < linesBefore ? from : to;
    if (at === linesBefore) {
      const done = lines.slice(0, at).map((one) => lineAt(replay, one));
      const read = await client.read(region, { type: 'cart', id: cart }, 'lines', (value) =>
        fieldOf(value, 'lines'),
      );
      if (holdsAll(read, done, replay)) counts.moves.readTheirWrites += 1;
    }
    for (const command of commandsOf(lineAt(replay, index))) {
      await sendPlanned(replay, client, { region, other: region === from ? to : from, command, line: index });
      counts.commands += 1;
    }
  }
}

function fieldOf(value: Json, field: string): Json {
  return (value as JsonObject | null)?.[field] ?? null;
}

/** True if the cart contains everything that the customer added so far. */
function holdsAll(read: Json, done: readonly RetailLine[], { before }: RetailReplay): boolean {
  const sums = new Map<string, number>();
  for (const { cart, stockCode, quantity } of done) {
    const earlier = before.get(valueKey('cart', cart, entryField('lines', stockCode))) ?? 0;
    if (quantity >= 0) sums.set(stockCode, (sums.get(stockCode) ?? earlier) + quantity);
  }
  const shown = (read ?? {}) as JsonObject;
  return [...sums].every(([sku, sum]) => (shown[sku] ?? 0) === sum);
}

interface PlannedCommand {
  readonly region: string;
  readonly other: string;
  readonly command: RetailCommand;
  readonly line: number;
}

async function sendPlanned(
  replay: RetailReplay,
  client: SequentialClient,
  planned: PlannedCommand,
): Promise<void> {
  const { workload, plan, counts } = replay;
  const { region, other, command, line } = planned;
  const { entity, operation } = command;
  const { end, mutationId } = await client.change(region, { entity, operations: [operation] });
  const retry = plan.retried.get(line);
  if (retry === undefined) return;
  counts.retried[retry] += 1;
  const token = client.token();
  const again = clientOf(workload, retry === 'again' ? region : other);
  const options = { mutationId, ...(token === undefined ? {} : { session: token }) };
  const answer = await retryCall(() => again.change(entity, { operations: [operation] }, options), {
    timeoutMillis: workload.patienceMillis,
  });
  if (end.kind === 'ok' && answer.dot === end.write.dot) counts.answeredAsBefore += 1;
}

/** Sends the raced lines to both regions at once, like a retry after a timeout. */
export async function raceLines(replay: RetailReplay, regions: readonly [string, string]): Promise<void> {
  const { plan, counts } = replay;
  const racers = 12;
  const queue = plan.raced.flatMap((index) => commandsOf(lineAt(replay, index)));
  await Promise.all(
    Array.from({ length: racers }, async () => {
      const process = replay.workload.nextProcess();
      for (let next = queue.shift(); next; next = queue.shift()) {
        await race(replay, process, regions, next);
        counts.commands += 1;
      }
    }),
  );
}

async function race(
  replay: RetailReplay,
  process: number,
  regions: readonly [string, string],
  { entity, operation }: RetailCommand,
): Promise<void> {
  const { workload, counts } = replay;
  const [near, far] = regions;
  const mutationId = newMutationId(near);
  const invoked = workload.recorder.nanoseconds();
  const attempt = (region: string): Promise<WriteEnd> =>
    sendWrite(
      [clientOf(workload, region)],
      (client) => client.change(entity, { operations: [operation] }, { mutationId }),
      { timeoutMillis: workload.patienceMillis },
    );
  const [first, second] = await Promise.all([attempt(near), attempt(far)]);
  const end = first.kind === 'ok' ? first : second;
  recordWrite(workload, {
    process,
    sessionName: null,
    region: near,
    parts: [partOf(entity, operation)],
    mutationId,
    invoked,
    end,
  });
  counts.retried.raced += 1;
  if (first.kind === 'ok' && second.kind === 'ok' && first.write.dot === second.write.dot)
    counts.answeredAsBefore += 1;
}

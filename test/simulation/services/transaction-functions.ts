/**
 * Requests run transaction functions through the real client. Services crash, responses are lost, and two
 * attempts of one request race in different regions.
 *
 * A function reads some of five shifts. If more than one of them exists, it deletes one. Otherwise it creates
 * or rewrites others, throws, or makes a write that a region rejects. So two functions often write what the
 * other has only read (write skew), and a retry decides differently from its first attempt.
 *
 * A first run reads in the nearest region, which can be behind, restored, or cut off from the leader. Each
 * result and each error that reaches a caller must still fit the order of the commits.
 */
import { AtollError, type RequestRejected, type AtollClient, type Transaction } from '@atoll/client';
import type { MemoryDatabase } from '@atoll/adapters/memory/memory-database.js';
import { dotKey } from '@atoll/core/clocks/dot.js';
import { compareEpochs, parseEpoch } from '@atoll/core/consensus/epoch.js';
import type { Event } from '@atoll/core/events/event.js';
import type { Atoll } from '@atoll/schema';
import { createSimClient, type ServiceFaults } from '../browsers/sim-service.js';
import { check, readEvent } from '../checks/commit-checks.js';
import type { SeededRandom } from '../harness/seeded-random.js';
import type { SimWorld } from '../world/sim-world.js';

const type = 'shift';
const partitionKey = 's';
const ids = ['a', 'b', 'c', 'd', 'e'].map((name) => `${partitionKey}:${name}`);

/** The holder of each shift, or `null` if the shift does not exist. Each run writes its own number. */
type Holders = ReadonlyMap<string, number | null>;

/** One execution of a function. Its number is its index in `runs`, and its result. */
interface Run {
  readonly request: number;
  readonly reads: Holders;
  readonly writes: Holders;
  /** `rejection by a region`: its write is invalid, so it is rejected before the leader checks the reads. */
  readonly ending: 'result' | 'error' | 'rejection by a region';
}

/** A call that has returned the number of a run, or has thrown its rejection. */
interface Outcome {
  readonly request: number;
  readonly run: number;
  /** The first run of the call, if it has read in the nearest region. */
  readonly localRun: number | undefined;
  /** They count only if the history is checked, which a run that has lost decisions skips. */
  readonly situations: ReadonlySet<string>;
  readonly invokedMillis: number;
  readonly completedMillis: number;
}

interface Request {
  readonly number: number;
  readonly key: string;
  readonly ids: readonly string[];
  readonly kind: 'swap' | 'leave' | 'stray' | 'look';
}

/** How a run ends if at most one of its shifts exists. Default: with a result. */
const endingsWithoutSpare: Partial<Record<Request['kind'], Run['ending']>> = {
  leave: 'error',
  stray: 'rejection by a region',
};

class Rejected extends Error {
  constructor(readonly run: number) {
    super('the last shift cannot be left');
  }
}

export class TransactionFunctions {
  private readonly runs: Run[] = [];
  private readonly outcomes: Outcome[] = [];
  /** Of the session of the last call that had an outcome. */
  private token: string | undefined;

  constructor(
    private readonly world: SimWorld,
    private readonly random: SeededRandom,
  ) {}

  /** The requests begin within `spanMillis`. */
  async run({ requests, spanMillis }: { requests: number; spanMillis: number }): Promise<void> {
    await Promise.all(Array.from({ length: requests }, (_, number) => this.send(number, spanMillis)));
  }

  private async send(number: number, spanMillis: number): Promise<void> {
    const { world, random } = this;
    // In bursts, so that requests meet.
    await world.pause((random.between(0, 9) * spanMillis) / 10);
    const request: Request = {
      number,
      key: world.mutationId(random.pick(world.regions)),
      ids: [...new Set(Array.from({ length: 3 }, () => random.pick(ids)))],
      kind: random.pick(['swap', 'swap', 'swap', 'leave', 'stray', 'look'] as const),
    };
    for (let attempt = 1; attempt <= 3; attempt += 1) {
      const isRace = random.chance(0.3);
      const ended = await Promise.all([this.attempt(request), isRace && this.attempt(request)]);
      if (ended.every(Boolean)) world.tally('attempts of a transaction raced');
      // The caller of the service can lose its response too.
      if (ended.includes(true) && random.chance(0.5)) return;
      await world.pause(random.between(0, 400));
    }
  }

  /** @returns whether the call has an outcome */
  private async attempt(request: Request): Promise<boolean> {
    const { world, random } = this;
    const faults: ServiceFaults = { unreachable: new Set(), responseLoss: 0.08, keyAgeMillis: 0 };
    if (random.chance(0.2)) world.clock.after(random.between(0, 300), () => (faults.hasCrashed = true));
    const nearest = this.pickNearest();
    /** The regions that have served a read without the leader. */
    const readIn = new Set<string>();
    const situations = new Set<string>();
    const onResponse = (region: string, consistency: string | undefined, error?: RequestRejected): void => {
      if (error?.code === 'not_leader' && readIn.has(region))
        situations.add('transaction read in a region that is cut off from the leader');
      if (error || (consistency !== 'session' && consistency !== 'eventual')) return;
      readIn.add(region);
      if (this.isRestored(region)) situations.add('transaction read in a restored region');
    };
    const client = createSimClient({ world, random, faults, onResponse }, nearest) as AtollClient<Atoll>;
    const session = client.session({
      request: { key: request.key, user: request.number, content: null },
      token: random.chance(0.3) ? this.token : undefined,
    });
    const invokedMillis = world.now;
    const own: number[] = [];
    let run: number;
    try {
      run = await session.transact(partitionKey, 'shifts', (tx) => this.decide(tx, request, own));
    } catch (error) {
      if (error instanceof Rejected) {
        world.tally('transaction rejected');
        run = error.run;
      } else if (!(error instanceof AtollError)) throw error;
      else if (error.code === 'cross_partition') {
        run = own.at(-1)!;
        check(
          this.runs[run]!.ending === 'rejection by a region',
          `§8: request ${request.number} got the rejection of an earlier run`,
        );
        world.tally('transaction rejected by a region');
      } else {
        // Only in the simulation do the records of commands outlast their events.
        check(
          error.code !== 'result_erased' || !!world.shape.compactsEvents,
          `a result is gone: ${error.message}`,
        );
        world.tally(`transaction: ${faults.hasCrashed ? 'crash' : error.code}`);
        return false;
      }
    }
    const localRun = readIn.size > 0 ? own[0] : undefined;
    this.outcomes.push({
      request: request.number,
      run,
      localRun,
      situations,
      invokedMillis,
      completedMillis: world.now,
    });
    this.token = session.token;
    this.tallyRuns(own, run);
    return true;
  }

  /** Prefers a restored region, because few runs have one. */
  private pickNearest(): string {
    const { regions } = this.world;
    return this.random.pick([...regions, ...regions.filter((region) => this.isRestored(region))]);
  }

  private isRestored(region: string): boolean {
    return this.world.restored.has(this.world.database(region).memory);
  }

  /** @param own gets the number of the run */
  private async decide(tx: Transaction<Atoll>, request: Request, own: number[]): Promise<number> {
    const shifts = tx.entities(type);
    // One after the other, so that other transactions commit in between.
    const reads = new Map<string, number | null>();
    for (const id of request.ids)
      reads.set(id, ((await shifts.read(id)).value?.['holder'] as number) ?? null);
    const writes = new Map<string, number | null>();
    const [first, ...others] = request.ids.filter((id) => reads.get(id) !== null);
    const ending = (others.length === 0 && endingsWithoutSpare[request.kind]) || 'result';
    const number = this.runs.push({ request: request.number, reads, writes, ending }) - 1;
    own.push(number);
    if (ending === 'error') throw new Rejected(number);
    if (ending === 'rejection by a region') shifts.update('elsewhere:a', { holder: number });
    if (ending !== 'result' || request.kind === 'look') return number;
    const options = { metadata: { run: String(number) } };
    if (first !== undefined && others.length > 0) {
      writes.set(first, null);
      shifts.delete(first, options);
      return number;
    }
    for (const id of request.ids.slice(0, 2)) {
      writes.set(id, number);
      shifts.update(id, { holder: number }, options);
    }
    return number;
  }

  /** @param own the runs of one call, which has ended with the outcome of the run `shown` */
  private tallyRuns(own: readonly number[], shown: number): void {
    const { world, runs } = this;
    const [first, second] = own.map((number) => runs[number]!);
    const last = runs[own.at(-1)!];
    if (first && second) {
      world.tally('transaction ran again');
      const changed = [...first.reads].flatMap(([id, holder]) => (second.reads.get(id) === holder ? [] : id));
      if (first.writes.size > 0 && changed.length > 0 && !changed.some((id) => first.writes.has(id)))
        world.tally('transaction prevented write skew');
    }
    if (!last || own.includes(shown)) return;
    const keysOf = ({ writes }: Run): string => [...writes.keys()].join();
    if (last.writes.size === 0) world.tally('transaction replayed after a rejection');
    else if (keysOf(last) !== keysOf(runs[shown]!)) world.tally('transaction replayed after other writes');
  }

  /**
   * Executes the committed runs one after another, in the order of the log, and compares what they have read.
   */
  checkEnd(database: MemoryDatabase): void {
    const { world, runs, outcomes } = this;
    const groups = [...Map.groupBy(decidedEvents(database), ({ metadata }) => Number(metadata?.['run']))];
    /** The state before each commit, and the last one. */
    const states: Holders[] = [new Map(ids.map((id) => [id, null]))];
    const commitOfRequest = new Map<number, number>();
    for (const [index, [number, events]] of groups.entries()) {
      const { request, reads, writes } = runs[number]!;
      check(events.length === writes.size, `§8: run ${number} has ${events.length} of ${writes.size} events`);
      check(
        !commitOfRequest.has(request),
        `§5: the transaction of request ${request} has taken effect twice`,
      );
      check(
        matches(reads, states[index]!),
        `§8: run ${number} has committed, although its reads had changed`,
      );
      commitOfRequest.set(request, index);
      states.push(new Map([...states[index]!, ...writes]));
      world.tally('transaction committed');
      if ([...reads.values()].includes(null)) world.tally('transaction read an absent entity');
    }

    const withWrites = outcomes.filter(({ run }) => runs[run]!.writes.size > 0);
    for (const { request, run, localRun, situations, invokedMillis } of outcomes) {
      for (const situation of situations) world.tally(situation);
      const own = commitOfRequest.get(request);
      const acknowledged = withWrites.filter(({ completedMillis }) => completedMillis < invokedMillis);
      const earliest = Math.max(
        0,
        ...acknowledged.map((one) => (commitOfRequest.get(one.request) ?? -1) + 1),
      );
      const local = runs[localRun ?? -1];
      if (local && !states.slice(earliest).some((state) => matches(local.reads, state))) {
        world.tally('transaction read in a region that is behind');
        if (local.writes.size === 0) world.tally(`transaction hid a stale ${local.ending}`);
      }
      if (runs[run]!.writes.size > 0) {
        check(
          groups[own ?? -1]?.[0] === run,
          `§5: request ${request} got the result of run ${run}, which is not stored`,
        );
        const epochOf = (index: number) => groups[index]?.[1][0]?.epoch;
        if (earliest > own! && epochOf(earliest - 1) !== epochOf(own!))
          world.tally('transaction replayed by another leader');
        continue;
      }
      // A run without writes must fit a moment after the call began, and before its request took effect.
      const possible = states.slice(earliest, (own ?? groups.length) + 1);
      check(
        possible.some((state) => matches(runs[run]!.reads, state)),
        `§8: request ${request} got the outcome of run ${run}, whose reads are of no moment before its own commit`,
      );
    }
  }
}

function matches(reads: Holders, state: Holders): boolean {
  return [...reads].every(([id, holder]) => state.get(id) === holder);
}

/** The events of all shifts that were not discarded, in the order of the strong log. */
function decidedEvents({ shards }: MemoryDatabase): readonly Event[] {
  const events = shards.flatMap(({ histories, discarded }) =>
    ids
      .flatMap((id) => histories.get(`${type}/${id}`) ?? [])
      .filter((record) => !discarded.has(dotKey(record)))
      .map(({ bytes }) => readEvent(bytes)),
  );
  const epochOf = ({ epoch = '' }: Event) => parseEpoch(epoch)!;
  return events.sort((a, b) => compareEpochs(epochOf(a), epochOf(b)) || a.dot.seq - b.dot.seq);
}

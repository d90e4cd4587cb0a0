/** Runs the real sessions, failover, routing and queues of clients against model regions. */
import { AtollError, newMutationId, type AtollClient } from '@atoll/client';
import { combineRegions, createRegionClients, type RegionClient } from '@atoll/client/internal';
import { ManualClock } from '../simulation/harness/manual-clock.js';
import { SeededRandom } from '../simulation/harness/seeded-random.js';
import { callMillisMax, findViolations, type CallRecord, type History } from './checks.js';
import { ClientProcess } from './client-process.js';
import { ModelNetwork } from './model-network.js';
import { entityIdOf, ModelRegions, type ModelCall } from './model-regions.js';
import { regionNames, type Caller, type Operation, type Scenario, type Stall } from './scenario.js';

type Session = ReturnType<AtollClient['session']>;

interface Client {
  readonly atoll: AtollClient;
  readonly nearest: RegionClient;
}

/** After this time of steady calls, the client must have forgotten all faults. */
const recoveryMillis = 35_000;

export interface RunResult {
  /** The first violation of each check. */
  readonly violations: readonly string[];
  readonly history: History;
}

export async function runScenario(scenario: Scenario): Promise<RunResult> {
  const history = await new Run(scenario).run();
  return { violations: findViolations(history), history };
}

class Run {
  private readonly world = new ManualClock();
  private readonly random: SeededRandom;
  private readonly process: ClientProcess;
  private readonly regions: ModelRegions;
  private readonly network: ModelNetwork;
  /** They share the process. The first has the feeds. */
  private readonly clients: readonly Client[];
  private readonly history: History;
  /** Chains of calls and series of stalls that have not ended. */
  private activeCount = 0;
  private hasRecovered = false;

  constructor(private readonly scenario: Scenario) {
    const { world } = this;
    const { seed, capacity, direct, shareRequests } = scenario;
    this.random = new SeededRandom(seed);
    this.process = new ClientProcess(world, this.random);
    this.regions = new ModelRegions(world, capacity);
    this.network = new ModelNetwork(this.process, this.regions, scenario, this.random);
    this.network.onCall = (call) => this.noteSent(call);
    const urls = Object.fromEntries(regionNames.map((name) => [name, `http://${name}`]));
    const length = Math.max(1, ...scenario.callers.map(({ clientCount = 1 }) => clientCount));
    this.clients = Array.from({ length }, () => {
      const regions = createRegionClients(
        { regions: urls, nearest: 'us', direct, shareRequests },
        this.network,
      );
      return { nearest: regions[0]!, atoll: combineRegions(regions, { nearest: 'us', clock: this.process }) };
    });
    this.history = {
      scenario,
      calls: [],
      writes: this.regions.writes,
      tokensMax: 0,
      feedEnds: [],
      leftovers: [],
    };
  }

  async run(): Promise<History> {
    const { world, scenario } = this;
    const { callers, stalls, troubles, feedCount, closeAtMillis, capacity } = scenario;
    for (let index = 0; index < feedCount; index += 1) void this.follow(index);
    for (const caller of callers) this.startCaller(caller);
    for (const stall of stalls) this.startStall(stall);
    for (const trouble of troubles) world.after(trouble.atMillis, () => this.network.begin(trouble));
    if (closeAtMillis !== undefined) this.at(closeAtMillis, () => this.close());
    await world.advance(
      Math.max(
        closeAtMillis ?? 0,
        ...troubles.map((one) => one.atMillis + one.millis + (one.catchUpMillis ?? 0)),
      ),
    );
    await this.finishCalls();
    if (closeAtMillis === undefined) {
      this.startCaller({ atMillis: 0, chain: ['write'], count: recoveryMillis / 700, everyMillis: 700 });
      await world.advance(recoveryMillis);
      this.hasRecovered = true;
      // Half of the capacity, for a second.
      const count = capacity === Infinity ? 20 : capacity / 2;
      this.startCaller({ atMillis: 0, chain: ['write'], count, everyMillis: 1_000 / count });
      await this.finishCalls();
      this.at(0, () => this.close());
    }
    await world.until(() => this.history.close !== undefined, 'the client is closed', 30 * callMillisMax);
    // A slow region can still store a write whose call has ended.
    await world.advance(5_000);
    return this.history;
  }

  private async finishCalls(): Promise<void> {
    await this.world.runUntil(() => this.activeCount === 0, 30 * callMillisMax);
  }

  /** The callers have no timers in the process, so that all timers there are those of the client. */
  private at(millis: number, action: () => void): void {
    this.world.after(millis, () => this.process.runIn('timers', action));
  }

  private startStall({ atMillis, millis, turns, phase }: Stall): void {
    const turn = (left: number): void =>
      this.process.runIn(phase, () => {
        this.process.stall(millis);
        if (left > 1) turn(left - 1);
        // After the stall. Otherwise it could squeeze the steady calls of the recovery into one burst.
        else this.process.runIn(phase, () => (this.activeCount -= 1));
      });
    this.activeCount += 1;
    this.world.after(atMillis, () => turn(turns));
  }

  private startCaller(caller: Caller): void {
    const { atMillis, count, everyMillis, sharesSession, clientCount = 1 } = caller;
    const shared = sharesSession ? this.clients.map(({ atoll }) => atoll.session()) : [];
    let turn = 0;
    const start = (): void => {
      const index = turn++ % clientCount;
      const { atoll, nearest } = this.clients[index]!;
      void this.runChain(caller, shared[index] ?? atoll.session(), nearest);
    };
    this.activeCount += count;
    if (everyMillis === undefined) this.at(atMillis, () => Array.from({ length: count }, start));
    else for (let index = 0; index < count; index += 1) this.at(atMillis + index * everyMillis, start);
  }

  private async runChain(
    { chain, pauseMillis, workMillis = 0 }: Caller,
    session: Session,
    nearest: RegionClient,
  ): Promise<void> {
    for (const operation of chain) {
      this.process.stall(workMillis);
      await this.call(operation, session, nearest);
      if (pauseMillis) await new Promise<void>((resolve) => this.at(pauseMillis, resolve));
    }
    this.activeCount -= 1;
  }

  private async call(operation: Operation, session: Session, nearest: RegionClient): Promise<void> {
    const { history } = this;
    const record: CallRecord = {
      id: String(history.calls.length),
      operation,
      isAfterRecovery: this.hasRecovered,
      token: operation === 'delete' ? session.token : undefined,
      start: this.moment(),
      attempts: 0,
    };
    history.calls.push(record);
    try {
      record.region = (await this.send(record, session, nearest)).region;
    } catch (error) {
      record.error = error as Error;
    }
    record.end = this.moment();
  }

  private send(
    record: CallRecord,
    session: Session,
    nearest: RegionClient,
  ): Promise<{ readonly region: string }> {
    const { id, operation } = record;
    const carts = session.entities('cart' as never);
    const update = { count: { increment: 1 } } as never;
    switch (operation) {
      case 'read':
        return carts.read(id);
      case 'write':
        return carts.update(id, update);
      case 'acked write':
        return carts.update(id, update, { acks: 'all' });
      case 'delete':
        return carts.delete(id);
      case 'cancelled write': {
        const abort = new AbortController();
        this.at(this.random.pick([0, 2, 50]), () => abort.abort(new Error('cancelled')));
        const options = { mutationId: newMutationId('us'), signal: abort.signal };
        return nearest.change({ type: 'cart', id }, { operations: [] }, options);
      }
    }
  }

  private async follow(index: number): Promise<void> {
    const { feedEnds } = this.history;
    feedEnds[index] = 'open';
    const feed = this.clients[0]!.atoll.session()
      .entities('cart' as never)
      .follow(undefined, { after: 'beginning' });
    feedEnds[index] = await feed.next().then(
      () => 'without an error',
      (error: unknown) => (error instanceof AtollError ? error.code : String(error)),
    );
  }

  private noteSent({ path, headers }: ModelCall): void {
    const { history } = this;
    history.tokensMax = Math.max(history.tokensMax, headers['atoll-session']?.split(',').length ?? 0);
    if (history.close) history.leftovers.push(`the request ${path} was sent`);
    const record = history.calls[Number(entityIdOf(path))];
    if (record === undefined) return;
    record.attempts += 1;
    record.sentMillis ??= this.process.monotonicMillis();
  }

  private close(): void {
    const { process, network, history } = this;
    for (const { atoll } of this.clients) atoll.close();
    history.close = this.moment();
    process.afterTurn(() => {
      if (process.timerCount > 0) history.leftovers.push(`${process.timerCount} timers are left`);
      if (network.exchanges.size > 0) history.leftovers.push(`${network.exchanges.size} requests are open`);
    });
  }

  private moment() {
    return { millis: this.process.monotonicMillis(), stalledMillis: this.process.stalledMillis };
  }
}

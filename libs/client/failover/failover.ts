import type { Clock } from '../base/clock.js';
import { NoResponse, RequestRejected, type AtollError } from '../base/errors.js';
import { distantHealthMillisMax } from '../connection/health-timeout.js';
import type { RegionClient } from '../region/region-client.js';
import { wasSentInVain } from './retry-decision.js';
import { classifyFailure, cutOffLeaderOf, isOfOwnQueue, showsRegionDown } from '../base/outcome.js';
import { retryAfter, type RetryOptions } from './retry.js';
import { CatchUp } from './catch-up.js';
import { LeaderDetours, type DetourCall } from './leader-detours.js';
import { ProcessFailed } from '../connection/process-failed.js';
import { traceAttempts } from '../base/tracing.js';

/** A region that is down or behind is asked at most this often whether it has recovered. */
const probeIntervalMillis = 1_000;

/**
 * Limits how often calls are sent again while regions are overloaded, as the retry throttling of gRPC does: a
 * call that was sent in vain takes a token, and one that succeeds returns a tenth. So retries add at most a
 * tenth to the load.
 */
class RetryBudget {
  private static readonly tokensPerSuccess = 0.1;
  private tokens: number;

  constructor(private readonly tokensMax: number) {
    this.tokens = tokensMax;
  }

  get isSpent(): boolean {
    return this.tokens < 1;
  }

  succeeded(): void {
    this.tokens = Math.min(this.tokensMax, this.tokens + RetryBudget.tokensPerSuccess);
  }

  failed(): void {
    // No debt: after a long overload, it would prevent failovers for ten times as long.
    this.tokens = Math.max(0, this.tokens - 1);
  }
}

/**
 * ```
 *        no response in time, connection lost, `unavailable`
 *   up ──────────────────────────────────────────────────────▶ down
 *      ◀──────────────────────────────────────────────────────
 *        a health request succeeds; one is sent with the next call, at most once a second
 *
 *             it is down, and a call goes to a more distant region
 *   current ──────────────────────────────────────────────────────▶ behind
 *           ◀──────────────────────────────────────────────────────
 *             it is up, and has caught up with the region in use, or all current regions are down
 * ```
 */
interface Target {
  readonly client: RegionClient;
  isDown: boolean;
  /** Present while the region is behind: it may be missing what the client has written in another region. */
  catchUp?: CatchUp | undefined;
  /**
   * The last health request had no response in time, and no call had one meanwhile. The region is dead, busy
   * or distant.
   */
  isSilent: boolean;
  probedMillis: number;
  /** The time of the last successful health request. */
  readyMillis: number;
  /** The number of responses to calls. */
  responses: number;
  /** The health request that is under way. */
  check?: Promise<boolean> | undefined;
  /** The latest watch. Further attempts can join it. */
  watch?: Watch | undefined;
}

/** Attempts that begin within this time share a watch. */
const watchMillis = 10;

/** The timer, the health requests and the signal of attempts that have begun together in one region. */
interface Watch {
  readonly abort: AbortController;
  readonly beganMillis: number;
  /** The time until the first health request. */
  readonly waitMillis: number;
  readonly deadline: number;
  /** The regions in which the work can continue if the attempts get no response. */
  readonly nextRegions: readonly string[];
  /** The attempts that have not ended. */
  openCount: number;
  cancel?: () => void;
}

export interface FailoverOptions {
  /**
   * A call that has no response after this time is followed by a health request, which has at least the same
   * time.
   */
  readonly connectMillis: number;
  /** No new attempt starts after this time. */
  readonly timeoutMillis: number;
}

type Send<T> = (region: RegionClient, signal: AbortSignal) => Promise<T>;

interface CallRules extends Pick<RetryOptions, 'isFinal' | 'waitsForRoom' | 'leaderWaitMillis'> {
  /** Calls with the same value need the same leaders. They avoid the regions that have not reached one. */
  readonly leadersOf?: string | undefined;
  /** The only region that can accept the call. Without effect if the client does not have that region. */
  readonly onlyRegion?: string | undefined;
  /** The region of the reservation that the call confirms or cancels. */
  readonly reservedIn?: string | undefined;
}

/** What the attempts of one call have in common. */
interface Call<T> {
  readonly send: Send<T>;
  readonly rules: CallRules;
  readonly regions: readonly string[];
  readonly detour: DetourCall | undefined;
  readonly beganMillis: number;
  /** The regions in which a watch has ended an attempt. */
  abandoned: readonly Target[];
  /** How often the call has returned to one of them. */
  returns: number;
}

const noResponse = 'no response, even to a health check';

/** Sends calls to the nearest region that serves and is not behind. The first region is the nearest. */
export class Failover {
  private readonly targets: readonly Target[];
  readonly names: readonly string[];
  private readonly retryBudget = new RetryBudget(128);
  /**
   * A lost region gets many calls until its loss is noticed. Their first retry uses this budget, while it
   * lasts.
   */
  private readonly failoverBudget = new RetryBudget(2_048);
  /** Each ends a `sleep`. */
  private readonly sleeping = new Set<() => void>();
  isClosed = false;
  private readonly detours = new LeaderDetours(() => this.clock.monotonicMillis());

  constructor(
    regions: readonly RegionClient[],
    private readonly options: FailoverOptions,
    readonly clock: Clock,
  ) {
    this.names = regions.map(({ region }) => region);
    this.targets = regions.map((client) => ({
      client,
      isDown: false,
      isSilent: false,
      probedMillis: -Infinity,
      readyMillis: -Infinity,
      responses: 0,
    }));
  }

  /** No new attempt of a call starts after this time. */
  get timeoutMillis(): number {
    return this.options.timeoutMillis;
  }

  /** A pause that ends when the client closes. The next request then fails. */
  sleep(millis: number, isBackground?: boolean): Promise<void> {
    return new Promise((resolve) => {
      if (this.isClosed) return resolve();
      const wake = (): void => {
        cancel();
        this.sleeping.delete(wake);
        resolve();
      };
      const cancel = this.clock.after(millis, wake, isBackground);
      this.sleeping.add(wake);
    });
  }

  close(): void {
    this.isClosed = true;
    for (const { client } of this.targets) client.close();
    for (const wake of this.sleeping) wake();
  }

  /** True if another region is down or behind. Its writes may then take long to reach this region. */
  isAnyOtherDown(region: RegionClient): boolean {
    return this.targets.some((target) => !isUsable(target) && target.client !== region);
  }

  /** The region that the next call is sent to. */
  get current(): RegionClient {
    return this.choose(this.names).client;
  }

  /** All regions that serve, as far as is known, the nearest first. */
  get serving(): readonly RegionClient[] {
    return this.targets.filter(({ isDown }) => !isDown).map(({ client }) => client);
  }

  /** The other regions. */
  get down(): readonly RegionClient[] {
    return this.targets.filter(({ isDown }) => isDown).map(({ client }) => client);
  }

  /**
   * Retries a call, in other regions too, until it succeeds or `decideRetry` ends it.
   *
   * @param send must have the same effect however often and wherever it is sent
   * @throws AtollError the last error at the deadline; `overloaded` when too many calls were retried
   */
  call<T>(send: Send<T>, rules: CallRules = {}): Promise<T> {
    const traced = traceAttempts(send);
    if (rules.reservedIn !== undefined) return this.settle(traced, rules.reservedIn, rules);
    return this.begin(traced, rules);
  }

  private begin<T>(send: Send<T>, rules: CallRules): Promise<T> {
    const { onlyRegion, leadersOf } = rules;
    const regions = onlyRegion !== undefined && this.names.includes(onlyRegion) ? [onlyRegion] : this.names;
    const detour = leadersOf === undefined ? undefined : this.detours.begin(leadersOf);
    const beganMillis = this.clock.monotonicMillis();
    const call = { send, rules, regions, detour, beganMillis, abandoned: [], returns: 0 };
    return this.attempt(call, this.choose(regions, detour), true);
  }

  /** A call that succeeds at once never gets here. */
  private retry<T>(call: Call<T>, { client }: Target, thrown: unknown): Promise<T> {
    const { rules, regions, detour, beganMillis } = call;
    const first = { thrown, region: client.region, beganMillis };
    return retryAfter(first, (region) => this.attempt(call, this.targetOf(region), false), {
      ...rules,
      timeoutMillis: this.options.timeoutMillis,
      choice: {
        regions,
        choose: (allowed) => this.choose(allowed, detour).client.region,
        health: () => ({
          down: this.down.map(({ region }) => region),
          isBudgetSpent: this.retryBudget.isSpent,
        }),
      },
      clock: this.clock,
      pause: (millis) => this.sleep(millis),
    });
  }

  /**
   * Sends a call to the region of its reservation. If that region is down or cannot reach the leader, the
   * others accept the call for a strong type. The client does not know whether the type is strong, so it
   * tries them.
   */
  private async settle<T>(
    send: Send<T>,
    onlyRegion: string,
    { isFinal, leadersOf, leaderWaitMillis }: CallRules,
  ): Promise<T> {
    const retry = (rules: CallRules) => this.begin(send, { ...rules, waitsForRoom: true });
    const needsOthers = (error: AtollError) => showsRegionDown(error) || cutOffLeaderOf(error) !== undefined;
    try {
      return await retry({
        onlyRegion,
        isFinal: (error) => needsOthers(error) || isFinal?.(error) === true,
      });
    } catch (thrown) {
      if (!needsOthers(classifyFailure(thrown).error)) throw thrown;
    }
    try {
      return await retry({ isFinal, leadersOf, leaderWaitMillis });
    } catch (thrown) {
      if (classifyFailure(thrown).error.code !== 'reservation_in_other_region') throw thrown;
    }
    return retry({ onlyRegion, isFinal });
  }

  private async attempt<T>(call: Call<T>, target: Target, isFirst: boolean): Promise<T> {
    for (const nearer of this.targets) {
      if (nearer === target) break;
      if (nearer.isDown) nearer.catchUp = new CatchUp(nearer.client, this.clock);
    }
    const watch = this.watchFor(call, target, isFirst ? call.beganMillis : this.clock.monotonicMillis());
    watch.openCount += 1;
    try {
      const result = await call.send(target.client, watch.abort.signal);
      target.responses += 1;
      call.detour?.succeeded();
      this.retryBudget.succeeded();
      this.failoverBudget.succeeded();
      return result;
    } catch (thrown) {
      if (watch.abort.signal.aborted) call.abandoned = [...call.abandoned, target];
      this.recordFailure(call, target, isFirst, classifyFailure(thrown).error);
      if (isFirst) return this.retry(call, target, thrown);
      throw thrown;
    } finally {
      watch.openCount -= 1;
      if (watch.openCount === 0) watch.cancel?.();
    }
  }

  private targetOf(region: string): Target {
    const target = this.targets.find(({ client }) => client.region === region);
    if (target === undefined) throw new Error(`${region} is not a region of this client`);
    return target;
  }

  private recordFailure<T>({ detour }: Call<T>, target: Target, isFirst: boolean, error: AtollError): void {
    if (error instanceof ProcessFailed) return;
    detour?.failed(target.client.region, error);
    if (showsRegionDown(error)) target.isDown = true;
    else if (!isOfOwnQueue(error)) target.responses += 1;
    if (!wasSentInVain(error)) return;
    const isFailover = isFirst && error instanceof NoResponse && !this.failoverBudget.isSpent;
    (isFailover ? this.failoverBudget : this.retryBudget).failed();
  }

  /**
   * Whether a region still serves. It counts as down otherwise. All calls and feeds that ask at the same time
   * share one health request: a region that is slow under load must not get one for each of them.
   *
   * @param ageMillisMax age of an earlier health request whose success is sufficient
   */
  async check(region: RegionClient, ageMillisMax = 0): Promise<boolean> {
    const target = this.targetOf(region.region);
    if (this.clock.monotonicMillis() - target.readyMillis < ageMillisMax) return true;
    target.check ??= this.sendCheck(target).finally(() => (target.check = undefined));
    return target.check;
  }

  /** No failover waits for this result, so a silent region gets a second health request with more time. */
  async isAnyReady(): Promise<boolean> {
    if ((await Promise.all(this.targets.map(({ client }) => this.check(client)))).includes(true)) return true;
    const silent = this.targets.filter(({ isSilent }) => isSilent);
    const checks = silent.map((target) => this.sendCheck(target, distantHealthMillisMax));
    return (await Promise.all(checks)).includes(true);
  }

  /** Returns a function that checks the region of an idle feed, and is true if the feed should reconnect. */
  watchFeed(region: RegionClient, ageMillisMax: number): () => Promise<boolean> {
    const target = this.targetOf(region.region);
    const hasHung = watchForHang(region);
    return async () => {
      if (await this.check(region, ageMillisMax)) return hasHung();
      return !target.isSilent || this.findAlternative(target, this.names) !== undefined;
    };
  }

  /** Another of these regions that serves. If there is none, they are probed for the next time. */
  private findAlternative(target: Target, regions: readonly string[]): Target | undefined {
    const others = this.targets.filter((other) => other !== target && regions.includes(other.client.region));
    const serving = others.find(({ isDown }) => !isDown);
    if (serving === undefined) for (const other of others) this.probe(other);
    return serving;
  }

  private async sendCheck(target: Target, withinMillis = this.options.connectMillis): Promise<boolean> {
    const signsOfLife = () => target.responses + (target.client.progress?.() ?? 0);
    const before = signsOfLife();
    let isReady: boolean | undefined;
    try {
      isReady = await target.client.isReady(withinMillis);
    } catch (error) {
      if (!(error instanceof RequestRejected)) throw error;
      // The address is wrong. The next call reports that.
      target.isDown = false;
      target.isSilent = false;
      return false;
    }
    if (isReady === true) target.readyMillis = this.clock.monotonicMillis();
    // In a region that is slow under load, health requests are late as well. It responds to other calls in
    // the meantime. They are also late on a slow link that a large response fills.
    target.isSilent = isReady === undefined && signsOfLife() === before;
    target.isDown = isReady === false || target.isSilent;
    return !target.isDown;
  }

  /**
   * The nearest of these regions that serves, in the order of the detour if there is one. A region that is
   * behind comes after the others. If all are down, the first.
   */
  private choose(regions: readonly string[], detour?: DetourCall): Target {
    let chosen: Target | undefined;
    let rankMin = Infinity;
    for (const target of this.targets) {
      // Also regions after the chosen one: they may have units, a page or an earlier attempt.
      if (!isUsable(target)) this.probe(target);
      const { region } = target.client;
      const rank = (target.isDown ? 8 : 0) + 2 * (detour?.rankOf(region) ?? 0) + (isUsable(target) ? 0 : 1);
      if (rank < rankMin && regions.includes(region)) [chosen, rankMin] = [target, rank];
    }
    if (chosen === undefined) throw new Error('a client needs at least one region');
    return chosen;
  }

  private probe(target: Target): void {
    const now = this.clock.monotonicMillis();
    if (now - target.probedMillis < probeIntervalMillis) return;
    target.probedMillis = now;
    void this.recover(target);
  }

  private async recover(target: Target): Promise<void> {
    const serves = await this.check(target.client);
    const { catchUp } = target;
    if (!serves || catchUp === undefined) return;
    const inUse = this.targets.find(isUsable);
    const isCurrent = inUse === undefined || (await catchUp.isComplete(inUse.client));
    // The region may have been down again in the meantime.
    if (isCurrent && target.catchUp === catchUp) target.catchUp = undefined;
  }

  /**
   * Regions with full CPUs miss some health requests and pass others. With a fixed wait, a slow call would
   * move between them until its deadline, and none would complete it. So the wait doubles for each return to
   * a region that has recovered. A region that is still down must not delay a failover.
   */
  private watchFor<T>(call: Call<T>, target: Target, nowMillis: number): Watch {
    const { connectMillis, timeoutMillis } = this.options;
    const deadline = call.beganMillis + timeoutMillis;
    const returns = call.abandoned.includes(target) && !target.isDown ? (call.returns += 1) : 0;
    const waitMillis = Math.max(connectMillis, Math.min(connectMillis * 2 ** returns, deadline - nowMillis));
    // A caller that handles the failure itself can choose any region afterwards.
    const isFree = call.regions === this.names || call.rules.isFinal?.(new NoResponse(noResponse, true));
    const nextRegions = isFree === true ? this.names : call.regions;
    const last = target.watch;
    const isAlike =
      last?.waitMillis === waitMillis &&
      last.nextRegions === nextRegions &&
      Math.max(nowMillis - last.beganMillis, Math.abs(deadline - last.deadline)) < watchMillis;
    if (isAlike && last.openCount > 0 && !last.abort.signal.aborted) return last;
    const abort = new AbortController();
    target.watch = { abort, beganMillis: nowMillis, waitMillis, deadline, nextRegions, openCount: 0 };
    this.watch(target, target.watch);
    return target.watch;
  }

  /**
   * Ends attempts whose region has stopped to respond, also to health requests, if another region or process
   * can take them. Otherwise, or if too many calls were retried, they stay: the region may only be busy, and
   * a retry would add to its load. After the deadline, the second failed health request in a row ends them.
   */
  private watch(target: Target, watch: Watch): void {
    const hasHung = watchForHang(target.client);
    let wasDown = false;
    let failedChecks = 0;
    const decide = (serves: boolean): void => {
      if (watch.openCount === 0) return;
      wasDown ||= !serves;
      failedChecks = serves ? 0 : failedChecks + 1;
      const canMove = serves
        ? wasDown && hasHung()
        : this.findAlternative(target, watch.nextRegions) !== undefined;
      const isOverdue = failedChecks > 1 && this.clock.monotonicMillis() > watch.deadline;
      if ((canMove && !this.retryBudget.isSpent) || isOverdue) watch.abort.abort(new Error(noResponse));
      else checkAfter(this.options.connectMillis);
    };
    const checkAfter = (millis: number): void => {
      // Each health request opens a connection. A busy region must not get one for each slow call.
      watch.cancel = this.clock.after(
        millis,
        () =>
          void this.check(target.client, this.options.connectMillis).then(decide, (error) =>
            watch.abort.abort(error),
          ),
      );
    };
    checkAfter(watch.waitMillis);
  }
}

function isUsable({ isDown, catchUp }: Target): boolean {
  return !isDown && catchUp === undefined;
}

/**
 * Returns a function that is true once a process behind the address is found to hang, while another process
 * responds.
 */
function watchForHang(client: RegionClient): () => boolean {
  const before = client.hangs?.();
  return () => client.hangs?.() !== before;
}

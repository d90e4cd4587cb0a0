import { parseJson } from '@atoll/core/encoding/parse-json.js';
import type { RouteCall } from '../connection/api-call.js';
import { backoffMillis, startStopwatch, type Clock } from '../base/clock.js';
import { AtollError } from '../base/errors.js';
import type { QueueOptions } from '../connection/call-lane.js';
import type { CallQueue } from '../connection/call-queue.js';
import { idleMillisMax, type ProcessTarget } from '../connection/http-connection.js';
import type { HttpResponse, TimedConnection } from '../connection/timed-connection.js';
import { classifyFailure, isOfOwnQueue, showsRegionDown } from '../base/outcome.js';
import { ProcessFailed } from '../connection/process-failed.js';

/** No call waits for a probe, so it can be patient. */
const probeMillisMax = 5_000;
/**
 * Calls fail after this time without any response. A busy process can be silent for a second. Its calls would
 * then be retried, and forwarded to the same process as long as it has its leases.
 */
const silenceMillisMax = 2_000;
/** Longest pause between probes of an address that is out of reach. */
const pauseMillisMax = 30_000;

export interface DirectProcessOptions {
  readonly id: string;
  /** `host:port` */
  readonly address: string;
  /** Calls without any response for this time are followed by a probe. */
  readonly connectMillis: number;
  readonly clock: Clock;
  readonly connectCalls: (
    target: ProcessTarget,
    hooks: Pick<QueueOptions, 'onResponse' | 'onProgress'>,
  ) => CallQueue;
  /** Without the access token. */
  readonly connectProbes: (target: ProcessTarget) => TimedConnection;
}

/**
 * One process of a region, at the address that the region has named.
 *
 * ```
 *                     a probe without the token returns the id of the process
 *   unverified ──────────────────────────────────────────────────────────────▶ verified
 *              ◀──────────────────────────────────────────────────────────────
 *                a call or a probe fails, or the connection of the probes ends or is too old
 * ```
 *
 * Only a verified process gets calls, and with them the token. The connection of the probes stays open: its
 * end shows that another program may have the address now. The end of an idle connection can get lost, so the
 * probes are repeated while there are calls.
 *
 * A call that is queued for the process when the caller is frozen is sent afterwards without a new probe.
 */
export class DirectProcess {
  private readonly calls: CallQueue;
  private readonly probes: TimedConnection;
  private state: 'unverified' | 'verified' | 'retired' = 'unverified';
  private isProbing = false;
  /** The time since the start of the last probe that has ended. */
  private probedMillisAgo = (): number => Infinity;
  /** The number of failures since the last call that was served. */
  private failures = 0;
  private nextProbeMillis = -Infinity;
  private pendingCalls = 0;
  private hasResponded = false;
  private cancelWatch: (() => void) | undefined;

  /** @throws TypeError if the address is not valid */
  constructor(private readonly options: DirectProcessOptions) {
    const { address, connectMillis, connectCalls, connectProbes } = options;
    const onDisconnect = (): void => this.distrust();
    this.calls = connectCalls(
      { address, connectMillis: 2 * connectMillis },
      {
        onResponse: (headers) => void (isAboutToStop({ headers }) && this.distrust()),
        onProgress: () => void (this.hasResponded = true),
      },
    );
    this.probes = connectProbes({ address, connectMillis: probeMillisMax, onDisconnect });
  }

  /** Whether the process may get a call now. If not, it is probed in the background. */
  isUsable(): boolean {
    if (this.state === 'unverified' || this.probedMillisAgo() > idleMillisMax / 2) this.probe();
    return this.state === 'verified';
  }

  /** @throws ProcessFailed if another process of the region might serve the call; else as `CallQueue` */
  async call(call: RouteCall): Promise<unknown> {
    this.pendingCalls += 1;
    if (!this.cancelWatch) this.watch(0);
    try {
      const body = await this.calls.call(call);
      this.noteServed();
      return body;
    } catch (thrown) {
      const { error, mayHaveExecuted } = classifyFailure(thrown);
      if (call.signal?.aborted === true) throw error;
      if (!showsRegionDown(error) && error.code !== 'wrong_region') {
        if (!isOfOwnQueue(error)) this.noteServed();
        throw error;
      }
      this.distrust();
      throw new ProcessFailed(error.message, mayHaveExecuted, { cause: error });
    } finally {
      this.pendingCalls -= 1;
      if (this.state === 'retired' && this.pendingCalls === 0) this.close();
    }
  }

  /**
   * Checks that the address still leads to the process. That also keeps the connection of the probes open.
   */
  probe(): void {
    if (this.state === 'verified' && this.probedMillisAgo() > idleMillisMax) this.state = 'unverified';
    if (this.isProbing || this.options.clock.monotonicMillis() < this.nextProbeMillis) return;
    this.isProbing = true;
    const millisAgo = startStopwatch(this.options.clock);
    void this.isAtAddress().then((isThere) => {
      this.isProbing = false;
      this.probedMillisAgo = millisAgo;
      this.hasResponded ||= isThere;
      if (this.state === 'retired') return;
      this.state = isThere ? 'verified' : 'unverified';
      if (!isThere) this.pauseProbes();
    });
  }

  /** The region does not name the process any more. Calls in progress can finish. */
  retire(): void {
    this.state = 'retired';
    if (this.pendingCalls === 0) this.close();
  }

  close(): void {
    this.state = 'retired';
    this.cancelWatch?.();
    this.calls.close();
    this.probes.close();
  }

  private async isAtAddress(): Promise<boolean> {
    try {
      const probe = { method: 'GET', path: '/livez', timeoutMillis: probeMillisMax } as const;
      const response = await this.probes.call(probe);
      if (response.status !== 200 || isAboutToStop(response)) return false;
      return (parseJson(response.text) as { readonly process?: unknown } | null)?.process === this.options.id;
    } catch (error) {
      if (error instanceof AtollError || error instanceof SyntaxError) return false;
      throw error;
    }
  }

  private noteServed(): void {
    this.hasResponded = true;
    this.failures = 0;
  }

  private distrust(): void {
    if (this.state !== 'verified') return;
    this.state = 'unverified';
    this.pauseProbes();
  }

  private pauseProbes(): void {
    this.failures += 1;
    const { clock } = this.options;
    this.nextProbeMillis =
      clock.monotonicMillis() + backoffMillis(this.failures, pauseMillisMax, clock.fraction());
  }

  /**
   * Ends the calls of a process that hangs, or whose packets are dropped. A slow one sends parts of
   * responses, or responds to a probe.
   */
  private watch(silentTicksBefore: number): void {
    const { connectMillis, clock } = this.options;
    const tick = (): void => {
      const silentTicks = this.hasResponded ? 0 : silentTicksBefore + 1;
      this.hasResponded = false;
      this.cancelWatch = undefined;
      if (this.pendingCalls === 0) return;
      this.watch(silentTicks);
      if (silentTicks === 1) this.probe();
      else if (silentTicks * connectMillis >= silenceMillisMax) this.calls.close();
    };
    this.cancelWatch = clock.after(connectMillis, tick, true);
  }
}

/** Each further call would need a new connection. */
function isAboutToStop({ headers }: Pick<HttpResponse, 'headers'>): boolean {
  return headers.connection === 'close';
}

import { setTimeout as sleep } from 'node:timers/promises';
import {
  Inject,
  Injectable,
  Logger,
  SetMetadata,
  type OnApplicationBootstrap,
  type OnModuleDestroy,
} from '@nestjs/common';
import { DiscoveryService, MetadataScanner, Reflector } from '@nestjs/core';
import { AtollError, type AtollClient, type Changed } from '@atoll/client';
import { backoffMillis } from '@atoll/client/internal';
import { ATOLL_CLIENT, ATOLL_OPTIONS } from './inject-atoll.js';

/** Keeps a string per key across restarts of the service. A call that fails is retried. */
export interface PositionStore {
  /** `null` or `undefined` if nothing was saved under the key. */
  load(key: string): Promise<string | null | undefined> | string | null | undefined;
  /** May return a promise. */
  save(key: string, position: string): unknown;
}

export interface HandlerOptions {
  /** Where the methods with `@OnChange` and a `name` keep their positions. */
  readonly positions?: PositionStore;
}

export interface OnChangeOptions {
  /**
   * The handler keeps its position in `positions` of the module, under the key `<type>/<name>`, and continues there after a
   * restart. Absent: it keeps its position in memory.
   */
  readonly name?: string;
  /** Where a handler without a position starts: `now` (default), or with the first change that was ever made. */
  readonly from?: 'now' | 'beginning';
}

interface Subscription extends OnChangeOptions {
  readonly type: string;
}

const subscriptionKey = 'atoll:changes-of';

/**
 * Calls the method with each change of an entity type, one after another, by whichever region it was made. A change can come more
 * than once. If the method throws, the error is logged and the call is retried; later changes wait. The application stops when
 * the running calls have ended.
 */
export const OnChange = (type: string, options: OnChangeOptions = {}): MethodDecorator =>
  SetMetadata<string, Subscription>(subscriptionKey, { ...options, type });

type Method = (change: Changed<unknown>) => unknown;

interface Handler extends Subscription {
  /** `Class.method`, for messages. */
  readonly label: string;
  readonly key: string;
  readonly positions: PositionStore;
  readonly call: Method;
}

const pauseMillisMax = 30_000;
/** The application starts after this time, also if a region or the store does not respond. */
const startMillisMax = 5_000;

/** Runs the methods with `@OnChange`, each with a feed of its own. */
@Injectable()
export class ChangeHandlers implements OnApplicationBootstrap, OnModuleDestroy {
  private readonly logger = new Logger('Atoll');
  private readonly feeds = new Set<AsyncIterableIterator<unknown>>();
  private readonly running: Promise<unknown>[] = [];
  private readonly stopping = new AbortController();

  constructor(
    @Inject(ATOLL_CLIENT) private readonly atoll: AtollClient,
    @Inject(ATOLL_OPTIONS) private readonly options: HandlerOptions,
    @Inject(DiscoveryService) private readonly discovery: DiscoveryService,
    @Inject(MetadataScanner) private readonly scanner: MetadataScanner,
    @Inject(Reflector) private readonly reflector: Reflector,
  ) {}

  /**
   * Waits until each handler has a position, so that it gets the changes of the first requests.
   *
   * @throws AtollError `invalid_request` if a `name` has no store, or is used twice for a type
   */
  async onApplicationBootstrap(): Promise<void> {
    const starts = this.findHandlers().map(
      (handler) => new Promise<void>((resolve) => this.running.push(this.run(handler, resolve))),
    );
    await Promise.race([Promise.all(starts), sleep(startMillisMax, undefined, { ref: false })]);
  }

  /** Waits for the handlers that are running. They can still use the client. */
  async onModuleDestroy(): Promise<void> {
    this.stopping.abort();
    await Promise.all([...this.feeds].map(async (feed) => feed.return?.()));
    await Promise.all(this.running);
  }

  private findHandlers(): readonly Handler[] {
    const handlers: Handler[] = [];
    const wrappers = [...this.discovery.getProviders(), ...this.discovery.getControllers()];
    // A provider with `useExisting` has the instance of another provider.
    for (const instance of new Set<unknown>(wrappers.map((wrapper) => wrapper.instance))) {
      if (typeof instance !== 'object' || instance === null) continue;
      for (const property of this.scanner.getAllMethodNames(Object.getPrototypeOf(instance) as object)) {
        const method = (instance as Readonly<Record<string, Method>>)[property];
        const subscription = method && this.reflector.get<Subscription | undefined>(subscriptionKey, method);
        if (method === undefined || subscription === undefined) continue;
        const { type, name } = subscription;
        const label = `${instance.constructor.name}.${property}`;
        const key = `${type}/${name ?? ''}`;
        const positions = name === undefined ? positionsInMemory() : this.options.positions;
        if (positions === undefined)
          throw invalid(`${label} has the name "${name}", so AtollModule needs the option "positions"`);
        const other = handlers.find((one) => one.key === key && one.positions === positions);
        if (other !== undefined)
          throw invalid(`${other.label} and ${label} would share the position ${key}; rename one of them`);
        handlers.push({ ...subscription, label, key, positions, call: method.bind(instance) });
      }
    }
    return handlers;
  }

  private run(handler: Handler, onStart: () => void): Promise<unknown> {
    return this.retry(`${handler.label} cannot follow the changes of ${handler.type}`, async () => {
      const after = await this.positionOf(handler);
      onStart();
      if (!this.stopping.signal.aborted) await this.follow(handler, after);
    });
  }

  /** The first position is saved at once. Otherwise a restart before the first change would start at a later "now". */
  private async positionOf({ key, positions, from }: Handler): Promise<string> {
    const saved = await positions.load(key);
    if (saved) return saved;
    const first = from === 'beginning' ? from : await this.atoll.barrier();
    await positions.save(key, first);
    return first;
  }

  private async follow({ type, label, key, positions, call }: Handler, after: string): Promise<void> {
    const feed = this.atoll
      .session()
      .entities(type as never)
      .follow(undefined, { after });
    this.feeds.add(feed);
    try {
      for await (const change of feed) {
        if (!(await this.retry(`${label} failed for ${type}/${change.id}`, () => call(change)))) return;
        await this.retry(`${label} cannot save its position`, () => positions.save(key, change.position));
      }
    } finally {
      this.feeds.delete(feed);
    }
  }

  /** Calls `step` at least once, and again until it succeeds. Returns false if the application stopped before that. */
  private async retry(failure: string, step: () => unknown): Promise<boolean> {
    const { signal } = this.stopping;
    for (let tries = 1; ; tries += 1) {
      try {
        await step();
        return true;
      } catch (error) {
        const stack = error instanceof Error ? error.stack : undefined;
        this.logger.error(`${failure} (attempt ${tries}): ${String(error)}`, stack);
      }
      await sleep(backoffMillis(tries, pauseMillisMax), undefined, { signal }).catch(() => undefined);
      if (signal.aborted) return false;
    }
  }
}

function positionsInMemory(): PositionStore {
  let saved: string | undefined;
  return { load: () => saved, save: (_key, position) => (saved = position) };
}

function invalid(message: string): AtollError {
  return new AtollError('invalid_request', `@OnChange: ${message}`, { retryable: false });
}

import { setTimeout as sleep } from 'node:timers/promises';
import {
  Inject,
  Injectable,
  Logger,
  SetMetadata,
  type OnApplicationBootstrap,
  type OnModuleDestroy,
  type Type,
} from '@nestjs/common';
import { DiscoveryService, MetadataScanner, Reflector } from '@nestjs/core';
import { AtollError, type Changed } from '@atoll/client';
import { backoffMillis, checkedOptions, checkText, invalidRequest } from '@atoll/client/internal';
import { AtollDeployments } from './atoll-deployments.js';
import type { InjectedClient } from './inject-atoll.js';

/** The options of the decorator `OnChange`. */
export interface OnChangeOptions {
  /**
   * Where the handler starts, in each process: with the first change that was ever made, or `now` (default),
   * which is before any provider can read from Atoll, if a region responds within 5 s.
   */
  readonly from?: 'now' | 'beginning';
  /**
   * The deployments to follow, required if there are several. Each name gets its own feed, and is the second
   * argument of the method.
   */
  readonly deployment?: string | readonly string[];
}

interface Subscription extends Pick<OnChangeOptions, 'from'> {
  readonly type: string;
  readonly deployments: readonly (string | undefined)[];
}

const subscriptionKey = 'atoll:changes-of';

/** All classes with `@OnChange`. */
const decorated = new Set<Type>();
/** The deployments that their methods follow from now on. */
const followedFromNow = new Set<string | undefined>();
/** The position of each client before any provider could use it. Absent if no region has responded. */
const startPositions = new WeakMap<InjectedClient, string>();

/**
 * The method misses the changes that happen while its service is down, because its position is only in
 * memory. Use it for a cache or a screen. For work that must not miss a change, such as an email, consume a
 * public topic (`docs/guides/events.md`).
 *
 * Each process calls the method with the changes of an entity type from all regions, one after another. A
 * change can come more than once. If the method throws, the error is logged and the call is retried; later
 * changes wait. The application stops when the running calls have ended.
 *
 * @example
 * ```ts
 * import type { Changed } from '@atoll/client';
 * import { OnChange } from '@atoll/nestjs';
 * import type schema from './atoll.config.js';
 *
 * // Add it to `providers` of a module.
 * export class OrderLog {
 *   @OnChange('order')
 *   log({ id, value }: Changed<typeof schema.entities.order>) {
 *     console.log(id, value?.status ?? 'deleted');
 *   }
 * }
 * ```
 */
export const OnChange = (type: string, options: OnChangeOptions = {}): MethodDecorator => {
  checkText('the type of @OnChange', type);
  const { from = 'now', deployment } = checkedOptions(options, ['from', 'deployment']);
  if (from !== 'now' && from !== 'beginning')
    throw invalidRequest(
      `@OnChange('${type}'): from must be 'now' or 'beginning', got ${JSON.stringify(from)}`,
    );
  const deployments = [deployment].flat();
  if (deployments.length === 0)
    throw invalidRequest(`@OnChange('${type}'): the list of deployments is empty`);
  if (deployment !== undefined)
    for (const name of deployments) checkText(`@OnChange('${type}'): deployment`, name);
  const subscribe = SetMetadata<string, Subscription>(subscriptionKey, { from, type, deployments });
  return (target, name, descriptor) => {
    // The second one would replace the first one.
    if (Reflect.hasMetadata(subscriptionKey, descriptor.value as object))
      throw invalidRequest(
        `${String(name)} has @OnChange twice; use two methods, or a list in the option deployment`,
      );
    decorated.add(target.constructor as Type);
    if (from === 'now') for (const one of deployments) followedFromNow.add(one);
    return subscribe(target, name, descriptor);
  };
};

type Method = (change: Changed<unknown>, deployment?: string) => unknown;

interface Handler extends Subscription {
  /** `Class.method`, for messages. */
  readonly label: string;
  readonly atoll: InjectedClient;
  readonly call: Method;
}

type Provider = ReturnType<DiscoveryService['getProviders']>[number];

const pauseMillisMax = 30_000;
/** The application starts after this time, also if no region responds. */
const startMillisMax = 5_000;

/**
 * Call it before the client is injected. A provider can load a cache in its factory or in `onModuleInit`, and
 * its handler must get all changes after that read.
 */
export async function noteStartPosition(atoll: InjectedClient, deployment?: string): Promise<void> {
  if (!followedFromNow.has(deployment)) return;
  const noting = atoll.barrier().then((position) => startPositions.set(atoll, position));
  // The handler tries again, and logs the error.
  await waitAtStart(noting.catch(() => undefined));
  if (!startPositions.has(atoll))
    new Logger('Atoll').warn(
      "No region has responded at the start, so @OnChange misses the changes until one does. For a cache, use from: 'beginning'",
    );
}

function waitAtStart(work: Promise<unknown>): Promise<unknown> {
  return Promise.race([work, sleep(startMillisMax, undefined, { ref: false })]);
}

/** Runs the methods with `@OnChange`, each with a feed of its own. */
@Injectable()
export class ChangeHandlers implements OnApplicationBootstrap, OnModuleDestroy {
  private readonly logger = new Logger('Atoll');
  private readonly feeds = new Set<AsyncIterableIterator<unknown>>();
  private readonly running: Promise<unknown>[] = [];
  private readonly stopping = new AbortController();

  constructor(
    @Inject(AtollDeployments) private readonly deployments: AtollDeployments,
    @Inject(DiscoveryService) private readonly discovery: DiscoveryService,
    @Inject(MetadataScanner) private readonly scanner: MetadataScanner,
    @Inject(Reflector) private readonly reflector: Reflector,
  ) {}

  /** Waits for handlers that have no position yet, so that they get the changes of the first requests. */
  async onApplicationBootstrap(): Promise<void> {
    const starts = this.findHandlers().map(
      (handler) => new Promise<void>((resolve) => this.running.push(this.run(handler, resolve))),
    );
    await waitAtStart(Promise.all(starts));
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
    const instances = new Set<unknown>(wrappers.map((wrapper) => wrapper.instance));
    for (const wrapper of wrappers) {
      if (!wrapper.isTransient && wrapper.isDependencyTreeStatic()) continue;
      this.rejectHandlersOf(wrapper.instance);
      if (wrapper.isFactory) this.rejectHandlersOfFactory(wrapper, instances);
    }
    for (const instance of instances) {
      for (const { name, method, subscription } of this.methodsOf(instance)) {
        for (const deployment of new Set(subscription.deployments)) {
          const label = `${name}${deployment ? ` in ${deployment}` : ''}`;
          const call: Method = (change) => method.call(instance, change, deployment);
          handlers.push({ ...subscription, label, atoll: this.clientOf(label, deployment), call });
        }
      }
    }
    return handlers;
  }

  private methodsOf(instance: unknown) {
    if (typeof instance !== 'object' || instance === null) return [];
    return this.scanner.getAllMethodNames(Object.getPrototypeOf(instance) as object).flatMap((property) => {
      const method = (instance as Readonly<Record<string, Method>>)[property];
      const subscription = method && this.reflector.get<Subscription | undefined>(subscriptionKey, method);
      return subscription ? [{ name: `${instance.constructor.name}.${property}`, method, subscription }] : [];
    });
  }

  /**
   * Rejects `@OnChange` on a provider that is not a singleton. Nest has only a placeholder for it, whose
   * constructor never ran.
   */
  private rejectHandlersOf(placeholder: unknown): void {
    const [handler] = this.methodsOf(placeholder);
    if (handler)
      throw invalidRequest(
        `@OnChange at ${handler.name} needs a singleton, but its provider is transient, request-scoped, or injects a request-scoped provider; move the method to a singleton`,
      );
  }

  /**
   * A factory has no placeholder, and cannot run without a request. So its first result fails. It may return
   * a singleton, whose handlers run. For a request-scoped factory, the error therefore comes only at the
   * first use of its provider.
   */
  private rejectHandlersOfFactory(provider: Provider, singletons: ReadonlySet<unknown>): void {
    const factory = provider.metatype as (...injected: unknown[]) => unknown;
    const check = (instance: unknown): unknown => {
      if (!singletons.has(instance) && [...decorated].some((type) => instance instanceof type))
        this.rejectHandlersOf(instance);
      return instance;
    };
    for (const host of provider.getStaticTransientInstances()) check(host?.instance);
    provider.metatype = async (...injected: unknown[]) => check(await factory(...injected));
  }

  private clientOf(label: string, deployment: string | undefined): InjectedClient {
    try {
      return this.deployments.client(deployment);
    } catch (error) {
      throw invalidRequest(`the option deployment of @OnChange at ${label}: ${(error as Error).message}`);
    }
  }

  private run({ type, from, label, atoll, call }: Handler, onStart: () => void): Promise<unknown> {
    let after: string | undefined;
    return this.retry(`${label} cannot follow the changes of ${type}`, async () => {
      after ??= from === 'beginning' ? from : (startPositions.get(atoll) ?? (await atoll.barrier()));
      onStart();
      if (this.stopping.signal.aborted) return;
      const feed = atoll
        .session({ detached: true })
        .entities(type as never)
        .follow(undefined, { after });
      this.feeds.add(feed);
      try {
        for await (const change of feed) {
          if (!(await this.retry(`${label} failed for ${type}/${change.id}`, () => call(change)))) return;
          after = change.position;
        }
      } catch (error) {
        // The handler has missed deletes of purged entities. `retry` logs that, and it gets all values.
        if (error instanceof AtollError && error.code === 'position_expired') after = 'beginning';
        throw error;
      } finally {
        this.feeds.delete(feed);
      }
    });
  }

  /**
   * Calls `step` at least once, and again until it succeeds. Returns false if the application stopped before
   * that.
   */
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

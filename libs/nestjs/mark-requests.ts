/**
 * Marks the objects that the sender of a request or message has chosen, so that no write takes one as an
 * operator (`libs/client/base/received-objects.ts`).
 */
import { markReceived } from '@atoll/client/internal';
import type { GrpcCall } from './grpc-server-call.js';

type Mark = (content: unknown) => void;

/** The parts of Nest's `ExternalContextCreator` that call the guards, interceptors and pipes of a handler. */
interface Consumers {
  readonly guardsConsumer: { tryActivate: (...args: GuardArguments) => unknown };
  readonly interceptorsConsumer: { intercept: (...args: InterceptorArguments) => unknown };
  readonly pipesConsumer: {
    applyPipes: (value: unknown, metadata: { readonly type: unknown }, pipes: unknown) => Promise<unknown>;
  };
}
type HandlerCall = [enhancers: unknown, args: readonly unknown[], instance: unknown, method: unknown];
type GuardArguments = [...HandlerCall, transport?: string];
type InterceptorArguments = [...HandlerCall, handler: () => unknown, transport?: string];

/** Prototypes and getters that several applications of a process can share. */
const hooked = new WeakSet<object>();
const markedContents = new WeakSet<object>();

/**
 * Marks the arguments of every handler. Nest has no public hook after the last pipe. A global interceptor
 * also misses a microservice without `inheritAppConfig`, and the gateways of Nest 11. But all transports use
 * the same three classes, so this wraps their methods, once per process.
 *
 * @param contextCreator Nest's `ExternalContextCreator`, which has an instance of each class
 */
export function markHandlerArguments(contextCreator: object): void {
  const consumers = contextCreator as Consumers;
  const guards = prototypeOf(consumers.guardsConsumer);
  const interceptors = prototypeOf(consumers.interceptorsConsumer);
  const pipes = prototypeOf(consumers.pipesConsumer);
  if (hooked.has(pipes)) return;
  hooked.add(pipes);

  const { tryActivate } = guards;
  guards.tryActivate = function (...call) {
    markArguments(call[1], call[4], markOnce);
    return tryActivate.apply(this, call);
  };

  const { intercept } = interceptors;
  interceptors.intercept = function (enhancers, args, instance, method, handler, transport) {
    markArguments(args, transport, markOnce);
    // An interceptor can fill or replace the body, as that of an upload does.
    const markAndHandle = (): unknown => {
      markArguments(args, transport, markReceived);
      return handler();
    };
    return intercept.call(this, enhancers, args, instance, method, markAndHandle, transport);
  };

  const { applyPipes } = pipes;
  pipes.applyPipes = async function (value, metadata, transforms) {
    const result = await applyPipes.call(this, value, metadata, transforms);
    const input: unknown = value instanceof Promise ? await value : value;
    // A default value belongs to the application. So does the unchanged value of a custom decorator, such as
    // the session.
    if (input !== undefined && (metadata.type !== 'custom' || result !== input)) markReceived(result);
    return result;
  };
}

/** Call it before each middleware, because any of them can parse a part of the request. */
export function markHttpRequest(request: object, mark: Mark = markOnce): void {
  const { body, cookies } = request as { readonly body?: unknown; readonly cookies?: unknown };
  mark(body);
  mark(cookies);
  markQuery(request, mark);
}

/** Marks the request of a call, or each message of its stream. */
export function markGrpcCall(call: GrpcCall): void {
  markOnce(call.request);
  // A listener for `data` would start the stream before the handler reads it, and `pipe` can skip that event.
  const push = call.push?.bind(call);
  if (!push) return;
  call.push = (message) => {
    markReceived(message);
    return push(message);
  };
}

function markArguments(args: readonly unknown[], transport: string | undefined, mark: Mark): void {
  if (transport === 'http') markHttpRequest(Object(args[0]) as object, mark);
  else if (transport === 'ws') mark(args[1]);
  else if (transport === 'graphql') {
    mark(args[1]);
    // All resolvers of a request share its variables.
    markOnce((args[3] as { readonly variableValues?: unknown } | undefined)?.variableValues);
  }
  // Libraries such as those for RabbitMQ have their own names for `rpc`.
  else mark(args[0]);
}

/** A request passes many hooks before its handler, and most of them see the same objects. */
function markOnce(content: unknown): void {
  if (typeof content !== 'object' || content === null || markedContents.has(content)) return;
  markedContents.add(content);
  markReceived(content);
}

/**
 * The getter of Express 5 parses the query string at each access, and so returns new objects. It is wrapped
 * where it is defined. A getter on the request itself would break middleware that redefines `query`.
 */
function markQuery(owner: object | null, mark: Mark): void {
  if (owner === null) return;
  const property = Object.getOwnPropertyDescriptor(owner, 'query');
  if (property === undefined) return markQuery(prototypeOf(owner), mark);
  const { get } = property;
  if (get === undefined) return mark(property.value);
  if (hooked.has(get)) return;
  function getMarked(this: object): unknown {
    const query: unknown = get?.call(this);
    markReceived(query);
    return query;
  }
  hooked.add(getMarked);
  Reflect.defineProperty(owner, 'query', { get: getMarked });
}

function prototypeOf<T extends object>(instance: T): T {
  return Object.getPrototypeOf(instance) as T;
}

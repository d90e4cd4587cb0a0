import { isObservable, lastValueFrom, type Observable } from 'rxjs';
import { joinHeader } from '@atoll/api/header-values.js';
import type { CallingSession } from '@atoll/client';
import { callService, callTimeoutMillis, invalidRequest, type ServiceResponse } from '@atoll/client/internal';

/** The options of `callGrpc`. */
export interface GrpcCallOptions {
  /**
   * The statuses with which the service says that no attempt of this call has taken effect. Default: none.
   */
  readonly rejections?: readonly number[];
  /** Further metadata, such as `authorization`. */
  readonly metadata?: Readonly<Record<string, string>>;
  /** The deadline of the call. Default: in 30 seconds. */
  readonly deadline?: Date | number;
  /**
   * The call has an interceptor of its own, so @grpc/grpc-js skips those in the client's `channelOptions`.
   * Pass them here.
   */
  readonly interceptors?: readonly unknown[];
}

// The parts of @grpc/grpc-js in use. A service without gRPC does not install that package.
interface Metadata {
  get(name: string): readonly unknown[];
  set(name: string, value: string): void;
}

interface InterceptingCall {
  start(metadata: Metadata, listener: { onReceiveMetadata(metadata: Metadata): void }): void;
}

/**
 * Calls a unary method of Nest's gRPC client, as in `callGrpc(session, 'order', this.orders.place, { id })`.
 * Keys, tokens and failures are treated as in `callHttp`.
 *
 * @throws OutcomeUnknown after a failure; the error of gRPC instead, if its status is one of `rejections`
 */
export async function callGrpc<Message, Result>(
  session: CallingSession,
  purpose: string,
  method: (message: Message, ...rest: never[]) => Observable<Result>,
  message: NoInfer<Message>,
  { rejections = [], metadata, deadline, interceptors = [] }: GrpcCallOptions = {},
): Promise<Result> {
  if (typeof method !== 'function' || isObservable(message))
    throw invalidRequest('callGrpc needs a unary method of the client, and one message');
  const { result, failure } = await callService(session, {
    purpose,
    content: message,
    rejections,
    send: async (headers): Promise<ServiceResponse & { readonly result?: Result }> => {
      let token: string | undefined;
      const exchange = exchangeMetadata({ ...metadata, ...headers }, (received) => {
        token = joinHeader(received.get('atoll-session'));
      });
      const options = {
        deadline: deadline ?? Date.now() + callTimeoutMillis,
        interceptors: [exchange, ...interceptors],
      };
      try {
        return { result: await lastValueFrom(method(message, options as never)), token };
      } catch (cause) {
        const error = cause as { readonly code: number; readonly metadata?: Metadata };
        const code = error.metadata?.get('atoll-error-code')[0];
        return { token, failure: { status: error.code, code, cause } };
      }
    },
  });
  if (failure) throw failure.cause;
  return result as Result;
}

/** Returns an interceptor. Nest's client gives no other access to the metadata of a response. */
function exchangeMetadata(sent: Readonly<Record<string, string>>, receive: (metadata: Metadata) => void) {
  return (options: unknown, nextCall: (options: unknown) => InterceptingCall): InterceptingCall => {
    const call = nextCall(options);
    const start = call.start.bind(call);
    call.start = (metadata, listener) => {
      for (const [name, value] of Object.entries(sent)) metadata.set(name, value);
      const onReceiveMetadata = (received: Metadata): void => {
        receive(received);
        listener.onReceiveMetadata(received);
      };
      start(metadata, { ...listener, onReceiveMetadata });
    };
    return call;
  };
}

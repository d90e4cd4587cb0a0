import type { ServerResponse } from 'node:http';
import { inspect } from 'node:util';
import { Catch, Inject, Logger, type ArgumentsHost, type ExceptionFilter } from '@nestjs/common';
import { HttpAdapterHost } from '@nestjs/core';
import { throwError, type Observable } from 'rxjs';
import { errorCatalogue, grpcStatusNumbers, type ErrorEntry } from '@atoll/api/error-catalogue.js';
import {
  AtollError,
  BatchFailed,
  NoResponse,
  OutcomeUnknown,
  RequestRejected,
  ValueTaken,
} from '@atoll/client';
import { emptyMetadata, grpcCallOf } from './grpc-server-call.js';

/** An outage or bad input can fail every request. Each kind of warning is logged once in this interval. */
const warningIntervalMillis = 10_000;

/** Errors that say that this service is not set up correctly. Its own clients can do nothing about them. */
const ownFaults: ReadonlySet<string> = new Set([
  'unauthenticated',
  'permission_denied',
  'route_not_found',
  'unknown_type',
  'unknown_field',
  'unknown_operation',
  'unique_misconfigured',
  'entity_damaged',
  'internal',
]);

const badGateway = { httpStatus: 502, grpcStatus: 'INTERNAL' } as const;
const conflict = { httpStatus: 409, grpcStatus: 'FAILED_PRECONDITION' } as const;

const unmappedErrors = new WeakSet<AtollError>();

/**
 * Nest calls only the first filter whose class matches an error. `@Catch(AtollError)` would hide the errors
 * of messages and sockets from the application's filters. So `instanceof MappedError` is false for the errors
 * that `noteTransport` has seen there.
 */
class MappedError extends Error {
  static override [Symbol.hasInstance](error: unknown): boolean {
    return error instanceof AtollError && !unmappedErrors.has(error);
  }
}

/** Call it with the error of a handler, before Nest chooses a filter. */
export function noteTransport(error: unknown, context: ArgumentsHost): void {
  if (!(error instanceof AtollError)) return;
  if (isMapped(context)) unmappedErrors.delete(error);
  else unmappedErrors.add(error);
}

/**
 * GraphQL sends the message of an error to the caller. The result has the class, the properties and the
 * stack of the error, so filters and logs lose nothing.
 */
export function withPublicMessage(thrown: unknown): unknown {
  if (!(thrown instanceof AtollError)) return thrown;
  const error = thrown instanceof BatchFailed ? thrown.cause : thrown;
  const own = (value: unknown): PropertyDescriptor => ({ value, writable: true, configurable: true });
  return Object.create(Object.getPrototypeOf(thrown) as object, {
    ...Object.getOwnPropertyDescriptors(thrown),
    message: own(`${publicCodeOf(error)}: ${detailOf(error)}`),
    stack: own(thrown.stack),
  });
}

function isMapped(context: ArgumentsHost): boolean {
  return context.getType() === 'http' || grpcCallOf(context) !== undefined;
}

/** Answers a request that failed with an `AtollError`: an RFC 9457 problem over HTTP, a status over gRPC. */
@Catch(MappedError)
export class AtollExceptionFilter implements ExceptionFilter<AtollError> {
  private readonly logger = new Logger('Atoll');
  private readonly warnedMillis = { 'no response': -Infinity, 'invalid call': -Infinity };

  constructor(@Inject(HttpAdapterHost) private readonly host: HttpAdapterHost) {}

  catch(thrown: AtollError, context: ArgumentsHost): Observable<never> | void {
    // The error of a guard has not passed the interceptor.
    if (context.getType<string>() === 'graphql') {
      this.logger.error(thrown.message, inspect(thrown));
      throw withPublicMessage(thrown);
    }
    // Without a result, Nest handles the error as it handles any other.
    if (!isMapped(context)) return;
    // The message of a batch has advice for developers.
    const error = thrown instanceof BatchFailed ? thrown.cause : thrown;
    const { requestId } = error;
    // Another process of the service can take the request.
    const retryable = error.retryable || error.code === 'client_closed';
    const { httpStatus, grpcStatus } = statusOf(error);
    const isOwnFault = ownFaults.has(error.code);
    const code = publicCodeOf(error);
    if (isOwnFault) this.logger.error(error.message, error.stack);
    // The client library has rejected a call. The cause can be the caller's input or the service's code.
    if (code === 'invalid_request' && !(error instanceof RequestRejected))
      this.warn('invalid call', error.stack);
    // The response hides the addresses of the regions, so only the log says what is down.
    if (error instanceof NoResponse)
      this.warn(
        'no response',
        `${error.message}. Check that the regions run; in development, start \`atoll dev\``,
      );
    // The response leaves out the cause, which can have the address of the other service.
    if (error instanceof OutcomeUnknown) this.logger.error(error.message, inspect(error.cause));
    const detail = detailOf(error);
    const call = grpcCallOf(context);
    if (call) {
      const metadata = emptyMetadata(call);
      metadata.set('atoll-error-code', code);
      metadata.set('atoll-retryable', String(retryable));
      return throwError(() => ({
        code: grpcStatusNumbers[grpcStatus],
        message: detail,
        details: detail,
        metadata,
      }));
    }
    const { httpAdapter } = this.host;
    const response = context.switchToHttp().getResponse<ServerResponse & { readonly raw?: ServerResponse }>();
    const raw = response.raw ?? response;
    if (raw.headersSent) {
      if (!isOwnFault) this.logger.error(error.message, error.stack);
      // The caller must not take half a response for a whole one.
      if (!raw.writableEnded) raw.destroy();
      return;
    }
    httpAdapter.setHeader(response, 'Content-Type', 'application/problem+json');
    if (retryable) httpAdapter.setHeader(response, 'Retry-After', '1');
    const problem = {
      status: httpStatus,
      code,
      detail,
      retryable,
      requestId,
      ...(error instanceof ValueTaken && { fields: error.fields }),
    };
    httpAdapter.reply(response, problem, httpStatus);
  }

  private warn(kind: keyof typeof this.warnedMillis, message: string | undefined): void {
    if (performance.now() - this.warnedMillis[kind] < warningIntervalMillis) return;
    this.warnedMillis[kind] = performance.now();
    this.logger.warn(message);
  }
}

function publicCodeOf({ code }: AtollError): string {
  return ownFaults.has(code) ? 'internal' : code;
}

function detailOf(error: AtollError): string {
  if (ownFaults.has(error.code)) return 'The service could not use its data store.';
  // The message has the address of a region.
  if (error instanceof NoResponse) return 'The data store does not respond. Send the same request again.';
  // The message has the names of the regions, and how much each holds.
  if (error.code === 'insufficient_escrow') return 'There are not enough units.';
  if (error instanceof OutcomeUnknown) return error.detail;
  if (error.code === 'client_closed') return 'The service is shutting down. Send the same request again.';
  return error instanceof RequestRejected ? error.problem.detail : error.message;
}

export function statusOf({ code }: AtollError): Pick<ErrorEntry, 'httpStatus' | 'grpcStatus'> {
  if (ownFaults.has(code)) return badGateway;
  if (code === 'client_closed') return errorCatalogue.unavailable;
  return code in errorCatalogue ? errorCatalogue[code as keyof typeof errorCatalogue] : conflict;
}

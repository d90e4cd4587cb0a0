import { Catch, HttpException, type ArgumentsHost, type ExceptionFilter } from '@nestjs/common';
import { OperatingError } from '@atoll/core/errors.js';
import { batchBodyBytesMax, bodyBytesMax, retryAfterSeconds } from '@atoll/api/limits.js';
import { problemMediaType, problemOf, type Problem } from '@atoll/api/problem.js';
import { ProcessIdentity } from '../../engine/process-identity.js';
import { toAtollError } from '../../operations/to-atoll-error.js';
import { ErrorReporter } from '../../telemetry/error-reporter.js';
import type { ApiReply, ApiRequest } from './request.js';

/**
 * Sends every thrown error as an RFC 9457 problem. The HTTP status comes from libs/api/error-catalogue.ts.
 */
@Catch()
export class ErrorResponseFilter implements ExceptionFilter {
  constructor(
    private readonly identity: ProcessIdentity,
    private readonly errors: ErrorReporter,
  ) {}

  catch(thrown: unknown, host: ArgumentsHost): void {
    const http = host.switchToHttp();
    this.send(thrown, http.getRequest<ApiRequest>(), http.getResponse<ApiReply>());
  }

  /** Does nothing if a response was sent. */
  send(thrown: unknown, request: ApiRequest, reply: ApiReply): void {
    if (reply.sent) return;
    const error =
      thrown instanceof HttpException
        ? frameworkError(thrown, request)
        : toAtollError(thrown, this.errors.report);
    const problem = problemOf(error, { requestId: request.id, region: this.identity.region });
    // Fastify would close the connection of a client that is still sending, which then may not read the
    // response.
    reply.removeHeader('connection');
    void reply
      .code(problem.status)
      .headers(headersOf(problem))
      .type(problemMediaType)
      .send(JSON.stringify(problem));
  }
}

function headersOf(problem: Problem): Record<string, string> {
  const headers: Record<string, string> = {};
  if (problem.code === 'unauthenticated') headers['www-authenticate'] = 'Bearer realm="atoll"';
  if (problem.retryable) headers['retry-after'] = String(retryAfterSeconds);
  if (typeof problem.version === 'string') headers.etag = `"${problem.version}"`;
  if (typeof problem.session === 'string') headers['atoll-session'] = problem.session;
  if (typeof problem.stalenessMs === 'number') headers['atoll-staleness-ms'] = String(problem.stalenessMs);
  return headers;
}

export function routeNotFound({ method, url }: ApiRequest): OperatingError {
  return new OperatingError(
    'route_not_found',
    `There is no ${method} ${url}. All operations are listed at /docs.`,
  );
}

/** Converts an error of Nest or Fastify. */
function frameworkError(exception: HttpException, request: ApiRequest): OperatingError {
  const status = exception.getStatus();
  if (status === 404 || status === 405) return routeNotFound(request);
  if (status === 413) {
    const detail = `The body must not exceed ${bodyBytesMax} bytes, or ${batchBodyBytesMax} for a batch.`;
    return new OperatingError('too_large', detail);
  }
  if (status === 415) return new OperatingError('invalid_request', 'Send the body as application/json.');
  if (status >= 400 && status < 500) return new OperatingError('invalid_request', exception.message);
  return new OperatingError('unavailable', 'The service is starting or stopping.');
}

import { randomUUID } from 'node:crypto';
import type { Metadata, ServerUnaryCall, ServerWritableStream } from '@grpc/grpc-js';
import { RpcException } from '@nestjs/microservices';
import { grpcReserveMillis, handlingGraceMillis } from '@atoll/api/limits.js';
import { OperatingError } from '@atoll/core/errors.js';
import { checkSupported, readRequestContext, type RequestContext } from '../operations/request-context.js';
import type { Result } from '../operations/result.js';
import { toAtollError, type ReportError } from '../operations/to-atoll-error.js';
import { callerOf, textOf } from './access-rules.js';
import { grpcStatusOf, responseMetadata } from './error-status.js';
import { operations } from '@atoll/api/operations.js';

export type GrpcCall = ServerUnaryCall<unknown, unknown> | ServerWritableStream<unknown, unknown>;

/** What the request pipeline does for HTTP after admission: metadata, timeout, response metadata and errors. */
export class GrpcCallHandler {
  constructor(
    private readonly region: string,
    private readonly report: ReportError,
  ) {}

  async unary<Body>(
    metadata: Metadata,
    call: GrpcCall,
    execute: (context: RequestContext) => Promise<Result<Body>>,
  ): Promise<Body> {
    const requestId = randomUUID();
    try {
      const context = this.readContext(metadata, call, requestId);
      const timeoutMillis = context.maxWaitMillis + handlingGraceMillis;
      const result = await withDeadline(execute(context), timeoutMillis);
      const { body, version, session, stalenessMs } = result;
      const initial = this.initialMetadata(requestId, version, session);
      if (stalenessMs !== undefined) initial.set('atoll-staleness-ms', String(stalenessMs));
      call.sendMetadata(initial);
      return body;
    } catch (thrown) {
      throw this.exceptionOf(thrown, requestId);
    }
  }

  /** @throws OperatingError if the metadata are invalid */
  readContext(metadata: Metadata, call: GrpcCall, requestId: string): RequestContext {
    const header = (name: string): string | undefined => textOf(metadata, name);
    const caller = callerOf(metadata);
    const names = Object.keys(metadata.getMap());
    const remainingMillis = remainingMillisOf(call);
    const context = readRequestContext({ requestId, caller, names, header, remainingMillis });
    const path = call.getPath();
    const method = path.slice(path.lastIndexOf('/') + 1);
    checkSupported(context, operations[method as 'GetEntity']);
    return context;
  }

  exceptionOf(thrown: unknown, requestId: string): RpcException {
    const error = toAtollError(thrown, this.report);
    const { code, details, metadata } = grpcStatusOf(error, this.region, requestId);
    return new RpcException({ code, message: details, details, metadata });
  }

  initialMetadata(requestId: string, version?: string, session?: string): Metadata {
    const metadata = responseMetadata(this.region, requestId);
    if (version !== undefined) metadata.set('etag', `"${version}"`);
    if (session !== undefined) metadata.set('atoll-session', session);
    return metadata;
  }
}

/** Time until the deadline of the call, without the reserve for sending the response. `undefined` without a deadline. */
function remainingMillisOf(call: GrpcCall): number | undefined {
  const deadline = Number(call.getDeadline());
  if (!Number.isFinite(deadline)) return undefined;
  const remainingMillis = deadline - Date.now();
  return remainingMillis - Math.min(grpcReserveMillis, remainingMillis / 10);
}

function withDeadline<T>(work: Promise<T>, millis: number): Promise<T> {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(
      () =>
        reject(
          new OperatingError('deadline_exceeded', 'The response was not ready within the maximum wait.'),
        ),
      millis,
    );
    work.then(resolve, reject).finally(() => clearTimeout(timer));
  });
}

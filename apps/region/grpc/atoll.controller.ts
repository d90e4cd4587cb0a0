import { randomUUID } from 'node:crypto';
import type { Metadata, ServerUnaryCall, ServerWritableStream } from '@grpc/grpc-js';
import { Controller, type OnModuleInit } from '@nestjs/common';
import {
  GrpcMethod,
  GrpcMethodStreamingType,
  MessagePattern,
  RpcException,
  Transport,
} from '@nestjs/microservices';
import { Observable } from 'rxjs';
import { DiscoveryService } from '@nestjs/core';
import {
  feedHeartbeatMillis,
  feedSilenceMillisMax,
  feedStallMillisMax,
  handlingGraceMillis,
} from '@atoll/api/limits.js';
import { OperatingError } from '@atoll/core/errors.js';
import type { RunningFeed } from '@atoll/engine/feed/change-feeds.js';
import { ProcessIdentity } from '../engine/process-identity.js';
import { OpenFeeds } from '../feed/open-feeds.js';
import type { Call } from '../operations/call.js';
import { OperationHandlers, type UnaryName } from '../operations/operation-handlers.js';
import type { Result } from '../operations/result.js';
import { toAtollError } from '../operations/to-atoll-error.js';
import { ErrorReporter } from '../telemetry/error-reporter.js';
import { grpcStatusOf, responseMetadata } from './error-status.js';
import { FeedWriter, type NotificationMessage } from './feed-writer.js';
import { atollMethods, methodAt } from './methods.js';
import { awaitTurn, readGrpcCall } from './read-grpc-call.js';
import type { Message } from './request-reader.js';

/** The patterns that `@GrpcMethod('Atoll', name)` would declare one by one. */
const unaryMethods = atollMethods
  .filter(({ isStream }) => !isStream)
  .map(({ name }) => ({ service: 'Atoll', rpc: name, streaming: GrpcMethodStreamingType.NO_STREAMING }));

/**
 * The service `atoll.v1.Atoll`. `clientRules` have checked the role of the caller before its message was
 * read.
 */
@Controller()
export class AtollGrpcController implements OnModuleInit {
  private readonly handlers = new OperationHandlers();

  constructor(
    private readonly discovery: DiscoveryService,
    private readonly feeds: OpenFeeds,
    private readonly identity: ProcessIdentity,
    private readonly errors: ErrorReporter,
  ) {}

  /** Finds the methods that also serve HTTP, so both protocols behave alike. */
  onModuleInit(): void {
    for (const { instance } of this.discovery.getControllers()) this.handlers.add(instance as object);
  }

  /** Executes the operation that has the name of the method. */
  @MessagePattern(unaryMethods, Transport.GRPC)
  async unary(
    _message: Message,
    _metadata: Metadata,
    call: ServerUnaryCall<Message, unknown>,
  ): Promise<unknown> {
    const { name, writeResponse } = methodAt(call.getPath());
    const requestId = randomUUID();
    try {
      const queuedMillis = await awaitTurn(call);
      const result = await this.execute(readGrpcCall(name as UnaryName, call, requestId, queuedMillis));
      call.sendMetadata(responseMetadata(this.identity.region, requestId, result));
      return writeResponse(result.body);
    } catch (thrown) {
      // As over HTTP, a client continues its session from the headers, also after an error such as
      // `not_found`.
      if (thrown instanceof OperatingError && 'session' in thrown.properties)
        call.sendMetadata(responseMetadata(this.identity.region, requestId, thrown.properties));
      throw this.exceptionOf(thrown, requestId);
    }
  }

  /** Reads the next notification only when the client has received enough of the earlier ones. */
  @GrpcMethod('Atoll')
  followChanges(
    _message: Message,
    _metadata: Metadata,
    call: ServerWritableStream<Message, unknown>,
  ): Observable<never> {
    const { writeResponse } = methodAt(call.getPath());
    const requestId = randomUUID();
    const writer = new FeedWriter(call, feedStallMillisMax);
    return new Observable((subscriber) => {
      const fail = (thrown: unknown): void => subscriber.error(this.exceptionOf(thrown, requestId));
      try {
        const feed = this.feeds.follow(readGrpcCall('FollowChanges', call, requestId), (notification) =>
          writer.write(writeResponse(notification) as NotificationMessage),
        );
        subscriber.add(() => feed.stop());
        subscriber.add(failWhenStalled(feed, fail));
        const sendStart = (position: string): void => {
          const metadata = responseMetadata(this.identity.region, requestId);
          // A client that loses the connection before the first change resumes from here.
          metadata.set('atoll-position', position);
          call.sendMetadata(metadata);
        };
        feed.started.then(sendStart, () => undefined);
        // With the status OK, the loop of a client would end silently at each deploy.
        const detail =
          'The process is stopping, or the access token is no longer valid. Resume the feed at its last position.';
        feed.ended.then(() => fail(new OperatingError('unavailable', detail)), fail);
      } catch (thrown) {
        fail(thrown);
      }
    });
  }

  private execute<Name extends UnaryName>(call: Call<Name>): Promise<Result<unknown>> {
    return new Promise((resolve, reject) => {
      const result = this.handlers.execute(call);
      const expire = (): void =>
        reject(
          new OperatingError('deadline_exceeded', 'The response was not ready within the maximum wait.'),
        );
      const timer = setTimeout(expire, call.request.maxWaitMillis + handlingGraceMillis);
      result.then(resolve, reject).finally(() => clearTimeout(timer));
    });
  }

  private exceptionOf(thrown: unknown, requestId: string): RpcException {
    const status = grpcStatusOf(toAtollError(thrown, this.errors.report), this.identity.region, requestId);
    return new RpcException({ ...status, message: status.details });
  }
}

/**
 * A process without its database still answers pings, so only an error moves the client.
 *
 * @returns a function that ends the check
 */
function failWhenStalled(feed: RunningFeed, fail: (error: OperatingError) => void): () => void {
  let stalledMillis = 0;
  const timer = setInterval(() => {
    stalledMillis = feed.isStalled() ? stalledMillis + feedHeartbeatMillis : 0;
    if (stalledMillis < feedSilenceMillisMax) return;
    const detail = 'This process cannot reach its database. Resume the feed on a new connection.';
    fail(new OperatingError('unavailable', detail));
  }, feedHeartbeatMillis);
  return () => clearInterval(timer);
}

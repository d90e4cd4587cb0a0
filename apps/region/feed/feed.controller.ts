import { Controller, Req, Res } from '@nestjs/common';
import { prefers } from '@atoll/api/header-values.js';
import { feedHeartbeatMillis, feedStallMillisMax } from '@atoll/api/limits.js';
import { problemOf } from '@atoll/api/problem.js';
import { omitRepeatsPreference, RepeatEncoder } from '@atoll/api/repeated-values.js';
import { OperatingError } from '@atoll/core/errors.js';
import { Barriers } from '@atoll/engine/feed/barriers.js';
import { PermissionChecks } from '../access/permission-checks.js';
import { ProcessIdentity } from '../engine/process-identity.js';
import { Operation, Valid } from '../http/operation.decorator.js';
import {
  EventStreamWriter,
  formatComment,
  formatEvent,
  formatPosition,
} from '../http/pipeline/event-stream-writer.js';
import { headerOf, type ApiReply, type ApiRequest } from '../http/pipeline/request.js';
import type { Call, ResultOf } from '../operations/call.js';
import { toAtollError } from '../operations/to-atoll-error.js';
import { ErrorReporter } from '../telemetry/error-reporter.js';
import { OpenFeeds } from './open-feeds.js';

/** The routes are in `libs/api/operations/feed.ts`. */
@Controller()
export class FeedController {
  constructor(
    private readonly barriers: Barriers,
    private readonly openFeeds: OpenFeeds,
    private readonly identity: ProcessIdentity,
    private readonly errors: ErrorReporter,
    readonly permissions: PermissionChecks,
  ) {}

  @Operation('CreateBarrier')
  async createBarrier(): Promise<ResultOf<'CreateBarrier'>> {
    const { region } = this.identity;
    return { body: { token: await this.barriers.create(), region } };
  }

  @Operation('AwaitBarrier')
  async awaitBarrier(
    @Valid() { request: { maxWaitMillis, ticket }, path: { token } }: Call<'AwaitBarrier'>,
  ): Promise<ResultOf<'AwaitBarrier'>> {
    const { region } = this.identity;
    const { reached, missing, quarantined } = await this.barriers
      .wait(token, { maxWaitMillis, ticket })
      .catch(throwBarrierNotFound);
    return { body: { reached, missing, quarantined, region } };
  }

  @Operation('FollowChanges')
  async followChanges(
    @Valid() call: Call<'FollowChanges'>,
    @Req() request: ApiRequest,
    @Res() reply: ApiReply,
  ): Promise<void> {
    // A browser reconnects with its first URL and a newer Last-Event-ID.
    const after = (headerOf(request, 'last-event-id') || undefined) ?? call.query.after;
    const writer = new EventStreamWriter(reply.raw, feedStallMillisMax);
    const omitsRepeats = prefers(headerOf(request, 'prefer'), omitRepeatsPreference);
    const encoder = omitsRepeats ? new RepeatEncoder() : undefined;
    const feed = this.openFeeds.follow({ ...call, query: { ...call.query, after } }, (notification) => {
      const event = encoder?.encode(notification) ?? { event: 'change', data: JSON.stringify(notification) };
      return writer.write(formatEvent({ id: notification.position, ...event }));
    });
    reply.raw.once('close', () => feed.stop());
    const start = await feed.started;
    reply.hijack();
    writer.open({
      'content-type': 'text/event-stream; charset=utf-8',
      'cache-control': 'no-store',
      'atoll-deployment': String(reply.getHeader('atoll-deployment')),
      'atoll-region': this.identity.region,
      'atoll-request-id': request.id,
      'x-accel-buffering': 'no',
    });
    // A browser that loses the connection before the first change resumes from here.
    writer.writeIfIdle(formatPosition(start));
    const heartbeat = setInterval(() => {
      // Silence moves a client to another process.
      if (!feed.isStalled()) writer.writeIfIdle(formatComment('idle'));
    }, feedHeartbeatMillis);
    try {
      await feed.ended;
    } catch (thrown) {
      const problem = problemOf(toAtollError(thrown, this.errors.report), {
        requestId: request.id,
        region: this.identity.region,
      });
      await writer.write(`event: problem\ndata: ${JSON.stringify(problem)}\n\n`);
    } finally {
      clearInterval(heartbeat);
      reply.raw.end();
    }
  }
}

/** Barrier tokens have the format of session tokens, so the engine reports them as such. */
function throwBarrierNotFound(error: unknown): never {
  if (error instanceof OperatingError && error.code === 'invalid_session') {
    throw new OperatingError('barrier_not_found', 'The token was not created by POST /v1/barriers.', {
      cause: error,
    });
  }
  throw error;
}

import { Controller, Get, Inject, Req, Res } from '@nestjs/common';
import type { z } from 'zod';
import { changeNotification } from '@atoll/api/responses.js';
import { checkSupported } from '../operations/request-context.js';
import { changesQuery } from '@atoll/api/requests.js';
import { feedHeartbeatMillis, feedStallMillisMax } from '@atoll/api/limits.js';
import { problemOf } from '@atoll/api/problem.js';
import { toAtollError, type ReportError } from '../operations/to-atoll-error.js';
import type { RegionApi } from '../operations/region-api.js';
import { REGION_API, REPORT_ERROR } from '../injection-tokens.js';
import {
  EventStreamWriter,
  formatComment,
  formatEvent,
  formatPosition,
} from './pipeline/event-stream-writer.js';
import { Operation, Tag } from './openapi/operation.decorator.js';
import { contextOf, headerOf, type ApiReply, type ApiRequest } from './pipeline/request.js';
import { ValidQuery } from './pipeline/inputs.js';

@Tag('changes')
@Controller('v1/changes')
export class FeedController {
  constructor(
    @Inject(REGION_API) private readonly api: RegionApi,
    @Inject(REPORT_ERROR) private readonly report: ReportError,
  ) {}

  @Get()
  @Operation({
    name: 'FollowChanges',
    summary: 'Follow changes as server-sent events; any region can resume the feed',
    role: 'read',
    mediaType: 'text/event-stream',
    response: changeNotification,
    headers: ['Last-Event-ID'],
    errors: ['unknown_type', 'position_expired'],
  })
  async follow(
    @ValidQuery(changesQuery) query: z.output<typeof changesQuery>,
    @Req() request: ApiRequest,
    @Res() reply: ApiReply,
  ): Promise<void> {
    const context = contextOf(request);
    checkSupported(context, { level: false, acks: false });
    // A browser reconnects with its first URL and a newer Last-Event-ID.
    const after = (headerOf(request, 'last-event-id') || undefined) ?? query.after;
    const writer = new EventStreamWriter(reply.raw, feedStallMillisMax);
    const feed = this.api.follow(context, { ...query, after }, (notification) =>
      writer.write(
        formatEvent({ id: notification.position, event: 'change', data: JSON.stringify(notification) }),
      ),
    );
    reply.raw.once('close', () => feed.stop());
    const start = await feed.started;
    reply.hijack();
    writer.open({
      'content-type': 'text/event-stream; charset=utf-8',
      'cache-control': 'no-store',
      'atoll-deployment': String(reply.getHeader('atoll-deployment')),
      'atoll-region': this.api.region,
      'atoll-request-id': request.id,
      'x-accel-buffering': 'no',
    });
    // A browser that loses the connection before the first change resumes from here.
    writer.writeIfIdle(formatPosition(start));
    const heartbeat = setInterval(() => writer.writeIfIdle(formatComment('idle')), feedHeartbeatMillis);
    try {
      await feed.ended;
    } catch (thrown) {
      const problem = problemOf(toAtollError(thrown, this.report), {
        requestId: request.id,
        region: this.api.region,
      });
      await writer.write(`event: problem\ndata: ${JSON.stringify(problem)}\n\n`);
    } finally {
      clearInterval(heartbeat);
      reply.raw.end();
    }
  }
}

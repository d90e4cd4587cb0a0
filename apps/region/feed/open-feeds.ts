import { Injectable, type OnModuleDestroy } from '@nestjs/common';
import { parseETag } from '@atoll/api/etag.js';
import { feedClientsMax } from '@atoll/api/limits.js';
import type { ResponseOf } from '@atoll/api/operations.js';
import { OperatingError } from '@atoll/core/errors.js';
import type { ChangeNotification } from '@atoll/engine/feed/change-feed.js';
import { ChangeFeeds, type RunningFeed } from '@atoll/engine/feed/change-feeds.js';
import { FairShare } from '@atoll/engine/overload/fair-share.js';
import { onAccessEnd } from '../access/caller.js';
import { PermissionChecks } from '../access/permission-checks.js';
import { KnownTypes } from '../engine/known-types.js';
import { MergedValues } from '../entities/merged-values.js';
import type { Call } from '../operations/call.js';
import { encodeVersion, vectorObject } from '../operations/result.js';

/** The open change feeds of this process, over HTTP and gRPC. */
@Injectable()
export class OpenFeeds implements OnModuleDestroy {
  private readonly open = new Set<RunningFeed>();
  private readonly shares = new FairShare(feedClientsMax);

  constructor(
    private readonly feeds: ChangeFeeds,
    private readonly types: KnownTypes,
    private readonly values: MergedValues,
    private readonly permissions: PermissionChecks,
  ) {}

  /**
   * The next notification is read only after `deliver` resolves, so that a slow client does not fill the
   * memory. The feed ends with its token, and the client resumes it with its next token.
   *
   * @throws OperatingError permission_denied, unknown_type, overloaded
   */
  follow(
    call: Call<'FollowChanges'>,
    deliver: (notification: ResponseOf<'FollowChanges'>) => Promise<void>,
  ): RunningFeed {
    // gRPC opens its feeds here, without passing a method with `@Operation`.
    this.permissions.check(call);
    const { caller } = call.request;
    const { type, id, after, values = true } = call.query;
    if (type !== undefined) this.types.requireDeclared(type);
    const client = caller?.name ?? '';
    if (!this.shares.take(client))
      throw new OperatingError(
        'overloaded',
        `The client '${client}' has reached its share of the change feeds that this process serves at a time. The limit for a single client is ${feedClientsMax}.`,
      );
    const version = after === undefined ? undefined : parseETag(after);
    const query = {
      values,
      ...(type === undefined ? {} : { type }),
      ...(id === undefined ? {} : { id }),
      after: version && type !== undefined && id !== undefined ? { entity: { type, id }, version } : after,
    };
    let hasAccess = true;
    const feed = this.feeds.follow(query, async (notification) => {
      if (!hasAccess) return;
      await deliver(changeNotificationResponse(this.values, notification));
    });
    this.open.add(feed);
    const endAccess = (): void => {
      // A stopped feed still finishes its step.
      hasAccess = false;
      feed.stop();
    };
    const cancel = caller && onAccessEnd(caller, endAccess);
    const forget = (): void => {
      cancel?.();
      this.open.delete(feed);
      this.shares.release(client);
    };
    feed.ended.then(forget, forget);
    return feed;
  }

  stopAll(): void {
    for (const feed of this.open) feed.stop();
  }

  /** A feed has no end, and the servers wait for the requests in progress. */
  onModuleDestroy(): void {
    this.stopAll();
  }
}

function changeNotificationResponse(
  values: MergedValues,
  notification: ChangeNotification,
): ResponseOf<'FollowChanges'> {
  const { position, entity, value, seen, changedFields, cause, dot, time } = notification;
  return {
    position,
    ...entity,
    value: values.forClients(entity, value),
    version: encodeVersion(seen),
    seen: vectorObject(seen),
    changedFields,
    ...(notification.isErasure && { erased: true }),
    ...(notification.isExpiry && { expired: true }),
    ...(notification.domainEvent && { event: notification.domainEvent }),
    ...(notification.metadata && { metadata: notification.metadata }),
    cause,
    dot,
    time: { wallMillis: time.wallMillis, counter: time.counter },
  };
}

import { parseETag } from '@atoll/api/etag.js';
import type { ResponseOf } from '@atoll/api/operations.js';
import type { feedOperations } from '@atoll/api/operations/feed.js';
import { OperatingError } from '@atoll/core/errors.js';
import { FairShare } from '@atoll/engine/overload/fair-share.js';
import { feedClientsMax } from '@atoll/api/limits.js';
import type { ChangeNotification } from '@atoll/engine/feed/change-feed.js';
import type { RunningFeed } from '@atoll/engine/feed/change-feeds.js';
import { encodeVersion, vectorObject } from '../result.js';
import { assertType } from './entities.js';
import { valueForClients } from './merged-value.js';
import { onAccessEnd } from '../../access/caller.js';
import { denialOf } from '../check-permissions.js';
import type { ApiContext } from '../api-context.js';
import type { Call, Handlers } from '../call.js';

/** The open change feeds of this process. */
export function createFeeds(context: ApiContext) {
  const { service } = context;
  const open = new Set<RunningFeed>();
  const shares = new FairShare(feedClientsMax);

  return {
    /**
     * The next notification is read only after `deliver` resolves, so that a slow client does not fill the memory. The feed
     * ends with its token, and without an error: the client resumes it with its next token.
     *
     * @throws OperatingError permission_denied, unknown_type, overloaded
     */
    follow(
      call: Call<'FollowChanges'>,
      deliver: (notification: ResponseOf<'FollowChanges'>) => Promise<void>,
    ): RunningFeed {
      const denial = denialOf(context, call);
      if (denial) throw denial;
      const { caller } = call.request;
      const { type, id, after, values = true } = call.query;
      if (type !== undefined) assertType(context, type);
      const client = caller?.name ?? '';
      if (!shares.take(client))
        throw new OperatingError(
          'overloaded',
          `The client '${client}' has reached its share of the change feeds that this process serves at a time. One client alone may have ${feedClientsMax}.`,
        );
      const version = after === undefined ? undefined : parseETag(after);
      const query = {
        values,
        ...(type === undefined ? {} : { type }),
        ...(id === undefined ? {} : { id }),
        after: version && type !== undefined && id !== undefined ? { entity: { type, id }, version } : after,
      };
      let hasAccess = true;
      const feed = service.feeds.follow(query, async (notification) => {
        if (!hasAccess) return;
        await deliver(changeNotificationResponse(context, notification));
      });
      open.add(feed);
      const endAccess = (): void => {
        // A stopped feed still finishes its step.
        hasAccess = false;
        feed.stop();
      };
      const cancel = caller && onAccessEnd(caller, endAccess);
      const forget = (): void => {
        cancel?.();
        open.delete(feed);
        shares.release(client);
      };
      feed.ended.then(forget, forget);
      return feed;
    },

    stopFeeds(): void {
      for (const feed of open) feed.stop();
    },
  };
}

export function feedHandlers({
  service,
  region,
}: ApiContext): Handlers<Exclude<keyof typeof feedOperations, 'FollowChanges'>> {
  return {
    async CreateBarrier() {
      return { body: { token: await service.barriers.create(), region } };
    },

    async AwaitBarrier({ request: { maxWaitMillis }, path: { token } }) {
      const { reached, missing, quarantined } = await service.barriers
        .wait(token, { maxWaitMillis })
        .catch(throwBarrierNotFound);
      return { body: { reached, missing, quarantined, region } };
    },
  };
}

function changeNotificationResponse(
  context: ApiContext,
  notification: ChangeNotification,
): ResponseOf<'FollowChanges'> {
  const { position, entity, value, seen, changedFields, cause, dot, time } = notification;
  return {
    position,
    ...entity,
    value: valueForClients(context, entity, value),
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

/** Barrier tokens have the format of session tokens, so the engine reports them as such. */
function throwBarrierNotFound(error: unknown): never {
  if (error instanceof OperatingError && error.code === 'invalid_session') {
    throw new OperatingError('barrier_not_found', 'The token was not created by POST /v1/barriers.', {
      cause: error,
    });
  }
  throw error;
}

/**
 * Without a queue of its own, a client would wait inside its HTTP agent: without a bound, and unseen by the
 * region. Reads and writes have separate lanes, as in the region. Calls that cannot share a frame have lanes
 * of their own, because the client does not learn when the region has taken them. `call-lane.ts` has the
 * rules of a lane (ADR 0014).
 */
import type { CallKind } from '@atoll/api/shared-calls.js';
import { kindOf, type RouteCall } from './api-call.js';
import type { Clock } from '../base/clock.js';
import { CallLane, type LaneContext, type LaneForm, type QueueOptions } from './call-lane.js';
import { fitsFrame } from './frame.js';
import { encodeBody, type TimedConnection } from './timed-connection.js';

export interface CallQueue {
  /**
   * @returns the body of the response
   * @throws RequestRejected, also `overloaded` if the lane of the call is full; NoResponse
   */
  call(call: RouteCall): Promise<unknown>;
  /** Calls in progress fail. A later call opens a new socket. */
  close(): void;
}

export function withCallQueue(connection: TimedConnection, options: QueueOptions, clock: Clock): CallQueue {
  const sharesFromMillis = options.shareRequests ? -Infinity : Infinity;
  const context: LaneContext = { connection, clock, options, sharesFromMillis };
  const lanes: Record<CallKind, Partial<Record<LaneForm, CallLane>>> = { read: {}, write: {} };
  return {
    call(call) {
      const kind = kindOf(call);
      // Now, because the caller can change its objects while the call waits.
      const json = call.body === undefined ? undefined : encodeBody(call.body);
      const length = call.length + (json?.length ?? 0);
      const shares =
        context.sharesFromMillis === -Infinity || context.sharesFromMillis <= clock.monotonicMillis();
      const single = call.waitsForRegions ? 'waiting' : 'single';
      const form = shares && fitsFrame(call, kind, length) ? 'frames' : single;
      return (lanes[kind][form] ??= new CallLane(context, kind, form)).add(call, json, length);
    },
    close() {
      for (const lane of [...Object.values(lanes.read), ...Object.values(lanes.write)]) lane.clear();
      connection.close();
    },
  };
}

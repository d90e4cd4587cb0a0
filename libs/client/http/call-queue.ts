/**
 * Without a queue of its own, a client would wait inside its HTTP agent: without a bound, unseen by the
 * region, and behind calls that wait for another region. So the calls to one process pass four lanes, which
 * share nothing that is bounded:
 *
 *                  local       waits for other regions
 *     reads        lane        lane
 *     writes       lane        lane
 *
 * `call-lane.ts` has the rules of a lane (ADR 0014).
 */
import type { CallKind } from '@atoll/api/shared-calls.js';
import type { Clock } from '../clock.js';
import { CallLane, type LaneContext, type QueueOptions } from './call-lane.js';
import type { RegionCall } from './shared-request.js';
import { encodeBody, type HttpResponse, type TimedConnection } from './timed-connection.js';

/** A connection whose calls are queued, and share requests. */
export interface QueuedConnection extends TimedConnection {
  /** @throws also RequestRejected `overloaded`, if the lane of the call is full */
  call(call: RegionCall): Promise<HttpResponse>;
}

export function withCallQueue(
  connection: TimedConnection,
  options: QueueOptions,
  clock: Clock,
): QueuedConnection {
  const onResponse = (): void => allLanes.forEach((lane) => lane.noteResponse());
  const context: LaneContext = { connection, clock, options, onResponse };
  const lanesOf = (kind: CallKind) => ({
    local: new CallLane(context, kind, 'local'),
    waiting: new CallLane(context, kind, 'waiting'),
  });
  const lanes = { read: lanesOf('read'), write: lanesOf('write') };
  const allLanes = Object.values(lanes).flatMap(({ local, waiting }) => [local, waiting]);
  return {
    get name() {
      return connection.name;
    },
    hangs: () => connection.hangs(),
    async call(call) {
      const { local, waiting } = lanes[isWrite(call) ? 'write' : 'read'];
      const lane = call.waitsForRegions ? waiting : local;
      lane.checkAge();
      // Now, because the caller can change its objects while the call waits.
      return lane.add(
        call.body === undefined ? call : { ...call, json: encodeBody(call.body), body: undefined },
      );
    },
    async open(call) {
      const response = await connection.open(call);
      if (response.statusCode === 200) onResponse();
      return response;
    },
    close() {
      for (const lane of allLanes) lane.clear();
      connection.close();
    },
  };
}

/** Some reads have a body, and so the method POST. */
function isWrite({ method, route }: RegionCall): boolean {
  return method !== 'GET' && !/\/(get|query|changed|barriers)$/.test(route ?? '');
}

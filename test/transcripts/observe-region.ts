import { regionOf, sameDot, type Dot } from '@atoll/core/clocks/dot.js';
import { isLogEntity, readTermStart, readTypeRecord } from '@atoll/core/consensus/records.js';
import type { Epoch } from '@atoll/core/consensus/epoch.js';
import type { Event } from '@atoll/core/events/event.js';
import type { Position } from '@atoll/core/consensus/strong-log.js';
import { undecidedReason, type EventLog, type ShardCommit } from '@atoll/engine/ports/event-log.js';
import { PeerUnavailable, type Peers } from '@atoll/engine/ports/peers.js';
import type { RegionPorts } from '@atoll/engine/ports/region-ports.js';
import {
  decodeNotification,
  decodeRequest,
  decodeResponse,
  type Notification,
  type Request,
  type Response,
} from '@atoll/engine/protocol/messages.js';
import { testHashing } from '@atoll/simulation/memory-auth.js';

/** Writes one line about what a region did. */
export type Tell = (region: string, what: string) => void;

/** Ports that do the same, and tell what the region stores and which messages it sends. */
export function observeRegion(region: string, ports: RegionPorts, tell: Tell): RegionPorts {
  const say = (what: string): void => tell(region, what);
  return { ...ports, log: observeLog(ports.log, say), peers: observePeers(ports.peers, say) };
}

function observeLog(log: EventLog, say: (what: string) => void): EventLog {
  /** The first event of each command that this region has stored. */
  const commands = new Map<string, Dot>();
  const commit: EventLog['commit'] = async (shards, isAllOrNone) => {
    const result = await log.commit(shards, isAllOrNone);
    for (const part of shards)
      if (!result.fenced.includes(part.shard)) for (const line of describe(part, log, commands)) say(line);
    return result;
  };
  return override(log, { commit });
}

/** What one committed batch changed. */
function* describe(commit: ShardCommit, log: EventLog, commands: Map<string, Dot>): Iterable<string> {
  const { promised, events, unapplied, newlyApplied, conflicts, discarded, resolvedConflicts } = commit;
  if (promised !== undefined) yield `promises epoch ${promised}`;
  const isDiscarded = (dot: Dot): boolean => discarded.some((one) => sameDot(one.dot, dot));
  for (const { event } of events) {
    const { dot, mutation } = event;
    const copy = commands.get(mutation.id);
    if (!copy) commands.set(mutation.id, dot);
    const waiting = unapplied.find((row) => sameDot(row.dot, dot));
    const content = `${name(dot)}: ${contentOf(event)}`;
    if (dot.actor === log.identity.actor) yield `creates ${content}${waiting ? ' (not decided yet)' : ''}`;
    else if (waiting) yield `stores ${content} (${reasonOf(waiting)})`;
    else if (isDiscarded(dot)) yield `receives ${content}`;
    else if (copy && event.epoch === undefined)
      yield `stores ${name(dot)}, a copy of ${name(copy)}, which counts once`;
    else yield `applies ${content}`;
  }
  for (const dot of newlyApplied) if (!isDiscarded(dot)) yield `applies ${name(dot)}`;
  for (const { dot } of discarded) yield `discards ${name(dot)}`;
  for (const { field, low, high } of conflicts)
    yield `finds a conflict in ${field}: ${name(low)} and ${name(high)} had not seen each other`;
  for (const { resolutions } of resolvedConflicts)
    if (resolutions.size > 0) yield 'marks the conflict as resolved';
  for (const { entity, value } of commit.entities)
    if (!isLogEntity(entity)) yield `${entity.type}/${entity.id} is now ${value ?? 'deleted'}`;
}

function reasonOf({ waitsFor, reason }: ShardCommit['unapplied'][number]): string {
  if (reason === undecidedReason) return 'not known to be decided';
  return waitsFor === undefined ? (reason ?? 'waits') : `waits for ${name(waitsFor)}`;
}

function contentOf(event: Event): string {
  const termStart = readTermStart(event);
  if (termStart)
    return `${regionOf(termStart.leader)} leads ${epochName(termStart.epoch)}, which continues after ${positionName({ epoch: termStart.previousEpoch, seq: termStart.previousSeq })}`;
  const typeRecord = readTypeRecord(event);
  if (typeRecord) return `${typeRecord.type} ${typeRecord.kind}`;
  const { entity, changes } = event;
  const changed = changes.map(({ field, change }) => `${field} ${JSON.stringify(change)}`).join(', ');
  return `${entity.type}/${entity.id} ${changed}`;
}

function observePeers(peers: Peers, say: (what: string) => void): Peers {
  /** By receiver and kind: the last notification. Repeated ones are left out. */
  const notified = new Map<string, string>();
  return override(peers, {
    request: async (to, payload, millisMax) => {
      const request = decodeRequest(payload, testHashing);
      say(`request to ${to}: ${requestText(request)}`);
      try {
        const response = await peers.request(to, payload, millisMax);
        say(`response of ${to}: ${responseText(decodeResponse(response, testHashing))}`);
        return response;
      } catch (error) {
        if (error instanceof PeerUnavailable) say(`no response of ${to} to: ${requestText(request)}`);
        throw error;
      }
    },
    notify: (to, payload) => {
      const notification = decodeNotification(payload, testHashing);
      const text = notificationText(notification);
      if (notified.get(`${to} ${notification.kind}`) !== text) say(`to ${to}: ${text}`);
      notified.set(`${to} ${notification.kind}`, text);
      peers.notify(to, payload);
    },
    fetch: (to, range) => {
      // Its own events it only compares with its database (PROTOCOL §9).
      if (peers.regions.includes(regionOf(range.actor)))
        say(`request to ${to}: send ${name({ actor: range.actor, seq: range.from })} and later events`);
      return peers.fetch(to, range);
    },
    requestEscrow: async (to, request) => {
      say(
        `request to ${to}: give at least ${request.need} units of ${request.entity.type}/${request.entity.id}`,
      );
      const response = await peers.requestEscrow(to, request);
      const answer = response.kind === 'granted' ? `given by ${name(response.dot)}` : response.reason;
      say(`response of ${to}: ${answer}`);
      return response;
    },
  });
}

function requestText(request: Request): string {
  switch (request.kind) {
    case 'prevote':
      return `would you accept ${request.candidate} as the leader of ${epochName(request.epoch)}?`;
    case 'promise':
      return `promise ${epochName(request.epoch)}`;
    case 'confirm':
      return 'which epoch have you promised?';
    case 'campaign':
      return 'become the leader';
    case 'handover':
      return `hand the shard over to ${request.to}`;
    case 'command':
      return `decide a change of ${request.command.entity.type}/${request.command.entity.id}`;
    case 'move':
      return `make ${request.type} ${request.to}`;
    case 'mode':
      return `is ${request.type} strong or eventual?`;
    case 'read':
      return 'read from the leader';
    default:
      return request.kind;
  }
}

function responseText(response: Response): string {
  switch (response.kind) {
    case 'prevoted':
    case 'promised':
      return response.granted ? 'yes' : `no, ${epochName(response.promised)} is promised`;
    case 'confirmed':
      return epochName(response.promised);
    case 'leader':
      return `${response.region} leads ${epochName(response.epoch)}`;
    case 'event':
      return `done by ${name(response)}`;
    case 'mode':
      return `${response.mode} for now`;
    case 'outcome':
      return `decided as ${name(response.outcome.dot)}`;
    case 'values':
      return 'the values';
    default:
      return response.kind;
  }
}

/** Heartbeats of a leader, and what the members respond. Every shard of a transcript has the same content. */
function notificationText(notification: Notification): string {
  if (notification.kind === 'heartbeat') {
    const [, decided] = notification.shards[0] ?? [];
    return `heartbeat of the leader: decided up to ${decided ? positionName(decided) : 'nothing'}`;
  }
  const [, ack] = notification.shards[0] ?? [];
  return `stored up to ${ack ? positionName(ack.position) : 'nothing'}`;
}

const positionName = ({ epoch, seq }: Position): string => `event ${seq} of ${epochName(epoch)}`;

const epochName = (epoch: Epoch): string => `epoch ${epoch.membership}.${epoch.counter}`;

/** `us:3` for the third event of region us. Regions of a transcript never change their database. */
const name = ({ actor, seq }: Dot): string => `${regionOf(actor)}:${seq}`;

/** The same object with some methods replaced. */
function override<T extends object>(target: T, methods: Partial<T>): T {
  return new Proxy(target, {
    get: (_, key) => {
      if (key in methods) return methods[key as keyof T];
      const member = target[key as keyof T];
      return typeof member === 'function' ? (member.bind(target) as unknown) : member;
    },
  });
}

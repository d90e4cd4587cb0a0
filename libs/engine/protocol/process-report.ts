import {
  count,
  custom,
  flag,
  list,
  mapped,
  object,
  oneOf,
  orNull,
  text,
  variants,
  type Codec,
} from '@atoll/core/encoding/codec.js';
import { shardsMax } from '@atoll/core/events/sharding.js';
import type { ProcessReport } from '../ports/service.js';
import { actor } from './command-codec.js';

const itemsMax = 100_000;
const sentence = text(100_000);
const shard = count(shardsMax - 1);
const dot = object({ actor, seq: count() });

const number = custom('a number', {
  write: (value: number) => value,
  read: (json) => (typeof json === 'number' ? json : undefined),
});

function nullable<T>(codec: Codec<T>): Codec<T | null> {
  return mapped(orNull(codec), {
    write: (value: T | null) => value ?? undefined,
    read: (value) => value ?? null,
  });
}

const link = object({
  region: sentence,
  removed: flag,
  lastHeartbeatMillisAgo: nullable(count()),
  failure: nullable(sentence),
  blockedStreams: count(),
  behindHere: nullable(count()),
  behindThere: nullable(count()),
  publishBacklog: nullable(count()),
  incompatibleTypes: list(sentence, itemsMax),
  incompatibleVersion: nullable(sentence),
});

const fork = variants({
  'other-event': { shard, dot, region: sentence },
  'applied-discarded': { shard, dot },
  'two-leaders': { shard, dot },
});

/** What a process reports to another process of its region, which answers an operator for all of them. */
export const processReport: Codec<ProcessReport> = object({
  process: sentence,
  uptimeMillis: count(),
  owned: list(shard, shardsMax),
  problem: nullable(sentence),
  isolated: nullable(flag),
  clock: object({
    isTrusted: flag,
    disagreements: list(object({ source: sentence, aheadMillis: number }), itemsMax),
  }),
  pending: count(),
  quarantined: count(),
  stoppedStreams: list(object({ shard, dot, reason: oneOf('fork', 'rejected', 'unreadable') }), itemsMax),
  forks: list(fork, itemsMax),
  problems: list(
    object({ subject: sentence, severity: oneOf('error', 'warning'), problem: sentence, remedy: sentence }),
    itemsMax,
  ),
  links: list(link, itemsMax),
});

import type { Actor } from '../clocks/dot.js';
import {
  causalSize,
  emptyVector,
  union,
  seqOf,
  withDot,
  type VersionVector,
} from '../clocks/version-vector.js';
import { firstAbove, getOrPut } from '../encoding/collections.js';
import type { Event } from '../events/event.js';
import { stronglyConnected } from './strongly-connected.js';

/** The events of one command. The identity of the array stands for the command. */
export type Attempts = readonly Pick<Event, 'dot' | 'context'>[];

/**
 * Gives each command a number for sorting. A command has a greater one than those that it had seen, directly or through
 * other given commands. Commands that had seen each other in this way form a cycle, and have the same number.
 *
 * Only retried commands make cycles: a region executes A and then B, and another region retries them in the other order.
 *
 * @param retried each command with several attempts, once
 */
export function causalRanks(retried: readonly Attempts[]): (command: Attempts) => number {
  const lastSeenBy = lastSeenAmong(retried);

  /** For each retried command, its attempts and all that it had seen, directly or through others. */
  const pasts = new Map<Attempts, VersionVector>();
  function pastOf(command: Attempts): VersionVector {
    let past = emptyVector;
    for (const { dot, context } of command) past = withDot(union(past, context), dot);
    for (const seen of lastSeenBy(command)) past = union(past, pasts.get(seen) ?? emptyVector);
    return past;
  }

  for (const cycle of stronglyConnected(retried, lastSeenBy)) {
    const past = cycle.reduce((all, command) => union(all, pastOf(command)), emptyVector);
    for (const command of cycle) pasts.set(command, past);
  }
  return (command) => causalSize(pasts.get(command) ?? pastOf(command));
}

/** The groups of commands that had seen each other, directly or through other given commands. */
export function cyclesAmong<Command extends { readonly attempts: Attempts }>(
  commands: readonly Command[],
): readonly (readonly Command[])[] {
  const byAttempts = new Map(commands.map((command) => [command.attempts, command]));
  const retried = [...byAttempts.keys()];
  return stronglyConnected(retried, lastSeenAmong(retried))
    .filter(({ length }) => length > 1)
    .map((cycle) => cycle.map((attempts) => byAttempts.get(attempts) as Command));
}

/** For each context of a command, the last retried command of each actor. The attempt in that context has seen the earlier ones. */
function lastSeenAmong(retried: readonly Attempts[]): (command: Attempts) => Iterable<Attempts> {
  const byActor = new Map<Actor, { readonly seq: number; readonly command: Attempts }[]>();
  for (const command of retried)
    for (const { dot } of command) getOrPut(byActor, dot.actor, () => []).push({ seq: dot.seq, command });
  for (const attempts of byActor.values()) attempts.sort((a, b) => a.seq - b.seq);

  return function* (command: Attempts): Generator<Attempts, void> {
    for (const { context } of command) {
      for (const [actor, attempts] of byActor) {
        const last = attempts[firstAbove(attempts, seqOf(context, actor), ({ seq }) => seq) - 1];
        if (last) yield last.command;
      }
    }
  };
}

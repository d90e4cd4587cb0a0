/**
 * A whole counter or text is stored as its difference to what the region had. If two regions execute such commands in opposite orders,
 * each latest attempt can build on an attempt that does not count: us writes +5 and then nothing, and so does eu. These commands
 * therefore count as they did in the region that executed the last one (PROTOCOL §5).
 *
 * Only the commands of one cycle affect each other. A checkpoint contains all of them, or none.
 */

import { includes } from '../clocks/version-vector.js';
import { cyclesAmong } from '../crdt/causal-ranks.js';
import { compareEvents, type ExecutedCommand } from '../crdt/duplicates.js';
import { policyOf } from '../crdt/field-key.js';
import { canonicalText } from '../encoding/canonical-json.js';
import { getOrPut } from '../encoding/collections.js';
import type { Event, FieldChange } from '../events/event.js';
import { valueDefinitionOf } from '../policies/definition-of.js';

/** What the attempts of one command did to one counter or text. */
interface Differences extends ExecutedCommand {
  readonly isText: boolean;
  /** Only the attempts that changed it. */
  readonly byAttempt: Map<Event, FieldChange[]>;
}

/** The latest attempts that count with other changes than their own, each with its replacement. */
export function resolveCrosswiseRetries(commands: readonly ExecutedCommand[]): ReadonlyMap<Event, Event> {
  const byPlace = new Map<string, Differences[]>();
  for (const command of commands.filter(isRetriedUnchanged))
    for (const [place, differences] of differencesOf(command))
      if (hasChoice(differences)) getOrPut(byPlace, place, () => []).push(differences);
  const replacements = new Map<Event, Event>();
  for (const cycle of [...byPlace.values()].flatMap(cyclesAmong)) {
    const last = lastOf(cycle.map(({ latest }) => latest)) as Event;
    for (const { attempts, latest, isText, byAttempt } of cycle) {
      const chosen = lastOf(attempts.filter(({ dot }) => includes(last.context, dot))) ?? latest;
      const own = new Set(byAttempt.get(latest));
      // Later edits can refer to the characters of the latest attempt.
      if (chosen === latest || (isText && own.size > 0)) continue;
      const others = (replacements.get(latest) ?? latest).changes.filter((change) => !own.has(change));
      replacements.set(latest, { ...latest, changes: [...(byAttempt.get(chosen) ?? []), ...others] });
    }
  }
  return replacements;
}

function isRetriedUnchanged({ attempts, latest }: ExecutedCommand): boolean {
  return attempts.length > 1 && attempts.every(({ mutation }) => mutation.digest === latest.mutation.digest);
}

/** By place. */
function differencesOf(command: ExecutedCommand): ReadonlyMap<string, Differences> {
  const places = new Map<string, Differences>();
  for (const attempt of command.attempts) {
    for (const change of attempt.changes) {
      const policy = policyOf(change.fieldKey);
      const { kind, addsUp } = valueDefinitionOf(policy.description);
      const isText = kind === 'text';
      if (!isText && !(kind === 'scalar' && addsUp)) continue;
      const { path, removes } = policy.scopeOf(policy.readChange(change.change));
      if (removes !== 'nothing') continue;
      const { byAttempt } = getOrPut(places, JSON.stringify([change.fieldKey, path]), (): Differences => ({
        ...command,
        isText,
        byAttempt: new Map(),
      }));
      getOrPut(byAttempt, attempt, () => []).push(change);
    }
  }
  return places;
}

/** False for an increment, whose attempts are equal. If several attempts edited a text, it pairs their characters with the latest ones. */
function hasChoice({ attempts, isText, byAttempt }: Differences): boolean {
  if (isText) return byAttempt.size === 1;
  const textOf = (attempt: Event): string =>
    canonicalText(byAttempt.get(attempt)?.map(({ change }) => change) ?? []);
  return new Set(attempts.map(textOf)).size > 1;
}

function lastOf(events: readonly Event[]): Event | undefined {
  return events.toSorted(compareEvents).at(-1);
}

import { compareDots, regionOf, sameDot, sameRegion } from '@atoll/core/clocks/dot.js';
import { includes } from '@atoll/core/clocks/version-vector.js';
import {
  readCounterChange,
  type CounterAction,
  type EscrowSide,
} from '@atoll/core/crdt/escrow/counter-change.js';
import type { CounterBounds } from '@atoll/core/crdt/escrow/escrow.js';
import { nameInKey } from '@atoll/core/crdt/field-key.js';
import type { Event } from '@atoll/core/events/event.js';
import { commandsByDefinition, includesCommand, type DefinedCommand } from './entity-definition.js';

/** The value of a bounded counter by definition, over a whole set of events and without regard to cost. */
export interface CounterByDefinition {
  readonly value: number;
  readonly reserved: number;
  /** The balance of each region; balances of 0 are omitted. */
  readonly escrow: Readonly<Record<EscrowSide, ReadonlyMap<string, number>>>;
}

interface EventAction {
  readonly event: Event;
  readonly action: CounterAction;
}

export function counterByDefinition(
  { min, max }: CounterBounds,
  field: string,
  events: readonly Event[],
): CounterByDefinition {
  const firstValue = Math.min(Math.max(0, min), max ?? Infinity);
  const commands = commandsByDefinition(events);
  const deletes = commands.filter(({ canonical }) => canonical.kind === 'delete');
  const sinceLastDelete = commands.filter(({ canonical }) =>
    deletes.every((one) => includesCommand(canonical.context, one)),
  );
  const actions = withoutDiscarded(sinceLastDelete, field).flatMap(({ canonical }) =>
    canonical.changes
      .filter((change) => nameInKey(change.fieldKey) === field)
      .flatMap(({ change }): readonly EventAction[] => {
        const read = readCounterChange(change);
        return read === undefined ? [] : [{ event: canonical, action: read.action }];
      }),
  );
  const settlements = actions.flatMap(({ action }) =>
    action.kind === 'confirm' || action.kind === 'cancel' ? [action] : [],
  );
  const settlementOf = (event: Event): 'confirm' | 'cancel' | undefined =>
    settlements.find(({ reservation }) => sameDot(reservation, event.dot))?.kind;
  const escrow = { spend: new Map<string, number>(), increment: new Map<string, number>() };
  const add = (side: EscrowSide, owner: string, by: number): void => {
    if (side === 'increment' && max === undefined) return;
    const region = regionOf(owner);
    escrow[side].set(region, (escrow[side].get(region) ?? 0) + by);
  };
  let value = firstValue;
  let reserved = 0;
  for (const { event, action } of actions) {
    const { actor } = event.dot;
    if (action.kind === 'increment') {
      value += action.by;
      add('increment', actor, -action.by);
      add('spend', actor, action.by);
    } else if (action.kind === 'spend' || (action.kind === 'reserve' && settlementOf(event) === 'confirm')) {
      value -= action.by;
      add('spend', actor, -action.by);
      add('increment', actor, action.by);
    } else if (action.kind === 'reserve' && settlementOf(event) === undefined) {
      value -= action.by;
      reserved += action.by;
      add('spend', actor, -action.by);
    } else if (action.kind === 'transfer') {
      add(action.side, actor, -action.by);
      add(action.side, action.to, action.by);
    } else if (action.kind === 'revoke') {
      for (const side of ['spend', 'increment'] as const) {
        add(side, action.holder, -action[side]);
        add(side, actor, action[side]);
      }
    }
  }
  const [claim] = actions
    .filter(({ action }) => action.kind === 'claim')
    .map(({ event }) => event.dot)
    .sort((a, b) => (a.actor < b.actor ? -1 : a.actor > b.actor ? 1 : a.seq - b.seq));
  if (claim) {
    add('spend', claim.actor, firstValue - min);
    add('increment', claim.actor, (max ?? firstValue) - firstValue);
  }
  for (const balances of [escrow.spend, escrow.increment])
    for (const [actor, balance] of balances) if (balance === 0) balances.delete(actor);
  return { value, reserved, escrow };
}

/** Removes the commands whose canonical attempt is of a holder, and concurrent with a revocation of its escrow. */
function withoutDiscarded(commands: readonly DefinedCommand[], field: string): readonly DefinedCommand[] {
  const revocations = commands.flatMap((command) =>
    command.canonical.changes.flatMap((one) => {
      const action = nameInKey(one.fieldKey) === field ? readCounterChange(one.change)?.action : undefined;
      return action?.kind === 'revoke' ? [{ command, holder: action.holder }] : [];
    }),
  );
  const discards = (
    { holder, command: { canonical: revocation } }: (typeof revocations)[number],
    { canonical }: DefinedCommand,
  ): boolean =>
    sameRegion(canonical.dot.actor, holder) &&
    !includes(canonical.context, revocation.dot) &&
    !includes(revocation.context, canonical.dot);
  // A discarded revocation discards nothing. Generated histories ignore leases, so revocations can discard each other in a
  // cycle. Then the least dot counts.
  let remaining = revocations.toSorted((a, b) =>
    compareDots(a.command.canonical.dot, b.command.canonical.dot),
  );
  const effective: typeof remaining = [];
  while (remaining.length > 0) {
    const undisputed = remaining.filter((one) => !remaining.some((other) => discards(other, one.command)));
    const chosen = undisputed.length > 0 ? undisputed : remaining.slice(0, 1);
    effective.push(...chosen);
    remaining = remaining.filter(
      (one) => !chosen.includes(one) && !chosen.some((other) => discards(other, one.command)),
    );
  }
  return commands.filter((command) => {
    const isRevocation = revocations.some((one) => one.command === command);
    return isRevocation
      ? effective.some((one) => one.command === command)
      : !effective.some((revocation) => discards(revocation, command));
  });
}

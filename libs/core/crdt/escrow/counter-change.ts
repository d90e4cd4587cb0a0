import { regionOf, type Actor, type Dot } from '../../clocks/dot.js';
import { decodeVector, encodeVector, type VersionVector } from '../../clocks/version-vector.js';
import { isObject, type Json, type JsonObject } from '../../encoding/json.js';
import { isWellFormed } from '../../encoding/text-limits.js';
import { readInteger } from '../validation.js';

/**
 * Escrow to decrease the value, or to increase it. The second one exists only for counters with a maximum.
 */
export type EscrowSide = 'spend' | 'increment';

/**
 * An action of a bounded counter. The actor of the event executes it.
 *
 * - `claim`: claims the initial escrow of the counter.
 * - `create`: the first units, as shares of `regions` (`creations.ts`). With `claimer`, the room for them
 *   below the maximum moves back from the event's actor to the owner of the initial escrow.
 * - `increment` with `isRefund`: returns units that were spent.
 * - `transfer`: moves escrow of the event's actor to another actor.
 * - `reserve`: sets units aside. `confirm` spends them, `cancel` returns them; both name the event that
 *   reserved.
 * - `revoke`: moves escrow of a removed region, the holder, to the event's actor (ADR 0012).
 */
export type CounterAction =
  | { readonly kind: 'claim' }
  | {
      readonly kind: 'create';
      readonly by: number;
      readonly regions: readonly string[];
      readonly claimer?: Actor;
    }
  | { readonly kind: 'increment'; readonly by: number; readonly isRefund?: true }
  | { readonly kind: 'spend'; readonly by: number }
  | { readonly kind: 'transfer'; readonly to: Actor; readonly by: number; readonly side: EscrowSide }
  | { readonly kind: 'reserve'; readonly by: number; readonly untilMillis: number }
  | { readonly kind: 'confirm'; readonly reservation: Dot }
  | { readonly kind: 'cancel'; readonly reservation: Dot; readonly isExpired: boolean }
  | { readonly kind: 'revoke'; readonly holder: Actor; readonly spend: number; readonly increment: number };

export interface BoundedCounterChange {
  readonly action: CounterAction;
  /**
   * True if the event is not from the origin region of its command, so that another attempt may be canonical.
   * Escrow that the change creates cannot be used before the event is stable.
   */
  readonly mayBeDuplicate: boolean;
  /**
   * Earlier credits of the event's actor that it knows to be stable. From here on they count as normal
   * balance.
   */
  readonly stableCredits?: VersionVector;
}

export function writeCounterChange(change: BoundedCounterChange): JsonObject {
  const { action, mayBeDuplicate, stableCredits } = change;
  return {
    ...writeAction(action),
    ...(mayBeDuplicate && { mayBeDuplicate }),
    ...(stableCredits && { stableCredits: encodeVector(stableCredits) }),
  };
}

function writeAction(action: CounterAction): JsonObject {
  if ('reservation' in action) return { ...action, reservation: writeDot(action.reservation) };
  return { ...action };
}

function writeDot({ actor, seq }: Dot): Json {
  return [actor, seq];
}

/** Reads the change of a peer; `undefined` if it does not match the format exactly (INV-14). */
export function readCounterChange(json: Json): BoundedCounterChange | undefined {
  if (!isObject(json)) return undefined;
  const { mayBeDuplicate, stableCredits: encoded, ...rest } = json;
  if (mayBeDuplicate !== undefined && mayBeDuplicate !== true) return undefined;
  const stableCredits = encoded === undefined ? undefined : readStableCredits(encoded);
  if (encoded !== undefined && stableCredits === undefined) return undefined;
  const action = readAction(rest);
  if (action === undefined) return undefined;
  return { action, mayBeDuplicate: mayBeDuplicate === true, ...(stableCredits && { stableCredits }) };
}

function readStableCredits(json: Json): VersionVector | undefined {
  const vector = decodeVector(json);
  return vector && [...vector.keys()].every((actor) => readActor(actor) !== undefined) ? vector : undefined;
}

function readAction(json: JsonObject): CounterAction | undefined {
  const { kind, ...rest } = json;
  const names = Object.keys(rest).sort().join();
  const by = readAmount(rest.by, 1);
  switch (kind) {
    case 'claim':
      return names === '' ? { kind } : undefined;
    case 'create': {
      const regions = readRegions(rest.regions);
      const claimer = readActor(rest.claimer);
      if (by === undefined || !regions) return undefined;
      if (names === 'by,regions') return { kind, by, regions };
      return names === 'by,claimer,regions' && claimer !== undefined
        ? { kind, by, regions, claimer }
        : undefined;
    }
    case 'increment':
    case 'spend':
      if (kind === 'increment' && names === 'by,isRefund' && rest.isRefund === true && by !== undefined)
        return { kind, by, isRefund: true };
      return names === 'by' && by !== undefined ? { kind, by } : undefined;
    case 'transfer': {
      const { side } = rest;
      const to = readActor(rest.to);
      if (names !== 'by,side,to' || by === undefined || to === undefined) return undefined;
      return side === 'spend' || side === 'increment' ? { kind, to, by, side } : undefined;
    }
    case 'reserve': {
      const untilMillis = readInteger(rest.untilMillis);
      if (names !== 'by,untilMillis' || by === undefined || typeof untilMillis !== 'number') return undefined;
      return { kind, by, untilMillis };
    }
    case 'confirm': {
      const reservation = readDot(rest.reservation);
      return names === 'reservation' && reservation ? { kind, reservation } : undefined;
    }
    case 'cancel': {
      const reservation = readDot(rest.reservation);
      const { isExpired } = rest;
      if (names !== 'isExpired,reservation' || !reservation || typeof isExpired !== 'boolean')
        return undefined;
      return { kind, reservation, isExpired };
    }
    case 'revoke': {
      const holder = readActor(rest.holder);
      const spend = readAmount(rest.spend, 0);
      const increment = readAmount(rest.increment, 0);
      if (names !== 'holder,increment,spend' || holder === undefined) return undefined;
      if (spend === undefined || increment === undefined) return undefined;
      return { kind, holder, spend, increment };
    }
    default:
      return undefined;
  }
}

/** The protocol allows no more regions. */
const regionsMax = 100;

/** The shares depend on the order, so the names must ascend. */
function readRegions(json: Json | undefined): readonly string[] | undefined {
  if (!Array.isArray(json) || json.length === 0 || json.length > regionsMax) return undefined;
  const regions = (json as readonly Json[]).flatMap((one) => readActor(one) ?? []);
  const isValid = (one: string, at: number): boolean =>
    regionOf(one) === one && one > (regions[at - 1] ?? '');
  return regions.length === json.length && regions.every(isValid) ? regions : undefined;
}

function readAmount(json: Json | undefined, min: number): number | undefined {
  const amount = readInteger(json);
  return typeof amount === 'number' && amount >= min ? amount : undefined;
}

/** Rejects names that Postgres cannot store (INV-14). */
export function readActor(json: Json | undefined): Actor | undefined {
  return typeof json === 'string' && json !== '' && isWellFormed(json) ? json : undefined;
}

function readDot(json: Json | undefined): Dot | undefined {
  if (!Array.isArray(json) || json.length !== 2) return undefined;
  const [first, seq] = json as readonly Json[];
  const actor = readActor(first);
  if (actor === undefined) return undefined;
  return typeof seq === 'number' && Number.isSafeInteger(seq) && seq >= 1 ? { actor, seq } : undefined;
}

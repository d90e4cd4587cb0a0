import type { VoterChange } from '@atoll/core/consensus/membership.js';
import type { Consistency } from '@atoll/core/consensus/type-moves.js';

/** One thing for an operator to do. */
export type OperatorStep =
  | {
      /**
       * - `start`, `stop`: all processes of the region.
       * - `join`, `remove`: `atoll region join`, `atoll region remove`.
       * - `take-out`: deploy the other regions with settings that do not name it.
       * - `upgrade`: replace its processes that have the previous version of Atoll.
       * - `resolve`: apply the remedy of the wait that it reports among its problems.
       */
      readonly action: 'start' | 'stop' | 'join' | 'remove' | 'take-out' | 'upgrade' | 'resolve';
      readonly region: string;
    }
  /** `atoll escrow revoke --region <successor> --from <region>`. */
  | { readonly action: 'revoke'; readonly region: string; readonly successor: string }
  /** `atoll upgrade finish`, or the previous version of Atoll in all regions. */
  | { readonly action: 'finish-upgrade' | 'roll-back' }
  | { readonly action: 'change-voters'; readonly change: VoterChange }
  | { readonly action: 'move'; readonly type: string; readonly to: Consistency; readonly isAbort: boolean };

/**
 * An operation of several regions or shards that has begun and not ended, as far as one region knows
 * (ADR 0022).
 */
export interface UnfinishedOperation {
  readonly operation:
    | 'remove-region'
    | 'close-region'
    | 'join-region'
    | 'revoke-escrow'
    | 'change-voters'
    | 'move-type'
    | 'deploy'
    | 'upgrade';
  /**
   * A region. For `move-type` a type, for `deploy` the words `the protocol version`, and for `upgrade` the
   * new protocol version.
   */
  readonly subject: string;
  /** Regions that are known to have done their part. */
  readonly doneIn: readonly string[];
  /** Regions that have not done their part. Except for `upgrade`, also those that do not respond. */
  readonly pendingIn: readonly string[];
  /** Shards of this region in which the operation has not ended. */
  readonly pendingShards: readonly number[];
  /** Whether clients are affected, or nothing becomes stable, until it ends. */
  readonly isHarmful: boolean;
  /** The steps that finish it, in order. Empty: the regions finish it by themselves. */
  readonly forward: readonly OperatorStep[];
  /** The steps that undo it, in order. Empty: there is no safe way back. */
  readonly back: readonly OperatorStep[];
}

/**
 * A region can work, and still be unable to reach the leader of a strong shard. It then rejects the calls
 * that need this leader, and other regions accept them. The region is not down, so all other calls stay
 * there.
 *
 * ```
 *           `not_leader`          after 5 s
 *   direct ─────────────▶ detour ───────────▶ trial: one call goes direct, the others keep the detour
 *      ▲                     ▲── it fails ──────┤
 *      └──────────── it reaches the leader ─────┘
 * ```
 */
import type { AtollError } from '../base/errors.js';
import { cutOffLeaderOf } from '../base/outcome.js';

/**
 * A region needs half a second to reject a call. So only one call in this time finds out whether the link
 * works again.
 */
const detourMillis = 5_000;

interface Detour {
  /** The regions that have not reached a leader. */
  readonly rejecting: Set<string>;
  /**
   * The leaders that they have named. These are often cut off from the rejecting regions in turn, and from
   * this client.
   */
  readonly leaders: Set<string>;
  untilMillis: number;
}

/** The attempts of one call. */
export interface DetourCall {
  /** A region with a lower rank is tried first. */
  rankOf(region: string): number;
  failed(region: string, error: AtollError): void;
  succeeded(): void;
}

/**
 * Remembers for each kind of call, such as the writes of one type, which regions have not reached its
 * leaders.
 */
export class LeaderDetours {
  /** Only the error of a region adds an entry, so the schema limits their number. */
  private readonly detours = new Map<string, Detour>();

  constructor(private readonly nowMillis: () => number) {}

  begin(kind: string): DetourCall {
    const { detours } = this;
    const earlier = this.current(kind);
    let isTrial = earlier !== undefined && this.nowMillis() >= earlier.untilMillis;
    if (earlier && isTrial) earlier.untilMillis = this.nowMillis() + detourMillis;
    const endIfTrial = (): void => void (isTrial && detours.delete(kind));
    return {
      rankOf(region) {
        const detour = isTrial ? undefined : detours.get(kind);
        if (detour?.rejecting.has(region)) return 2;
        return detour?.leaders.has(region) ? 1 : 0;
      },
      failed: (region, error) => {
        // A final rejection comes from the leader.
        if (!error.retryable) endIfTrial();
        isTrial = false;
        if (error.code === 'not_leader') this.add(kind, region, cutOffLeaderOf(error));
      },
      succeeded: endIfTrial,
    };
  }

  /** Forgets a detour that no call has used for a whole period after its end. */
  private current(kind: string): Detour | undefined {
    const detour = this.detours.get(kind);
    if (detour && this.nowMillis() >= detour.untilMillis + detourMillis) this.detours.delete(kind);
    return this.detours.get(kind);
  }

  private add(kind: string, region: string, leader: string | undefined): void {
    const detour = this.current(kind) ?? { rejecting: new Set(), leaders: new Set(), untilMillis: 0 };
    detour.rejecting.add(region);
    if (leader !== undefined) detour.leaders.add(leader);
    detour.untilMillis = this.nowMillis() + detourMillis;
    this.detours.set(kind, detour);
  }
}

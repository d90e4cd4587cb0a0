/**
 * Erases all entities whose ids begin with a prefix, one page per step. Another region may have such an
 * entity that this one has not received, and must get the erasures too. So a pass over the ids begins and
 * ends by waiting until each region has applied what any region has. The client repeats passes until one
 * erases nothing. That pass proves that no region has an entity left.
 */
import { covers } from '@atoll/core/clocks/version-vector.js';
import { writtenVersion, type EntityState } from '@atoll/core/entity/entity-state.js';
import { OperatingError } from '@atoll/core/errors.js';
import type { RegionLifecycle } from '../lifecycle/region-lifecycle.js';
import type { Command } from '../ports/commands.js';
import { mapStorageErrors } from '../runtime/errors.js';
import type { RegionContext } from '../runtime/region-context.js';
import { typeNamed } from '../shard/committed-entities.js';
import { decodeStoredState } from '../shard/decode-stored-state.js';
import { AskedRegions, type AskedRegionsParts } from '../verification/asked-regions.js';
import type { CommandHandler } from './command-handler.js';

export interface PrefixErasure extends Pick<Command, 'caller' | 'user'> {
  readonly type: string;
  readonly prefix: string;
  readonly reason: string;
  readonly dryRun: boolean;
  /** `next` of the step before. Absent: a pass begins. */
  readonly after?: string | undefined;
}

export interface ErasureStep {
  /** The entities that this step has erased, or would erase. */
  readonly erased: number;
  /** `undefined` at the end of a pass. */
  readonly next: string | undefined;
}

export interface PrefixErasuresParts extends AskedRegionsParts {
  readonly lifecycle: Pick<RegionLifecycle, 'requireServing'>;
  readonly commandHandler: Pick<CommandHandler, 'handle'>;
}

type Target = Pick<Command, 'entity' | 'ifMatch'>;

const isFulfilled = ({ status }: PromiseSettledResult<unknown>): boolean => status === 'fulfilled';

const pageRows = 100;
const pageBytesMax = 4 * 1024 * 1024;

export class PrefixErasures {
  constructor(
    private readonly context: RegionContext,
    private readonly parts: PrefixErasuresParts,
  ) {}

  /**
   * A step can be repeated, also in another region.
   *
   * @throws OperatingError unknown_type; not_caught_up if a region is away or behind; as a write
   */
  async step(request: PrefixErasure, maxWaitMillis: number): Promise<ErasureStep> {
    const { type, after, dryRun } = request;
    this.parts.lifecycle.requireServing();
    typeNamed(type, this.context.types);
    return mapStorageErrors(async () => {
      if (after === undefined) await this.awaitAllRegions(maxWaitMillis);
      let page = await this.readPage(request);
      if (dryRun) return { erased: page.left.length, next: page.next };
      // An erasure that this pass has skipped may come from another call, and not be replicated yet.
      if (page.next === undefined && after !== undefined) await this.awaitAllRegions(maxWaitMillis);
      // With the condition, concurrent calls in one region erase each entity once.
      let results = await this.erase(request, page.left, maxWaitMillis);
      let erased = results.filter(isFulfilled).length;
      if (erased < results.length) {
        page = await this.readPage(request);
        results = await this.erase(
          request,
          page.left.map(({ entity }) => ({ entity })),
          maxWaitMillis,
        );
        erased += results.filter(isFulfilled).length;
      }
      // After any erasure, another pass follows, which retries the failed ones.
      const failure = results.find((result) => result.status === 'rejected');
      if (failure && erased === 0) throw failure.reason;
      return { erased, next: page.next };
    });
  }

  private async readPage({
    type,
    prefix,
    after,
  }: PrefixErasure): Promise<{ readonly left: readonly Target[]; readonly next: string | undefined }> {
    const rows = await this.context.log.entities.listEntities(type, after, pageRows, pageBytesMax, {
      which: 'all',
      prefix,
    });
    const left = rows.flatMap(({ entity, state: text }) => {
      const state = decodeStoredState(entity, text);
      return isLastWriteErasure(state) ? [] : { entity, ifMatch: [writtenVersion(state)] };
    });
    return { left, next: rows.at(-1)?.entity.id };
  }

  private erase(
    { reason: note, caller, user }: PrefixErasure,
    targets: readonly Target[],
    maxWaitMillis: number,
  ): Promise<PromiseSettledResult<unknown>[]> {
    const sender = { ...(caller !== undefined && { caller }), ...(user !== undefined && { user }) };
    const commands = targets.map(
      (target) => ({ ...target, kind: 'erase', operations: [], note, ...sender }) as const,
    );
    return Promise.allSettled(
      commands.map((command) => this.parts.commandHandler.handle(command, { maxWaitMillis })),
    );
  }

  /** @throws OperatingError not_caught_up */
  private async awaitAllRegions(millisMax: number): Promise<void> {
    const regions = await AskedRegions.open(this.context, this.parts);
    const behind = await regions.catchUp(undefined, millisMax);
    const missing = regions.all.filter((region) => behind.has(region) || !regions.hasResponded(region));
    if (missing.length > 0)
      throw new OperatingError(
        'not_caught_up',
        `An erasure by prefix needs all regions, but ${missing.join(' and ')} did not respond, or did not apply all events. Run atoll status, and then repeat the call.`,
      );
  }
}

function isLastWriteErasure(state: EntityState): boolean {
  return !state.exists && state.erased !== undefined && covers(state.erased.by, writtenVersion(state));
}

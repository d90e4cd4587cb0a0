import type { AntiEntropyComponents } from '../anti-entropy/build-anti-entropy.js';
import type { RegionLifecycle } from '../lifecycle/region-lifecycle.js';
import type { Reads } from '../reads/build-reads.js';
import type { RegionContext } from '../runtime/region-context.js';
import { EntityQueries } from './entity-queries.js';
import { IndexBuilder } from './index-builder.js';

/** Builds the declared indexes, and answers queries from them. */
export function buildQueries(
  context: RegionContext,
  {
    antiEntropy: { cursors, staleness },
    reads: { fresh, sessions, reader },
    lifecycle,
  }: {
    readonly antiEntropy: AntiEntropyComponents;
    readonly reads: Reads;
    readonly lifecycle: RegionLifecycle;
  },
) {
  const builder = new IndexBuilder(context);
  return {
    builder,
    entityQueries: new EntityQueries(context, {
      lifecycle,
      cursors,
      staleness,
      fresh,
      sessions,
      reader,
      builder,
    }),
  };
}

import type { Declarations } from '../declarations/build-declarations.js';
import type { OwnedShards } from '../executor/build-executor.js';
import type { Replication } from '../replication/build-replication.js';
import type { RegionContext } from '../runtime/region-context.js';
import { EntityBases } from './entity-bases.js';
import { Marks } from './marks.js';
import { Retention } from './retention.js';

/** Deletes old events. */
export function buildRetention(
  context: RegionContext,
  {
    owned: { workQueue },
    declarations: { knownTypes },
    replication: { stable, peerTracker },
  }: { readonly owned: OwnedShards; readonly declarations: Declarations; readonly replication: Replication },
) {
  const marks = new Marks(context, stable);
  const bases = new EntityBases(context, knownTypes);
  return { marks, bases, runnable: new Retention(context, { workQueue, peerTracker, marks, bases }) };
}

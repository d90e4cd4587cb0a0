import type { AntiEntropyComponents } from '../anti-entropy/build-anti-entropy.js';
import type { Declarations } from '../declarations/build-declarations.js';
import type { OwnedShards } from '../executor/build-executor.js';
import type { Replication } from '../replication/build-replication.js';
import type { OwnCommands } from '../runtime/own-commands.js';
import type { RegionContext } from '../runtime/region-context.js';
import { EntityBases } from './entity-bases.js';
import { Erasures } from './erasures.js';
import { Expiry } from './expiry.js';
import { Marks } from './marks.js';
import { Retention } from './retention.js';

/** Deletes old and erased events, and expired entities. */
export function buildRetention(
  context: RegionContext,
  {
    owned: { workQueue },
    declarations: { knownTypes },
    replication: { stable, peerTracker },
    antiEntropy: { staleness },
    ownCommands,
  }: {
    readonly owned: OwnedShards;
    readonly declarations: Declarations;
    readonly replication: Replication;
    readonly antiEntropy: AntiEntropyComponents;
    readonly ownCommands: OwnCommands;
  },
) {
  const marks = new Marks(context, stable);
  const bases = new EntityBases(context, knownTypes);
  const erasures = new Erasures(context, { marks, bases });
  return {
    marks,
    bases,
    runnable: new Retention(context, { workQueue, peerTracker, marks, bases, erasures }),
    expiry: new Expiry(context, { workQueue, staleness, ownCommands, marks }),
  };
}

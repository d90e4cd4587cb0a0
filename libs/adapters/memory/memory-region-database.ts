import type { Actor } from '@atoll/core/clocks/dot.js';
import { formatEpoch, parseEpoch } from '@atoll/core/consensus/epoch.js';
import type { DatabaseState, RegionDatabase } from '@atoll/engine/ports/region-database.js';
import { MemoryBootstrapTarget } from './memory-bootstrap.js';
import type { MemoryDatabase } from './memory-database.js';

/** The identity of a database in memory, as one process uses it. */
export class MemoryRegionDatabase implements RegionDatabase {
  /** The actor with which the process has started. */
  private readonly actor: Actor;
  readonly bootstrap: MemoryBootstrapTarget;

  /** @param newActor returns an actor that no database has had */
  constructor(
    private readonly database: MemoryDatabase,
    private readonly newActor: () => Actor,
  ) {
    this.actor = database.identity.actor;
    this.bootstrap = new MemoryBootstrapTarget(database, newActor);
  }

  async read(): Promise<DatabaseState> {
    const { identity, isConfirmed, serverStart, isServerChecked, renewals, loss } = this.database;
    const { actor } = identity;
    const isBootstrapping = this.database.bootstrapping !== undefined;
    return {
      actor,
      isConfirmed,
      serverStart: String(serverStart),
      isServerChecked,
      renewals,
      loss,
      isBootstrapping,
    };
  }

  async confirm(serverStart: string, isConfirmed: boolean, skippedEpochs: number): Promise<void> {
    if (this.database.identity.actor !== this.actor) return;
    if (this.database.checkedServerStart !== Number(serverStart)) {
      this.database.skipOutboxSequence();
      for (const table of this.database.shards) {
        table.restartSeq = table.lastSeq;
        const epoch = table.promised === '' ? undefined : parseEpoch(table.promised);
        if (epoch) table.promised = formatEpoch({ ...epoch, counter: epoch.counter + skippedEpochs });
      }
    }
    this.database.isConfirmed ||= isConfirmed;
    this.database.checkedServerStart = Number(serverStart);
  }

  async recordLoss(reason: string): Promise<void> {
    this.database.loss ??= reason;
  }

  async replaceActor(replaces: readonly Actor[]): Promise<boolean> {
    if (this.database.identity.actor !== this.actor || this.database.bootstrapping) return false;
    this.database.replaceActor(this.newActor(), replaces);
    return true;
  }
}

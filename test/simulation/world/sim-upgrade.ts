import type { MemoryDatabase } from '@atoll/adapters/memory/memory-database.js';
import { ownProtocol } from '@atoll/engine/ports/own-protocol.js';
import type { ProtocolRange } from '@atoll/engine/ports/peers.js';
import type { StoredProtocol } from '@atoll/engine/ports/stores/protocol-store.js';
import type { ShardCommit } from '@atoll/engine/ports/stores/shard-store.js';
import { BrokenInvariant } from '../checks/commit-checks.js';
import type { ObservedWorld } from '../checks/observed-world.js';
import type { SeededRandom } from '../harness/seeded-random.js';
import type { SimProcess } from './sim-process.js';

interface UpgradedWorld extends ObservedWorld {
  processesOf(region: string): readonly SimProcess[];
}

const previous: ProtocolRange = { version: ownProtocol.oldest, oldest: ownProtocol.oldest };

/** The state of a database that the previous version of Atoll has created. */
export const beforeUpgrade: StoredProtocol = { inUse: previous.version, isSwitched: false };

const isOld = ({ service }: SimProcess): boolean => service.protocol.build.version < ownProtocol.version;

/**
 * A rolling upgrade of Atoll, with rollbacks (PROTOCOL §12). An old process runs today's engine with the
 * previous protocol version. `test:upgrade` runs the real previous build.
 */
export class SimUpgrade {
  /** The operator has decided against a rollback, so no old process starts. */
  isDecided = false;
  /** The operator has sent the command for the switch. */
  isRequested = false;
  /** The databases that have committed in the previous version. */
  private readonly hadOldData = new WeakSet<MemoryDatabase>();

  constructor(
    private readonly world: UpgradedWorld,
    private readonly random: SeededRandom,
  ) {}

  /** The version of a starting process. An old one cannot start on a database of the new version. */
  drawProtocol({ protocol }: MemoryDatabase): ProtocolRange {
    const mayBeOld = !this.isDecided && protocol.inUse === previous.version;
    return mayBeOld && this.random.chance(0.5) ? previous : ownProtocol;
  }

  /** Replaces the old processes of a region. It misses a paused one, which the status does not list. */
  async replaceOld(region: string): Promise<void> {
    this.isDecided = true;
    for (const process of this.world.processesOf(region))
      if (isOld(process) && !process.life.isPaused) await process.stop();
  }

  committed(memory: MemoryDatabase, parts: readonly ShardCommit[]): void {
    const { world } = this;
    const { actor, region } = memory.identity;
    if (!world.shape.upgrades) return;
    const owners = world
      .processesOf(region)
      .filter(({ id }) => parts.some(({ shard }) => memory.shard(shard).owner === id));
    const fail = (text: string): void => world.fail(new BrokenInvariant(`§12: ${actor} ${text}`));
    if (memory.protocol.inUse === previous.version) {
      this.hadOldData.add(memory);
      if (owners.some(isOld) && world.processesOf(region).some((one) => !isOld(one)))
        world.tally('two protocol versions in one region');
      if (this.isRequested && world.databases.some(({ protocol }) => protocol.isSwitched))
        world.tally('commit before a region has learned of the switch');
    } else {
      if (owners.some(isOld)) fail('has a commit of an old process after the switch');
      if (this.hadOldData.has(memory) && !this.isRequested) fail('has switched without the command');
      if (this.hadOldData.has(memory)) world.tally('commit after the switch');
    }
  }

  /** At the end of a run. `undefined` if all processes write in the new version. */
  whyNotFinished(): string | undefined {
    const { world } = this;
    const behind = world.regions
      .flatMap((region) => world.processesOf(region))
      .find(({ service }) => !service.protocol.mayWrite(ownProtocol.version));
    return behind && `${behind.id} writes in the previous protocol version`;
  }
}

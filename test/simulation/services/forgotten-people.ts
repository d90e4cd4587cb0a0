import { OperatingError } from '@atoll/core/errors.js';
import { entityKey, type EntityRef } from '@atoll/core/events/event.js';
import { check } from '../checks/commit-checks.js';
import { probePrefix } from '../checks/history-checks.js';
import type { SeededRandom } from '../harness/seeded-random.js';
import { request } from '../world/clients.js';
import type { SimWorld } from '../world/sim-world.js';

const type = 'likes';
const wait = { maxWaitMillis: 800 };

/** People write in several regions, and then ask to be forgotten. Each step goes to any region. */
export class ForgottenPeople {
  private readonly forgotten: EntityRef[] = [];

  /** @param mayLoseWrites whether a disaster may have taken an erasure, or an earlier write, out of reach */
  constructor(
    private readonly world: SimWorld,
    private readonly random: SeededRandom,
    private readonly mayLoseWrites: () => boolean,
  ) {}

  async run(spanMillis: number): Promise<void> {
    await Promise.all(
      Array.from({ length: 4 }, (_, number) => this.live(`${probePrefix}person${number}:`, spanMillis)),
    );
  }

  private async live(prefix: string, spanMillis: number): Promise<void> {
    const { world, random } = this;
    const untilMillis = world.now + spanMillis;
    await world.pause(random.fraction() * spanMillis * 0.7);
    const written: EntityRef[] = [];
    for (let number = 0; number < 4; number += 1) {
      const entity = { type, id: prefix + number };
      const region = random.pick(world.regions);
      const operations = [{ field: 'count', op: 'increment', by: 1 }];
      const result = await request(world, region, ({ commands }) =>
        commands.handle({ entity, kind: 'update', operations }, wait),
      );
      if (result && !(result instanceof OperatingError)) written.push(entity);
    }
    if (!(await this.erase(prefix, untilMillis))) return;
    if (!this.mayLoseWrites()) world.tally('person forgotten');
    this.forgotten.push(...written);
    this.check();
  }

  /** As the client does it. @returns whether a pass has found nothing in time */
  private async erase(prefix: string, untilMillis: number): Promise<boolean> {
    const { world, random } = this;
    let after: string | undefined;
    for (let inPass = 0; world.now < untilMillis;) {
      const asked = { type, prefix, reason: 'ticket 17', dryRun: false, after };
      const step = await request(world, random.pick(world.regions), ({ prefixErasures }) =>
        prefixErasures.step(asked, 400),
      );
      if (!step || step instanceof OperatingError) {
        if (step?.code === 'not_caught_up') world.tally('erasure by prefix waits for a region');
        await world.pause(200);
        continue;
      }
      [inPass, after] = [inPass + step.erased, step.next];
      if (after !== undefined) continue;
      if (inPass === 0) return true;
      inPass = 0;
    }
    return false;
  }

  /** No region has a value of a forgotten person, or a deleted entity whose history would show one. */
  check(): void {
    if (this.mayLoseWrites()) return;
    for (const { identity, entities } of this.world.databases)
      for (const key of this.forgotten.map(entityKey)) {
        const row = entities.get(key);
        const mayBeInPurge = this.world.shape.expires === true;
        const isGone = !row || (row.value === null && (mayBeInPurge || row.state.includes('"erased"')));
        check(isGone, `§17: ${identity.region} has ${key} after its erasure by prefix`);
      }
  }
}

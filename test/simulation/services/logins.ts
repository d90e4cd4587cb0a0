import type { Dot } from '@atoll/core/clocks/dot.js';
import { includes } from '@atoll/core/clocks/version-vector.js';
import { OperatingError } from '@atoll/core/errors.js';
import type { EntityRef } from '@atoll/core/events/event.js';
import { timingDefault } from '@atoll/engine/ports/limits.js';
import { check } from '../checks/commit-checks.js';
import { probePrefix } from '../checks/history-checks.js';
import type { SeededRandom } from '../harness/seeded-random.js';
import { request } from '../world/clients.js';
import type { SimWorld } from '../world/sim-world.js';

const wait = { maxWaitMillis: 800 };
const marginMillis = 2 * timingDefault.clockBoundMillis + 2_000;

/** Users log in, move between regions, and renew their logins until they are too late. */
export class Logins {
  private readonly acknowledged: { readonly id: string; readonly dot: Dot; readonly endsAt: number }[] = [];

  constructor(
    private readonly world: SimWorld,
    private readonly random: SeededRandom,
  ) {}

  async run(spanMillis: number): Promise<void> {
    await Promise.all(Array.from({ length: 12 }, (_, number) => this.use(number, spanMillis)));
  }

  private async use(number: number, spanMillis: number): Promise<void> {
    const { world, random } = this;
    const entity = { type: 'login', id: probePrefix + number };
    await world.pause(random.fraction() * spanMillis * 0.6);
    // The margin is longer than a run. These have ended before, so that their deletes meet the faults.
    await this.write(entity, 'absent', number % 3 === 0 ? random.between(0, 2_000) - marginMillis : 1_200);
    for (let round = 0; round < 5; round += 1) {
      await world.pause(random.between(100, 1_300));
      await this.read(entity);
      await this.write(entity, 'exists', 1_200);
    }
  }

  private async write(entity: EntityRef, ifMatch: 'absent' | 'exists', leftMillis: number): Promise<void> {
    const { world, random } = this;
    const endsAt = Math.round(world.clock.wallMillis() + leftMillis);
    const command = {
      entity,
      kind: 'update',
      operations: [{ field: 'score', op: 'raise', value: endsAt }],
      ifMatch,
    } as const;
    const result = await request(world, random.pick(world.regions), ({ commands }) =>
      commands.handle(command, wait),
    );
    if (result instanceof OperatingError) {
      if (result.message.includes('deadline of')) world.tally('renewal after the deadline');
    } else if (result) this.acknowledged.push({ id: entity.id, dot: result.dot, endsAt });
  }

  private async read(entity: EntityRef): Promise<void> {
    const { world, random } = this;
    const region = random.pick(world.regions);
    // A process with a wrong clock uses the time of the others, as soon as it has noticed that.
    const clocks = () =>
      [world.clock, ...world.processesOf(region).map(({ life }) => life)].map((clock) => clock.wallMillis());
    const before = clocks();
    const read = await request(world, region, ({ reader }) => reader.read(entity, wait));
    if (!read || read instanceof OperatingError || !read.value) return;
    const lateMillis = Math.min(...before, ...clocks()) - Number(read.value.score);
    const hasWrongClock = Math.max(...before, ...clocks()) - Math.min(...before) > marginMillis;
    check(
      lateMillis < (hasWrongClock ? marginMillis : 0),
      `§17: ${region} finds ${entity.id} ${lateMillis} ms after its deadline`,
    );
  }

  /** @param mayLoseWrites a disaster can take a renewal out of reach of the region that deletes */
  checkEnd(mayLoseWrites: boolean): void {
    for (const { entity, context, time } of this.world.observer.endedLogins) {
      this.world.tally('deadline passed');
      for (const { dot, endsAt } of this.acknowledged.filter(({ id }) => id === entity.id))
        check(
          includes(context, dot) ? time.wallMillis >= endsAt + marginMillis - 100 : mayLoseWrites,
          `§17: ${entity.id} is deleted ${time.wallMillis - endsAt} ms after a deadline, or without a renewal`,
        );
    }
  }
}

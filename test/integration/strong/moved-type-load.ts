import { setTimeout as pause } from 'node:timers/promises';
import { newMutationId, type RegionClient } from '@atoll/client';

export const movedType = 'basket';
const ids = Array.from({ length: 8 }, (_, number) => `b${number}`);
/** Between the operations of a client. */
const pauseMillis = 40;
const triesMax = 6;

interface Increment {
  readonly id: string;
  /** Time of the acknowledgement. Infinity if there was none. */
  acknowledged: number;
}

/**
 * Clients that increment counters in all regions while their type moves between eventual and strong. A strong read must
 * include every increment that was acknowledged before the read started, and none twice.
 */
export class MovedTypeLoad {
  readonly increments: Increment[] = [];
  readonly violations: string[] = [];
  strongReads = 0;
  private isStopped = false;
  private clients: Promise<void>[] = [];

  constructor(
    private readonly regions: readonly string[],
    private readonly client: (region: string) => RegionClient,
  ) {}

  start(): void {
    for (const [index, region] of [...this.regions, ...this.regions].entries())
      this.clients.push(this.run(index, (id) => this.increment(region, id)));
    for (const [index, region] of this.regions.entries())
      this.clients.push(this.run(index, (id) => this.read(region, id, 500)));
  }

  async stop(): Promise<void> {
    this.isStopped = true;
    await Promise.all(this.clients);
  }

  get acknowledged(): number {
    return this.increments.filter(({ acknowledged }) => acknowledged !== Infinity).length;
  }

  /** Reads every entity in every region. Returns all violations so far. */
  async check(): Promise<readonly string[]> {
    for (const region of this.regions)
      for (const id of ids)
        if (!(await this.read(region, id, 10_000)))
          this.violations.push(`${id} could not be read in ${region}`);
    return this.violations;
  }

  private async run(client: number, work: (id: string) => Promise<unknown>): Promise<void> {
    for (let step = 0; !this.isStopped; step += 1) {
      await work(ids[(step * 3 + client) % ids.length]!);
      await pause(pauseMillis);
    }
  }

  /** Sends one command. After an error it retries in the next region with the same mutation id. */
  private async increment(from: string, id: string): Promise<void> {
    const increment: Increment = { id, acknowledged: Infinity };
    this.increments.push(increment);
    const mutationId = newMutationId(from);
    const operations = [{ field: 'visits', op: 'increment', by: 1 }];
    for (let tries = 0; tries < triesMax; tries += 1) {
      const region = this.regions[(this.regions.indexOf(from) + tries) % this.regions.length]!;
      const result = await this.client(region)
        .change({ type: movedType, id }, { operations }, { mutationId, maxWaitMillis: 1_500 })
        .catch(() => undefined);
      if (!result) continue;
      increment.acknowledged = performance.now();
      return;
    }
  }

  private async read(region: string, id: string, maxWaitMillis: number): Promise<boolean> {
    const startedAt = performance.now();
    const read = await this.client(region)
      .read({ type: movedType, id }, { consistency: 'strong', maxWaitMillis })
      .catch(() => undefined);
    if (!read) return false;
    this.strongReads += 1;
    const sent = this.increments.filter((increment) => increment.id === id);
    const countMin = sent.filter(({ acknowledged }) => acknowledged < startedAt).length;
    const count = Number(read.value?.['visits'] ?? 0);
    if (count < countMin || count > sent.length)
      this.violations.push(`${region} returned ${count} for ${id}, expected ${countMin} to ${sent.length}`);
    return true;
  }
}

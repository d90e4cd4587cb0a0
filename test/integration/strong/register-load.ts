import { setTimeout as pause } from 'node:timers/promises';
import { newMutationId, type RegionClient } from '@atoll/client';
import { isLinearizable, type RegisterOperation } from '../../simulation/checks/linearizable.js';
import { until } from '../until.js';

const ids = Array.from({ length: 12 }, (_, number) => `m${number}`);
/** Between the operations of a client. Keeps the history of each entity short enough for the checker. */
const pauseMillis = 60;

/** Sequential clients that write strong registers in the first two regions, and read them in all regions. */
export class RegisterLoad {
  readonly history: (RegisterOperation & { readonly id: string })[] = [];
  /** The entity of each acknowledged write, in order. */
  readonly acknowledged: string[] = [];
  private isStopped = false;
  private readonly clients: Promise<void>[] = [];

  constructor(
    private readonly regions: readonly string[],
    private readonly client: (region: string) => RegionClient,
  ) {}

  start(): void {
    const writers = this.regions.slice(0, 2).flatMap((region) => [region, region]);
    for (const [client, region] of writers.entries())
      this.clients.push(this.run(client, (step, id) => this.write(region, id, `${client}.${step}`)));
    for (const [client, region] of this.regions.entries())
      this.clients.push(this.run(client, (_step, id) => this.read(region, id, 1_000)));
  }

  async stop(): Promise<void> {
    this.isStopped = true;
    await Promise.all(this.clients);
  }

  /** Waits until a write of every entity has been acknowledged from now on. */
  async untilAllWritten(): Promise<void> {
    const from = this.acknowledged.length;
    await until(() => new Set(this.acknowledged.slice(from)).size === ids.length);
  }

  /** Reads every entity in every region. Returns the entities that could not be read or whose history is not linearizable. */
  async check(): Promise<readonly string[]> {
    const unreadable: string[] = [];
    for (const id of ids)
      for (const region of this.regions)
        if (!(await this.read(region, id, 10_000))) unreadable.push(`${id} in ${region}`);
    return [
      ...unreadable,
      ...ids.filter((id) => !isLinearizable(this.history.filter((one) => one.id === id))),
    ];
  }

  private async write(region: string, id: string, value: string): Promise<void> {
    const invoked = performance.now();
    const operations = [{ field: 'state', op: 'set', value }];
    const result = await this.client(region)
      .change(
        { type: 'payment', id },
        { operations },
        { mutationId: newMutationId(region), maxWaitMillis: 8_000 },
      )
      .catch(() => undefined);
    const completed = result ? performance.now() : Infinity;
    this.history.push({ id, kind: 'write', value, invoked, completed });
    if (result) this.acknowledged.push(id);
  }

  private async read(region: string, id: string, maxWaitMillis: number): Promise<boolean> {
    const invoked = performance.now();
    const read = await this.client(region)
      .read({ type: 'payment', id }, { consistency: 'strong', maxWaitMillis })
      .catch(() => undefined);
    if (!read) return false;
    const value = (read.value?.['state'] ?? undefined) as string | undefined;
    this.history.push({ id, kind: 'read', value, invoked, completed: performance.now() });
    return true;
  }

  private async run(client: number, work: (step: number, id: string) => Promise<unknown>): Promise<void> {
    for (let step = 0; !this.isStopped; step += 1) {
      await work(step, ids[(step * 5 + client * 3) % ids.length]!);
      await pause(pauseMillis);
    }
  }
}

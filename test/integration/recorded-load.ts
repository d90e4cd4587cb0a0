import { expect } from 'vitest';
import type { Json, JsonObject } from '@atoll/api/types.js';
import { awaitConvergence, type RegionClient } from '@atoll/client';
import { checkConsistency } from '@atoll/checkers/consistency/check-consistency.js';
import { openRecorder, type HistoryRecorder } from '@atoll/checkers/history/history-recorder.js';
import { readConflicts, recordFinals } from '@atoll/checkers/workload/evidence.js';
import { paceOf } from '@atoll/checkers/workload/progress.js';
import { startClient, type FieldRead } from '@atoll/checkers/workload/sequential-client.js';
import { createWorkload } from '@atoll/checkers/workload/workload.js';
import { isFullSize } from '../scenario-size.js';
import { sumOf } from './faults/fault-harness.js';
import { until } from './until.js';

type Level = 'eventual' | 'strong';

const levels: readonly Level[] = ['eventual', 'strong'];
const typeOf = { eventual: 'note', strong: 'strong_note' } as const;
const text: FieldRead = {
  field: 'text',
  take: (value): Json => (value as JsonObject | null)?.['text'] ?? null,
};

const turnsPerSecond = 8;
/** All clients use the same entity for this many turns. That causes conflicts, and keeps each history short enough to check. */
const turnsPerEntity = 20;
const convergeMillisMax = 60_000;

/** Clients in several regions that write and read an eventual and a strong type of `test/histories/declaration.ts`. */
export class RecordedLoad {
  /** Every request that has failed, also if its retry succeeded. */
  readonly failures: { readonly region: string; readonly error: string }[] = [];
  private readonly regions: RegionClient[] = [];
  private readonly running: Promise<void>[] = [];
  private readonly turns = { eventual: 0, strong: 0 };
  private processes = 0;
  private isStopped = false;

  private constructor(private readonly recorders: Readonly<Record<Level, HistoryRecorder>>) {}

  /** @param run a name that no earlier load of these regions had */
  static async open(run: string): Promise<RecordedLoad> {
    const [eventual, strong] = [await openRecorder(run, undefined), await openRecorder(run, undefined)];
    return new RecordedLoad({ eventual, strong });
  }

  /** Starts a client of each level in a region. They use no other region. */
  addClients(region: RegionClient, { writes = true } = {}): void {
    this.regions.push(region);
    for (const level of levels) this.running.push(this.runClient(region, level, writes));
  }

  /** Waits until each client has succeeded a few more times. */
  async untilAllSucceed(): Promise<void> {
    await Promise.all(
      Object.values(this.recorders).map(({ operations }) => {
        const from = operations.length;
        const successesIn = (region: string): number =>
          operations.slice(from).filter((one) => one.region === region && one.outcome === 'ok').length;
        return until(() => this.regions.every(({ region }) => successesIn(region) >= 4));
      }),
    );
  }

  async stop(): Promise<void> {
    this.isStopped = true;
    await Promise.all(this.running);
  }

  /**
   * Stops the clients. All regions must then have equal values and conflicts, every acknowledged write, and no fork. The strong
   * history must be linearizable.
   */
  async stopAndCheck(): Promise<void> {
    const { regions } = this;
    await this.stop();
    expect(await awaitConvergence(regions, convergeMillisMax), 'quarantined events').toEqual([]);
    for (const level of levels) {
      const recorder = this.recorders[level];
      await Promise.all(regions.map((region) => recordFinals(region, recorder)));
      const history = recorder.history();
      expect(new Set(history.finals.map(({ region }) => region)).size).toBe(regions.length);
      expect(checkConsistency(history, { level, regions: regions.length }).examples).toEqual([]);
    }
    const [first = [], ...others] = await Promise.all(regions.map(conflictsOf));
    // A short run may end before two writes were concurrent.
    if (isFullSize) expect(first.length, 'conflicts').toBeGreaterThan(0);
    for (const conflicts of others) expect(conflicts).toEqual(first);
    for (const region of regions) expect(await metricOf(region, 'forks_total'), region.region).toBe(0);
  }

  private async runClient(region: RegionClient, level: Level, writes: boolean): Promise<void> {
    const recorder = this.recorders[level];
    const workload = {
      ...createWorkload(recorder, [this.withFailuresNoted(region)]),
      nextProcess: () => (this.processes += 1),
    };
    const client = startClient(workload, level === 'strong' ? { consistency: level } : {});
    const pace = paceOf(turnsPerSecond);
    while (!this.isStopped) {
      await pace.take(1);
      const turn = (this.turns[level] += 1);
      const entity = { type: typeOf[level], id: `${recorder.run}-${Math.floor(turn / turnsPerEntity)}` };
      const operations = [{ field: 'text', op: 'set', value: `${turn}` }];
      if (writes) await client.change(region.region, { entity, operations });
      await client.readFields(region.region, entity, [text]);
    }
  }

  private withFailuresNoted(client: RegionClient): RegionClient {
    const note = (error: unknown): never => {
      this.failures.push({ region: client.region, error: String(error) });
      throw error;
    };
    return {
      ...client,
      read: (...request) => client.read(...request).catch(note),
      change: (...request) => client.change(...request).catch(note),
    };
  }
}

/** The sum of a counter since the process has started. */
export async function metricOf(region: RegionClient, name: string): Promise<number> {
  return sumOf(await region.text('/metrics'), `atoll_${name}`);
}

async function conflictsOf(region: RegionClient): Promise<readonly string[]> {
  return (await readConflicts(region)).map(({ id, resolvedBy }) => `${id} ${resolvedBy}`).sort();
}

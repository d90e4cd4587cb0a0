import { setTimeout as pause } from 'node:timers/promises';
import type { Json, JsonObject } from '@atoll/api/types.js';
import { paceOf } from '@atoll/checkers/workload/progress.js';
import {
  startClient,
  type SequentialClient,
  type FieldRead,
} from '@atoll/checkers/workload/sequential-client.js';
import { wasDenied, type Workload } from '@atoll/checkers/workload/workload.js';
import type { Outcome } from '@atoll/checkers/history/history-line.js';
import { seeded, type Draw } from './seeded.js';
import { EntityPool, type EntityKind, type PooledEntity } from './entity-pool.js';
import type { HistoryPlan } from './level-plans.js';

export interface HistoryLoadOptions {
  readonly plan: HistoryPlan;
  readonly workload: Workload;
  readonly regions: readonly string[];
  readonly run: string;
  readonly seed: number;
  readonly clients: number;
  /** Clients stop after this many successful or unknown operations. */
  readonly operations: number;
  readonly perSecond: number;
  /** Clients also stop after this time, if `operationsMin` operations are done. */
  readonly millisMax: number;
  readonly operationsMin: number;
  /** `progress` reaches 1 after this time, even if few operations are done. */
  readonly progressMillisMax: number;
}

export interface HistoryLoad {
  /** From 0 to 1 or more: the share of the operations that are done, or of `progressMillisMax`, whichever is greater. */
  progress(): number;
  /** Resolves when all clients have stopped. */
  readonly ended: Promise<void>;
}

/** On a slow machine a load stops after this many times `millisMax`, even below `operationsMin`. */
const overtimeMax = 10;

/** Starts sequential clients in all regions. Each sends most of its operations to one region, and some to others. */
export function startHistoryLoad(options: HistoryLoadOptions): HistoryLoad {
  const { plan, run, seed, clients, operations, operationsMin, perSecond, millisMax } = options;
  const startedAt = performance.now();
  const pool = new EntityPool({ ...plan, run, draw: seeded(seed) });
  const pace = paceOf(perSecond);
  let done = 0;
  const isOver = (): boolean => {
    const elapsed = (performance.now() - startedAt) / millisMax;
    return done >= operations || elapsed > (done >= operationsMin ? 1 : overtimeMax);
  };
  const runClient = async (index: number): Promise<void> => {
    const client = new HistoryClient(options, index);
    while (!isOver()) {
      await pace.take(1);
      const pooled = pool.acquire();
      const outcome = await client.act(pooled);
      pool.release(pooled, outcome === 'unknown');
      if (outcome === 'fail') await pause(20 + client.draw() * 80);
      else done += 1;
    }
  };
  return {
    progress: () => Math.max(done / operations, (performance.now() - startedAt) / options.progressMillisMax),
    ended: Promise.all(Array.from({ length: clients }, (_, index) => runClient(index))).then(() => undefined),
  };
}

/** Shares of all operations. */
const readShare = 0.5;
const removeShare = 0.3;
const otherRegionShare = 0.15;
const refillShare = 0.04;
const initialStock = 40;

class HistoryClient {
  readonly draw: Draw;
  readonly #client: SequentialClient;
  /** Index of the region that gets most of the operations. */
  #region: number;
  #written = 0;
  /** Elements that the last read of a set returned, by entity. */
  readonly #elements = new Map<string, readonly Json[]>();

  constructor(
    private readonly options: HistoryLoadOptions,
    private readonly index: number,
  ) {
    this.draw = seeded(options.seed * 1_000 + index);
    this.#client = startClient(options.workload, options.plan.clientOptions(index));
    this.#region = index % options.regions.length;
  }

  /** Runs one operation. A compare-and-set starts with a read. */
  async act(pooled: PooledEntity): Promise<Outcome> {
    const region = this.#pickRegion();
    const outcome = await this.#actIn(region, pooled);
    // After a failure the client moves to the next region.
    if (outcome !== 'ok') this.#region = (this.#region + 1) % this.options.regions.length;
    return outcome;
  }

  #pickRegion(): string {
    const { regions } = this.options;
    const offset = this.draw() < otherRegionShare ? Math.floor(this.draw() * regions.length) : 0;
    return regions[(this.#region + offset) % regions.length] ?? '';
  }

  async #actIn(region: string, pooled: PooledEntity): Promise<Outcome> {
    if (this.draw() < readShare) return this.#read(region, pooled);
    switch (pooled.kind) {
      case 'note':
        return this.options.plan.level === 'strong' && this.draw() < 0.5
          ? this.#compareAndSet(region, pooled)
          : this.#write(region, pooled, [{ field: 'text', op: 'set', value: this.#uniqueValue() }]);
      case 'pair': {
        const value = this.#uniqueValue();
        return this.#write(region, pooled, [
          { field: 'left', op: 'set', value: `${value}-l` },
          { field: 'right', op: 'set', value: `${value}-r` },
        ]);
      }
      case 'duo':
        return this.#writeBoth(region, pooled);
      case 'tags':
        return this.#changeSet(region, pooled);
      case 'tally':
        return this.#write(region, pooled, [{ field: 'count', op: 'increment', by: this.#amount() }]);
      case 'stock':
        return this.#trade(region, pooled);
    }
  }

  async #read(region: string, { kind, entity }: PooledEntity): Promise<Outcome> {
    if (kind === 'duo') {
      const ids = idsOfDuo(entity);
      return (await this.#client.readEntities(region, entity.type, ids, valueOf('text', plain))).outcome;
    }
    const { line } = await this.#client.readFields(region, entity, fieldsOf[kind]);
    if (kind === 'tags' && Array.isArray(line.output))
      this.#elements.set(entity.id, line.output as readonly Json[]);
    return line.outcome;
  }

  async #writeBoth(region: string, { entity }: PooledEntity): Promise<Outcome> {
    const value = this.#uniqueValue();
    const changes = idsOfDuo(entity).map((id) => ({
      entity: { ...entity, id },
      operations: [{ field: 'text', op: 'set', value: `${value}-${id.at(-1) ?? ''}` }],
    }));
    const { line } = await this.#client.changeTogether(region, changes, this.#others(region));
    return line.outcome;
  }

  async #compareAndSet(region: string, { entity }: PooledEntity): Promise<Outcome> {
    const { line, answer } = await this.#client.readFields(region, entity, fieldsOf.note);
    if (answer === undefined) return line.outcome;
    const { version } = answer;
    const wanted = { entity, field: 'text', expected: line.output, value: this.#uniqueValue(), version };
    const { line: swapped, end } = await this.#client.compareAndSet(region, wanted, this.#others(region));
    return wasDenied(end) ? 'ok' : swapped.outcome;
  }

  #changeSet(region: string, pooled: PooledEntity): Promise<Outcome> {
    const elements = this.#elements.get(pooled.entity.id) ?? [];
    const [element] = elements;
    if (element !== undefined && this.draw() < removeShare) {
      this.#elements.set(pooled.entity.id, elements.slice(1));
      return this.#write(region, pooled, [{ field: 'all', op: 'remove', element }]);
    }
    return this.#write(region, pooled, [{ field: 'all', op: 'add', element: this.#uniqueValue() }]);
  }

  /** The first operation fills a stock. Later ones mostly spend from it. */
  async #trade(region: string, pooled: PooledEntity): Promise<Outcome> {
    const isRefill = pooled.operations === 1 || this.draw() < refillShare;
    const by = pooled.operations === 1 ? initialStock : this.#amount();
    const operation = { field: 'units', op: isRefill ? 'increment' : 'spend', by };
    const { line, end } = await this.#client.change(region, {
      entity: pooled.entity,
      operations: [operation],
    });
    return wasDenied(end) ? 'ok' : line.outcome;
  }

  async #write(
    region: string,
    { entity }: PooledEntity,
    operations: readonly { readonly field: string; readonly op: string; readonly [argument: string]: Json }[],
  ): Promise<Outcome> {
    const { line } = await this.#client.change(region, { entity, operations }, this.#others(region));
    return line.outcome;
  }

  #others(region: string): readonly string[] {
    return this.options.regions.filter((other) => other !== region);
  }

  #uniqueValue(): string {
    this.#written += 1;
    return `${this.index}.${this.#written}`;
  }

  #amount(): number {
    return 1 + Math.floor(this.draw() * 3);
  }
}

/** The two entities of one partition that a duo consists of. */
function idsOfDuo({ id }: PooledEntity['entity']): readonly string[] {
  return [`${id}:l`, `${id}:r`];
}

const valueOf = (field: string, shape: (value: Json) => Json): FieldRead => ({
  field,
  take: (value) => shape((value as JsonObject | null)?.[field] ?? null),
});
const plain = (value: Json): Json => value;
const toText = (value: Json): Json => String(value ?? 0);

/** The fields that a read records. Counters are recorded as text. */
const fieldsOf: Readonly<Record<Exclude<EntityKind, 'duo'>, readonly FieldRead[]>> = {
  note: [valueOf('text', plain)],
  pair: [valueOf('left', plain), valueOf('right', plain)],
  tags: [valueOf('all', (value) => value ?? [])],
  tally: [valueOf('count', toText)],
  stock: [valueOf('units', (value) => toText((value as JsonObject | null)?.['value'] ?? null))],
};

import { checkPlace } from '@atoll/checkers/consistency/linearizability.js';
import type { PlaceOperation } from '@atoll/checkers/consistency/single-place.js';
import type { VersionVector } from '@atoll/core/clocks/version-vector.js';
import type { EntityRef } from '@atoll/core/events/event.js';
import { parseJson } from '@atoll/core/encoding/parse-json.js';
import type { Command } from '@atoll/engine/ports/service.js';
import type { MemoryDatabase } from '@atoll/simulation/memory-database.js';
import type { SeededRandom } from '@atoll/simulation/seeded-random.js';
import { callWithTimeout, runClients, submitWithRetries, submitOnce } from './client-calls.js';
import { BrokenInvariant } from '../checks/commit-checks.js';
import type { SimWorld } from './sim-world.js';

const strongType = 'seat';
const field = 'owner';
const seats: readonly EntityRef[] = ['s0', 's1', 's2', 's3'].map((id) => ({ type: strongType, id }));

interface StrongOperation {
  readonly kind: 'read' | 'write' | 'cas';
  readonly entity: EntityRef;
  /** The value that was read or written. */
  readonly value: string | undefined;
  /** The value that a `cas` required. */
  readonly expected?: string | undefined;
  readonly invoked: number;
  /** Infinity if the outcome is unknown. */
  readonly completed: number;
  readonly mutationId?: string;
}

/** Clients that write, compare-and-set and read strong entities, and record results with their times. */
export class StrongClients {
  readonly history: StrongOperation[] = [];
  private readonly lastReads = new Map<
    string,
    { readonly value: string | undefined; readonly seen: VersionVector }
  >();

  constructor(
    private readonly world: SimWorld,
    private readonly random: SeededRandom,
  ) {}

  run(clients: number, operations: number): Promise<void> {
    const { world, random } = this;
    const plan = { clients, steps: operations, pauseMillisMax: 160 };
    return runClients({ world, random, name: 'strong' }, plan, async (own, client, step) => {
      const entity = own.pick(seats);
      if (own.chance(0.4)) await this.read(client, own, entity);
      else await this.write(client, own, entity, `${client}.${step}`);
    });
  }

  private async read(client: number, random: SeededRandom, entity: EntityRef): Promise<void> {
    const region = random.pick(this.world.regions);
    const service = this.world.anyProcess(region)?.service;
    if (!service) return;
    const invoked = this.now;
    const work = service.read(entity, { level: { kind: 'strong' }, maxWaitMillis: 1_500 });
    const read = await callWithTimeout(this.world, work);
    if (!read) return;
    const value = read.value?.[field] as string | null | undefined;
    const known = { value: value ?? undefined, seen: read.seen };
    this.lastReads.set(`${client} ${entity.id}`, known);
    this.history.push({ kind: 'read', entity, value: known.value, invoked, completed: this.now });
  }

  private async write(client: number, random: SeededRandom, entity: EntityRef, value: string): Promise<void> {
    const known = random.chance(0.4) ? this.lastReads.get(`${client} ${entity.id}`) : undefined;
    const region = random.pick(this.world.regions);
    const mutationId = this.world.mutationId(region);
    const command: Command = {
      entity,
      kind: 'update',
      operations: [{ field, op: 'set', value }],
      mutationId,
      ...(known && { ifMatch: [known.seen] }),
    };
    const invoked = this.now;
    const operation = {
      entity,
      value,
      invoked,
      mutationId,
      kind: known ? ('cas' as const) : ('write' as const),
      ...(known && { expected: known.value }),
    };
    const context = { world: this.world, random, name: 'strong' };
    const outcome = await submitWithRetries(context, region, command);
    if (outcome === 'refused') return;
    this.history.push({ ...operation, completed: outcome === 'ok' ? this.now : Infinity });
    // A proxy that retries needlessly.
    if (outcome === 'ok' && random.chance(0.1))
      await submitOnce(context, random.pick(this.world.regions), command);
  }

  /** Checks that no acknowledged write is lost, and that the history of each entity is linearizable. */
  check(databases: readonly MemoryDatabase[]): void {
    for (const { kind, mutationId = '', completed } of this.history) {
      if (kind === 'read' || completed === Infinity) continue;
      for (const { identity, mutations } of databases) {
        const copies = mutations.get(mutationId)?.size ?? 0;
        if (copies !== 1)
          throw new BrokenInvariant(`INV-11: ${identity.region} counts ${copies} of strong ${mutationId}`);
      }
    }
    for (const entity of seats) {
      const finals = databases.map((database) => valueIn(database, entity));
      if (new Set(finals).size > 1)
        throw new BrokenInvariant(`INV-4: ${entity.id} differs: ${finals.join()}`);
      const end: StrongOperation = {
        kind: 'read',
        entity,
        value: finals[0],
        invoked: this.now,
        completed: this.now + 1,
      };
      const history = this.history.filter((operation) => operation.entity.id === entity.id);
      const result = checkPlace({ model: 'register', operations: [...history, end].map(toPlaceOperation) });
      if (result !== 'linearizable')
        throw new BrokenInvariant(
          `INV-11: the history of ${entity.id} is ${result}: ${JSON.stringify(history)}`,
        );
    }
  }

  private get now(): number {
    return this.world.clock.monotonicMillis();
  }
}

function toPlaceOperation(operation: StrongOperation): PlaceOperation {
  const { kind, value = null, expected = null, invoked, completed } = operation;
  const nanoseconds = (millis: number): bigint => BigInt(Math.round(millis * 1e6));
  const unknown = completed === Infinity;
  return {
    kind,
    process: 0,
    input: { read: null, write: value, cas: { expected, value } }[kind],
    output: { read: value, write: null, cas: true }[kind],
    unknown,
    invoked: nanoseconds(invoked),
    completed: unknown ? undefined : nanoseconds(completed),
  };
}

function valueIn(database: MemoryDatabase, entity: EntityRef): string | undefined {
  const row = [...database.entities.values()].find(
    ({ entity: of }) => of.type === entity.type && of.id === entity.id,
  );
  if (!row?.value) return undefined;
  const value = parseJson(row.value) as Record<string, string | null>;
  return value[field] ?? undefined;
}

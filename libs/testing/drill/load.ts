import { setTimeout as sleep } from 'node:timers/promises';
import type { AtollClient, Read, Written } from '@atoll/client';
import { messageOf } from '@atoll/core/errors.js';
import { AcknowledgedVersions } from './acknowledged-versions.js';
import type { Observation } from './linearizability.js';
import type { LoadClients, Protection } from './load-clients.js';
import type { Sample } from './measure.js';
import { movingUsersOperation, type MovingUsers } from './moving-users.js';

/** The properties that a read of any entity type has. */
export type AnyRead = Pick<Read<never>, 'type' | 'id' | 'version' | 'region'>;

/**
 * Sends one request. `turn` counts its requests from 0. The drill verifies the writes and reads that it
 * returns, alone or in an array. It counts any other result as unverified.
 */
export type Operation<S> = (atoll: AtollClient<S>, turn: number) => Promise<unknown>;

export interface AcknowledgedWrite extends Written, Protection {
  readonly operation: string;
  readonly atMillis: number;
}

export interface LoadOptions<S> {
  /** They take turns. */
  readonly clients: LoadClients<S>;
  readonly perSecond: number;
  /** The operations of the load, by name. They take turns. */
  readonly operations: Readonly<Record<string, Operation<S>>>;
  /** They take turns with the operations. */
  readonly movingUsers?: MovingUsers<S> | undefined;
  readonly onResponse: (sample: Sample) => void;
}

export class Load<S> {
  readonly samples: Sample[] = [];
  /** The acknowledged writes, in the order of their acknowledgements. */
  readonly writes: AcknowledgedWrite[] = [];
  readonly observations: Observation[] = [];
  private readonly versions = new AcknowledgedVersions();
  private readonly inFlight = new Set<Promise<void>>();
  private readonly users: readonly (readonly [string, AtollClient<S>])[];
  private readonly operations: readonly (readonly [string, Operation<S>])[];
  private turn = 0;
  private isRunning = true;
  private running: Promise<void> | undefined;

  constructor(private readonly options: LoadOptions<S>) {
    this.users = [...options.clients.clients];
    const { operations, movingUsers } = options;
    const ofMovingUsers: Operation<S> | undefined =
      movingUsers && ((_atoll, turn) => movingUsers.request(turn));
    this.operations = Object.entries({
      ...operations,
      ...(ofMovingUsers && { [movingUsersOperation]: ofMovingUsers }),
    });
  }

  /** False if the load has users who move, and none of them had a write that their new region was missing. */
  get hasTestedMove(): boolean {
    return this.options.movingUsers?.hadMissingWrite ?? true;
  }

  /** Requests without a response. */
  get waiting(): number {
    return this.inFlight.size;
  }

  /** Sends one request after another. Regions that have just started are too slow for the full rate. */
  async warmUp(millis: number): Promise<void> {
    const untilMillis = performance.now() + millis;
    do await this.send(performance.now());
    while (performance.now() < untilMillis);
  }

  /** Sends requests at the full rate, however long the responses take. */
  start(): void {
    this.running = this.run();
  }

  /** Sends nothing more, and waits for the last responses. */
  async stop(): Promise<void> {
    this.isRunning = false;
    await this.running;
    await this.options.movingUsers?.stop();
  }

  private async run(): Promise<void> {
    const intervalMillis = 1000 / this.options.perSecond;
    for (let dueMillis = performance.now(); ; dueMillis += intervalMillis) {
      await sleep(Math.max(0, dueMillis - performance.now()));
      if (!this.isRunning) break;
      const sent = this.send(dueMillis).finally(() => this.inFlight.delete(sent));
      this.inFlight.add(sent);
    }
    await Promise.all(this.inFlight);
  }

  private async send(dueMillis: number): Promise<void> {
    const [operation, request] = this.operations[this.turn % this.operations.length]!;
    const turn = Math.floor(this.turn / this.operations.length);
    this.turn += 1;
    const [nearest, atoll] = this.users[turn % this.users.length]!;
    const region = (operation === movingUsersOperation && this.options.movingUsers?.plan.to) || nearest;
    const sentMillis = performance.now();
    const end = () => ({ operation, region, dueMillis, endMillis: performance.now() });
    try {
      const returned = [await request(atoll, turn)].flat();
      const results = returned.filter(isWriteOrRead);
      const sample = end();
      const isStale = results.some((one) => !isWrite(one) && this.versions.isStale(one, sentMillis));
      const writes = results.filter(isWrite);
      for (const one of writes) {
        this.versions.add(one, sample.endMillis);
        const protection = this.options.clients.protectionOf(one.mutationId);
        this.writes.push({ ...one, ...protection, operation, atMillis: sample.endMillis });
      }
      for (const one of results)
        this.observations.push({
          operation,
          entity: `${one.type}/${one.id}`,
          version: one.version,
          isWrite: isWrite(one),
          sentMillis,
          endMillis: sample.endMillis,
        });
      const unverified = returned.length - results.length;
      this.record({ ...sample, writes: writes.length, unverified, ...(isStale && { isStale }) });
    } catch (error) {
      this.record({ ...end(), error: messageOf(error) });
    }
  }

  private record(sample: Sample): void {
    this.samples.push(sample);
    this.options.onResponse(sample);
  }
}

/** The result of a transaction function, or of the user's own service, can be anything. */
function isWriteOrRead(result: unknown): result is Written | AnyRead {
  const { type, id, version, region, mutationId, dot } = (result ?? {}) as Partial<
    Record<keyof Written, unknown>
  >;
  const names = [type, id, version, region, ...(mutationId === undefined ? [] : [mutationId, dot])];
  return names.every((name) => typeof name === 'string');
}

function isWrite(result: Written | AnyRead): result is Written {
  return 'mutationId' in result;
}

import { AtollError, type AtollClient } from '@atoll/client';
import type { RegionClient, WriteResult } from '@atoll/client/admin';
import { combineRegions, createRegionClients } from '@atoll/client/internal';
import type { Symptoms } from './symptoms.js';

/** What a write has asked for, to survive the loss of a database. */
export interface Protection {
  /** The option `acks` of the write, or `null` without one. */
  readonly acks: string | null;
  readonly isStrong: boolean;
}

/**
 * The clients that send the load of a drill: one near each region, with the addresses of all regions.
 *
 * They also record what the result of an operation does not show: the `acks` of each write, and the attempts
 * that failed before a retry succeeded.
 */
export class LoadClients<S> {
  /** By their nearest region. */
  readonly clients: ReadonlyMap<string, AtollClient<S>>;
  private readonly ofOneRegion: AtollClient<S>[] = [];
  /** By mutation id. Only the writes that have a protection. */
  private readonly protections = new Map<string, Protection>();

  constructor(
    private readonly regions: Readonly<Record<string, string>>,
    private readonly token: string | undefined,
    private readonly symptoms: Symptoms,
  ) {
    this.clients = new Map(
      Object.keys(regions).map((nearest) => {
        const observed = createRegionClients({ regions, nearest, token }).map((one) => this.observe(one));
        return [nearest, combineRegions<S>(observed, { nearest })];
      }),
    );
  }

  /**
   * Creates the client of a service that knows only one region.
   *
   * @param onFailure receives the error of each attempt that can be retried
   * @throws TypeError if there is no such region
   */
  only(nearest: string, onFailure?: (error: AtollError) => unknown): AtollClient<S> {
    const url = this.regions[nearest];
    if (url === undefined)
      throw new TypeError(`there is no region "${nearest}"; use ${Object.keys(this.regions).join(', ')}`);
    const regions = createRegionClients({ regions: { [nearest]: url }, nearest, token: this.token });
    const observed = regions.map((region) => this.observe(region, onFailure));
    const client = combineRegions<S>(observed, { nearest });
    this.ofOneRegion.push(client);
    return client;
  }

  protectionOf(mutationId: string): Protection {
    return this.protections.get(mutationId) ?? { acks: null, isStrong: false };
  }

  close(): void {
    for (const client of [...this.clients.values(), ...this.ofOneRegion]) client.close();
  }

  private observe(client: RegionClient, onFailure?: (error: AtollError) => unknown): RegionClient {
    const attempt = async <T>(call: Promise<T>): Promise<T> => {
      try {
        return await call;
      } catch (error) {
        if (!(error instanceof AtollError) || !error.retryable) throw error;
        this.symptoms.note(`a request to ${client.region} failed with ${error.code}`);
        onFailure?.(error);
        throw error;
      }
    };
    const write = async <T>(
      call: Promise<T>,
      acks: string | undefined,
      writesOf: (result: T) => readonly Pick<WriteResult, 'mutationId' | 'epoch'>[],
    ): Promise<T> => {
      const result = await attempt(call);
      for (const { mutationId, epoch } of writesOf(result)) {
        const isStrong = typeof epoch === 'string';
        if (isStrong || acks !== undefined)
          this.protections.set(mutationId, { acks: acks ?? null, isStrong });
      }
      return result;
    };
    return {
      ...client,
      read: (...parts) => attempt(client.read(...parts)),
      readMany: (...parts) => attempt(client.readMany(...parts)),
      list: (...parts) => attempt(client.list(...parts)),
      query: (...parts) => attempt(client.query(...parts)),
      change: (entity, change, options) =>
        write(client.change(entity, change, options), options.acks, (result) => [result]),
      remove: (entity, options) => write(client.remove(entity, options), options.acks, (result) => [result]),
      batch: (changes, options) =>
        write(client.batch(changes, options), options?.acks, ({ outcomes }) =>
          outcomes.flatMap((outcome) => (outcome.ok ? outcome.write : [])),
        ),
      transact: (changes, options) =>
        write(client.transact(changes, options), options.acks, (result) => [result]),
    };
  }
}

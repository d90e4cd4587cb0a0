/**
 * The source's side of a bootstrap. An empty database cannot replay events that were compacted, so its region
 * copies this database page by page (`DatabaseBootstrap`).
 *
 * A stream is the events of one database in one shard, and its head is the number and hash of its last event.
 * A request for events lists the heads that were copied so far, and the response continues from there.
 */
import { regionOf } from '@atoll/core/clocks/dot.js';
import { OperatingError } from '@atoll/core/errors.js';
import type { StreamHead } from '@atoll/core/lifecycle/bootstrap-progress.js';
import type { BootstrapReader } from '../../ports/region-database.js';
import type { Request, Response } from '../../protocol/messages.js';
import type { RequestHandlers } from '../../protocol/request-router.js';
import type { OriginProofs } from '../../replication/origin-proofs.js';
import { isStorageError } from '../../runtime/errors.js';
import type { RegionContext } from '../../runtime/region-context.js';
import { streamKey } from '../../runtime/stream-key.js';
import type { RegionLifecycle } from '../region-lifecycle.js';

export interface BootstrapHandlersParts {
  readonly lifecycle: Pick<RegionLifecycle, 'isStopped'>;
  readonly proofs: Pick<OriginProofs, 'create'>;
}

type EventsRequest = Extract<Request, { readonly kind: 'bootstrap-events' }>;
type EventsResponse = Extract<Response, { readonly kind: 'copied-events' }>;

/**
 * The maximum number of stream reads for one page. With it, a page of many short streams takes no longer than
 * a full one.
 */
const readsPerPageMax = 256;
/**
 * The limit of concurrent requests. A region sends one request at a time, and a second one after a restart.
 * Each takes a connection of the database.
 */
const requestsPerRegionMax = 2;

/**
 * The requests of a region that bootstraps from this database (PROTOCOL §9). Any process of this region can
 * serve any of them.
 *
 * They are rejected with `not_found` if the snapshot has ended, and with `database_replaced` if the other
 * region has copied its pages from another database.
 */
export function bootstrapHandlers(context: RegionContext, { lifecycle, proofs }: BootstrapHandlersParts) {
  const { identity, limits, log } = context;
  const inProgress = new Map<string, number>();

  async function runChecked<T>(
    region: string,
    { format, source }: Pick<EventsRequest, 'format' | 'source'>,
    work: () => Promise<T | undefined>,
  ): Promise<T> {
    if (source !== undefined && source !== identity.actor) throw otherDatabase();
    if (lifecycle.isStopped)
      throw new OperatingError('unavailable', 'it has stopped, or is bootstrapping its own database');
    if (format !== log.bootstrapSource.format)
      throw new OperatingError(
        'precondition_failed',
        'it has a different database schema or number of shards. Both regions need the same release and the same ATOLL_SHARDS',
      );
    const requests = inProgress.get(region) ?? 0;
    if (requests >= requestsPerRegionMax)
      throw new OperatingError('overloaded', 'it is still working on earlier requests from this region');
    inProgress.set(region, requests + 1);
    try {
      const result = await work();
      if (result === undefined) throw new OperatingError('not_found', 'the snapshot has ended');
      return result;
    } catch (error) {
      // The operator looks at the region that bootstraps, so that region needs the cause.
      throw isStorageError(error) ? new OperatingError('unavailable', error.message) : error;
    } finally {
      inProgress.set(region, (inProgress.get(region) ?? 1) - 1);
    }
  }

  return {
    'bootstrap-events': {
      serve: (request, region) =>
        runChecked(region, request, () =>
          log.bootstrapSource.read(request.snapshot, (reader) =>
            readEvents(reader, request, context, proofs),
          ),
        ),
    },
    'open-snapshot': {
      serve: (request, region) =>
        runChecked(region, request, async () => ({
          kind: 'snapshot',
          ...(await log.bootstrapSource.openSnapshot(region)),
        })),
    },
    'bootstrap-tables': {
      async serve(request, region) {
        const { snapshot, after, offset } = request;
        const page = await runChecked(region, request, () =>
          log.bootstrapSource.read(snapshot, (reader) => reader.tables(after, limits.bootstrapPageBytesMax)),
        );
        // `page.rows` is one string. Concurrent writes can make one entity larger than a message, so send a
        // long string in pieces, from `offset`. A page has only about `bootstrapPageBytesMax`: with twice
        // that limit, a usual page needs one piece.
        const end = offset + 2 * limits.bootstrapPageBytesMax;
        const rows = page.rows.slice(offset, end);
        return {
          kind: 'copied-tables',
          rows,
          count: page.count,
          next: page.next,
          isPartial: end < page.rows.length,
        };
      },
    },
    'close-snapshot': {
      serve: (request, region) =>
        runChecked(region, request, async () => {
          await log.bootstrapSource.closeSnapshot(region);
          return { kind: 'snapshot-closed' };
        }),
    },
  } satisfies RequestHandlers;
}

/**
 * One page of the events that the other region is missing.
 *
 * @throws OperatingError database_replaced
 */
async function readEvents(
  reader: BootstrapReader,
  request: EventsRequest,
  { identity, limits, hashing }: RegionContext,
  proofs: BootstrapHandlersParts['proofs'],
): Promise<EventsResponse> {
  const sourceHeads = new Map(
    (await reader.heads()).map((head) => [streamKey(head.shard, head.actor), head]),
  );
  const copied = new Map(request.heads.map((head) => [streamKey(head.shard, head.actor), head]));
  // A restored source can keep its name. So check that it still has everything that was copied from it.
  for (const [key, { seq, hash }] of copied) {
    const head = sourceHeads.get(key);
    if (!head || head.seq < seq || (head.seq === seq && head.hash !== hash)) throw otherDatabase();
  }
  const advancedHeads = new Map<string, StreamHead>();
  const copiedOf = (key: string): StreamHead | undefined => advancedHeads.get(key) ?? copied.get(key);
  const parts: EventsResponse['parts'][number][] = [];
  let events = 0;
  let bytesLeft = limits.bootstrapPageBytesMax;
  let nextShard: number | undefined;
  for (const [key, head] of sourceHeads) {
    const { shard, actor } = head;
    if (shard < request.fromShard) continue;
    for (let at = copiedOf(key); at?.seq !== head.seq && bytesLeft > 0; at = copiedOf(key)) {
      const range = { shard, actor, from: (at?.seq ?? 0) + 1, upTo: head.seq, limit: limits.fetchEventsMax };
      const part = await reader.events({ ...range, bytesMax: Math.min(bytesLeft, limits.fetchBytesMax) });
      if (part.previousHash !== undefined && part.previousHash !== at?.hash) throw otherDatabase();
      // If the rest of the stream is compacted, `part.last` is absent, and the copy skips to the head.
      advancedHeads.set(key, { ...head, ...part.last });
      // A small read counts as a minimum size, so a page has at most `readsPerPageMax` reads.
      bytesLeft -= Math.max(part.bytes, limits.bootstrapPageBytesMax / readsPerPageMax);
      events += part.count;
      if (!part.last) continue;
      // The bootstrapping region can pass events on only with a proof (their origin's signature) for the last
      // one. Few of this region's own events have a stored proof, so create one.
      const [proof] = regionOf(actor) === identity.region ? proofs.create([part.last.hash]) : [];
      parts.push({ rows: part.rows, ...(proof && { proof: hashing.base64Url(proof) }) });
    }
    if (copiedOf(key)?.seq !== head.seq) nextShard ??= shard;
  }
  let eventsLeft = 0;
  for (const [key, { seq }] of sourceHeads) eventsLeft += seq - (copiedOf(key)?.seq ?? 0);
  const heads = [...advancedHeads.values()];
  return { kind: 'copied-events', source: identity.actor, parts, heads, events, eventsLeft, nextShard };
}

function otherDatabase(): OperatingError {
  return new OperatingError(
    'database_replaced',
    'its database is not the one with which the bootstrap began',
  );
}

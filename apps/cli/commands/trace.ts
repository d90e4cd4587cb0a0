import type { Command } from 'commander';
import { NoResponse, RequestRejected } from '@atoll/client';
import { readDiscarded, readQuarantine, readShards, type RegionClient } from '@atoll/client/admin';
import type { EntityRef, HistoryEntry } from '@atoll/api/types.js';
import { pagesOf } from '@atoll/client/internal';
import { parseDot } from '@atoll/core/clocks/dot.js';
import { CommandFailed, exitCodes } from '../terminal/exit.js';
import { addEndpointOptions, connectRegions, type EndpointFlags } from './endpoints.js';
import type { Invocation } from './invocation.js';

interface TraceFlags extends EndpointFlags {
  readonly entity?: string;
}

/** The state of one event in one region. */
interface EventPlace {
  readonly region: string;
  readonly dot: string;
  readonly state: HistoryEntry['state'] | 'not here' | 'stored' | 'unreachable';
  readonly detail: string;
  /** Time at which the region of origin created it; `null` if the entity is unknown. */
  readonly stamped: string | null;
}

/** States that are final. */
const finalStates: ReadonlySet<EventPlace['state']> = new Set([
  'applied',
  'duplicate',
  'discarded',
  'erased',
]);

export function addTraceCommand(cli: Command, invocation: Invocation): void {
  addEndpointOptions(
    cli
      .command('trace')
      .description('state of one event in every region')
      .argument('<event>', 'the dot of an event (us~1:7:42), or a mutation id'),
    { withRegion: false },
  )
    .option(
      '--entity <type/id>',
      'the entity of the event, to also show how it was merged; not needed with a mutation id',
    )
    .action((event: string, flags: TraceFlags) =>
      invocation.run(async (output) => {
        const regions = await connectRegions(flags);
        const given = flags.entity === undefined ? undefined : readEntity(flags.entity);
        const { dots, entity } = parseDot(event)
          ? { dots: [event], entity: given }
          : await dotsOf(event, regions);
        const places = await Promise.all(
          dots.flatMap((dot) => regions.map((region) => placeOf(region, dot, entity ?? given))),
        );
        output.answer({ event, entity: entity ?? null, places }, () =>
          output.table({
            columns: ['event', 'region', 'state', 'created', 'detail'],
            rows: places.map(({ dot, region, state, stamped, detail }) => [
              dot,
              region,
              state,
              stamped ?? '',
              detail,
            ]),
          }),
        );
        const isFinal = places.every(({ state }) => finalStates.has(state));
        if (places.some(({ state }) => state === 'unreachable')) return exitCodes.unreachable;
        return isFinal ? exitCodes.ok : exitCodes.notConverged;
      }),
    );
}

function readEntity(text: string): EntityRef {
  const cut = text.indexOf('/');
  if (cut < 1)
    throw new CommandFailed(exitCodes.usage, `--entity takes type/id, not ${JSON.stringify(text)}`);
  return { type: text.slice(0, cut), id: text.slice(cut + 1) };
}

/** The events of a command, from all regions that know it. */
async function dotsOf(
  mutationId: string,
  regions: readonly RegionClient[],
): Promise<{ readonly dots: readonly string[]; readonly entity: EntityRef }> {
  const dots = new Set<string>();
  let entity: EntityRef | undefined;
  for (const region of regions) {
    try {
      const { type, id, attempts } = await region.writeStatus(mutationId);
      entity = { type, id };
      for (const { dot } of attempts) dots.add(dot);
    } catch (error) {
      const unknownHere = error instanceof RequestRejected && error.code === 'write_not_found';
      if (!unknownHere && !(error instanceof NoResponse)) throw error;
    }
  }
  if (entity !== undefined) return { dots: [...dots].toSorted(), entity };
  throw new CommandFailed(
    exitCodes.rejected,
    `${mutationId} is neither a dot such as us~1:7:42 nor the mutation id of a write that a reachable region has stored`,
  );
}

async function placeOf(
  region: RegionClient,
  dot: string,
  entity: EntityRef | undefined,
): Promise<EventPlace> {
  const place = (state: EventPlace['state'], detail = '', stamped: string | null = null): EventPlace => ({
    region: region.region,
    dot,
    state,
    detail,
    stamped,
  });
  try {
    const entry = entity === undefined ? undefined : await findInHistory(region, entity, dot);
    if (entry !== undefined) {
      return place(entry.state, entry.reason ?? '', new Date(entry.time.wallMillis).toISOString());
    }
    const parsed = parseDot(dot);
    const shard = (await readShards(region)).find((one) => one.shard === parsed?.shard);
    const { stored = 0, applied = 0 } = shard?.cursors[parsed?.dot.actor ?? ''] ?? {};
    const seq = parsed?.dot.seq ?? 0;
    if (seq > stored) return place('not here', `stored up to ${stored}`);
    if ((await readDiscarded(region)).some((one) => one.dot === dot)) return place('discarded');
    if (seq <= applied) return place('applied');
    const waiting = (await readQuarantine(region)).find((one) => one.dot === dot);
    if (waiting === undefined)
      return place('stored', 'an earlier event is not applied yet; add --entity for details');
    return place(waiting.state, waiting.reason ?? `waits for ${waiting.waitsFor ?? 'nothing'}`);
  } catch (error) {
    if (error instanceof NoResponse) return place('unreachable', error.message);
    throw error;
  }
}

const historyPage = 1_000;

async function findInHistory(
  region: RegionClient,
  entity: EntityRef,
  dot: string,
): Promise<HistoryEntry | undefined> {
  for await (const page of pagesOf((after) => region.history(entity, { after, limit: historyPage }))) {
    const found = page.entries.find((entry) => entry.dot === dot);
    if (found !== undefined) return found;
  }
  return undefined;
}

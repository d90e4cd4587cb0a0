import { boundedCounter, counter, lastWriterWins } from '@atoll/core/crdt/policies.js';
import { assert } from '@atoll/core/encoding/assert.js';
import type { Json } from '@atoll/core/encoding/json.js';
import type { EntityType, Field } from '@atoll/core/entity/entity-type.js';
import { OperatingError } from '@atoll/core/errors.js';
import type { EntityRef } from '@atoll/core/events/event.js';
import type { RegionProcess } from '@atoll/engine/region/region-process.js';
import { MemoryWorld } from '@atoll/simulation/memory-world.js';
import { strongType } from '@atoll/simulation/strong-type.js';
import { observeRegion } from './observe-region.js';

const regions = ['us', 'eu', 'ap'];
const linkMillis = 20;
/** Long enough for the first elections. */
const settledMillis = 5_000;
const options = { maxWaitMillis: 8_000 };

const eventualType = (name: string, fields: Readonly<Record<string, Field>>): [string, EntityType] => [
  name,
  {
    name,
    schemaVersion: 1,
    onDelete: 'update-wins',
    consistency: 'eventual',
    fields: new Map(Object.entries(fields)),
  },
];

const types = new Map([
  eventualType('page', { likes: { policy: counter() }, title: { policy: lastWriterWins() } }),
  eventualType('stock', { units: { policy: boundedCounter({ min: 0 }) } }),
  ['payment', strongType('payment')],
]);

/** Begins a command. The indented lines after it are what the regions did. */
const commandMark = '> ';
const outputIndent = '    ';

/**
 * Runs the commands of a transcript with three simulated regions and one shard. Returns the transcript with what the regions
 * did, each line with the simulated time since its command.
 */
export async function playTranscript(transcript: string): Promise<string> {
  let output: string[] = [];
  let beganMillis = 0;
  const world = await MemoryWorld.started({
    regions,
    types,
    shards: 1,
    linkMillis,
    observe: (region, ports) =>
      observeRegion(region, ports, (...line) => record(ports.clock.monotonicMillis(), line)),
  });
  const record = (nowMillis: number, [region, what]: readonly [string, string]): void => {
    output.push(`${outputIndent}${String(nowMillis - beganMillis).padStart(5)} ms  ${region}  ${what}`);
  };
  await world.clock.advance(settledMillis);
  const played: string[] = [];
  for (const line of transcript.split('\n')) {
    if (line.startsWith(outputIndent)) continue;
    played.push(line);
    if (!line.startsWith(commandMark)) continue;
    output = [];
    beganMillis = world.clock.monotonicMillis();
    const answer = await run(world, line.slice(commandMark.length));
    if (answer) record(world.clock.monotonicMillis(), answer);
    played.push(...output);
  }
  return played.join('\n');
}

/** Runs one command. Returns the region that answered a client, and the answer. */
async function run(world: MemoryWorld, command: string): Promise<readonly [string, string] | undefined> {
  const [first = '', ...words] = command.split(' ');
  switch (first) {
    case 'cut':
      return void world.links.isolate(words[0]!, regions);
    case 'connect':
      return void world.links.rejoin(words[0]!, regions);
    case 'wait':
      return void (await world.clock.advance(Number(words[0])));
    case 'converge':
      return void (await world.converged());
  }
  assert(regions.includes(first), `unknown command in a transcript: ${command}`);
  try {
    return [first, `answers the client: ${await world.run(request(world.region(first), words))}`];
  } catch (error) {
    if (!(error instanceof OperatingError)) throw error;
    return [first, `answers the client: ${error.code}`];
  }
}

/** Sends one request of a client, such as `set page/1 title "new"`. A last word `key=…` is the idempotency key. */
async function request(
  region: RegionProcess,
  [action = '', target = '', ...rest]: readonly string[],
): Promise<string> {
  switch (action) {
    case 'read':
    case 'strong-read': {
      const level = { kind: action === 'read' ? 'eventual' : 'strong' } as const;
      return JSON.stringify((await region.read(entityOf(target), { ...options, level })).value);
    }
    case 'conflicts': {
      const conflicts = await region.conflicts({ entity: entityOf(target), limit: 10 });
      return conflicts
        .map(
          ({ field, low, high }) =>
            `${field}: ${low.actor.split('~')[0]}:${low.seq} or ${high.actor.split('~')[0]}:${high.seq}`,
        )
        .join();
    }
    case 'lead':
      return `${(await region.handover(0, target, false)).region} leads`;
    case 'move': {
      const to = rest[0] === 'strong' ? 'strong' : 'eventual';
      const move = await region.moveType({ type: target, to, dryRun: false, isAbort: false }, options);
      return move.isDone ? `${target} is ${to}` : `${target} is being moved`;
    }
    default: {
      const [field = '', text = '', key] = rest;
      const argument = { [action === 'set' ? 'value' : 'by']: JSON.parse(text) as Json };
      const command = {
        entity: entityOf(target),
        kind: 'update' as const,
        operations: [{ field, op: action, ...argument }],
        ...(key !== undefined && { mutationId: key.replace('key=', '') }),
      };
      const { dot, replayed } = await region.submit(command, options);
      return `${replayed ? 'known already, ' : ''}version ${dot.actor.split('~')[0]}:${dot.seq}`;
    }
  }
}

function entityOf(target: string): EntityRef {
  const [type = '', id = ''] = target.split('/');
  return { type, id };
}

import { shownEverywhere } from '@atoll/client/internal';
import { formatDot } from '@atoll/core/clocks/dot.js';
import type { EntityRef } from '@atoll/core/events/event.js';
import type { Command, FieldOperation } from '@atoll/engine/ports/commands.js';
import type { RegionProcess } from '@atoll/engine/region/region-process.js';

export const wait = { maxWaitMillis: 30_000 };
export const like = { field: 'likes', op: 'increment', by: 1 } as const;
export const byTag = { index: 'byTag', where: { tags: 'kept' }, limit: 1 };

/** @param name such as `item/1` */
export function entityOf(name: string): EntityRef {
  const [type = '', id = ''] = name.split('/');
  return { type, id };
}

export function update(name: string, ...operations: readonly FieldOperation[]): Command {
  return { entity: entityOf(name), kind: 'update', operations };
}

/** Writes each field of an `item` or an `archive`. */
export function writeEachField(value: string, number: number) {
  return [
    like,
    { field: 'title', op: 'set', value: `${value} ü😀` },
    { field: 'slot', op: 'set', value },
    { field: 'views', op: 'increment', by: number },
    { field: 'tags', op: 'add', element: 'kept' },
    { field: 'tags', op: 'add', element: 'red' },
    { field: 'guests', op: 'add', element: 'ada' },
    { field: 'gift', op: 'enable' },
    { field: 'consent', op: 'enable' },
    { field: 'best', op: 'raise', value: number + 0.5 },
    { field: 'least', op: 'lower', value: -number },
    { field: 'state', op: 'advance', to: 'paid' },
    { field: 'lines', op: 'at', key: 'tea', then: { op: 'increment', by: number } },
    { field: 'body', op: 'splice', index: 0, delete: 0, insert: value },
  ] as const;
}

const opposingWrites: readonly FieldOperation[] = [
  { field: 'title', op: 'set', value: null },
  { field: 'slot', op: 'set', value: 'other' },
  { field: 'tags', op: 'remove', element: 'red' },
  { field: 'guests', op: 'remove', element: 'ada' },
  { field: 'gift', op: 'disable' },
  { field: 'consent', op: 'disable' },
  { field: 'lines', op: 'remove', key: 'tea' },
  { field: 'body', op: 'splice', index: 1, delete: 2, insert: '-' },
];

export const annotatedCommand: Command = {
  ...update('item/annotated', like),
  mutationId: 'key-of-a-client',
  domainEvent: { name: 'Placed', data: { total: 3 } },
  metadata: { source: 'shop' },
  trace: `00-${'1'.repeat(32)}-${'2'.repeat(16)}-01`,
  caller: 'shop',
  user: 'ada',
  note: 'an example',
};

export interface TwoRegions {
  readonly us: RegionProcess;
  readonly eu: RegionProcess;
  cut(): void;
  heal(): void;
}

/** Uses every policy and every kind of write. @returns the names of the entities */
export async function writeExampleData({ us, eu, cut, heal }: TwoRegions) {
  const names = new Set<string>();
  const tokens: string[] = [];
  const write = async (region: RegionProcess, command: Command) => {
    for (const { entity } of [command, ...(command.also ?? [])]) names.add(`${entity.type}/${entity.id}`);
    const outcome = await region.commands.handle(command, wait);
    tokens.push(outcome.session);
    return outcome;
  };
  const replicate = () =>
    Promise.all([us, eu].map((region) => readEntities(region, [...names], tokens.join())));

  const contested = ['item/open', 'item/resolved', 'archive/open'];
  const deleted = ['item/deleted', 'archive/deleted'];
  for (const name of [...contested, ...deleted]) await write(us, update(name, ...writeEachField('first', 1)));
  await replicate();
  cut();
  for (const name of contested) await write(us, update(name, ...writeEachField('second', 2)));
  for (const name of contested) {
    const { seen } = await eu.reader.read(entityOf(name), wait);
    await write(eu, { ...update(name, ...opposingWrites), ifMatch: [seen] });
  }
  for (const name of deleted) await write(us, update(name, like));
  for (const name of deleted) await write(eu, { ...update(name), kind: 'delete' });
  for (const region of [us, eu]) await write(region, annotatedCommand);
  for (const [to, region] of [us, eu].entries())
    await write(region, update('item/reset', { field: 'likes', op: 'reset', to }, like));
  heal();
  await replicate();
  const { seen: observed } = await eu.reader.read(entityOf('item/resolved'), wait);
  await write(eu, { ...update('item/resolved', { field: 'slot', op: 'set', value: 'agreed' }), observed });

  for (const value of ['unread', 'later'])
    await write(us, { ...update('item/unread', { field: 'title', op: 'set', value }), observed: new Map() });

  await write(us, update('shift/1', { field: 'at', op: 'set', value: '2026-05-01T02:00:00+02:00' }));

  const { session } = await write(us, update('visit/1', like));
  await write(us, { ...update('item/causal', like), session, consistency: 'causal' });
  await Promise.all([1, 2, 3].map(() => write(us, update('seat/1', like))));
  await write(us, update('item/erased', like));
  await write(us, { ...update('item/erased'), kind: 'erase', note: 'a request of the user' });

  await write(us, update('stock/1', { field: 'units', op: 'increment', by: 100 }));
  const { dot, shard } = await write(
    us,
    update('stock/1', { field: 'units', op: 'reserve', by: 3, forMillis: 600_000 }),
  );
  await write(us, update('stock/1', { field: 'units', op: 'confirm', reservation: formatDot(dot, shard) }));
  await replicate();
  await write(eu, update('stock/1', { field: 'units', op: 'spend', by: 5 }));
  await write(eu, { ...update('account/acme:1', like), also: [update('account/acme:2', like)] });
  await replicate();
  return [...names];
}

/** The value and the conflicts of each entity, by its name. */
export async function readEntities(region: RegionProcess, names: readonly string[], session?: string) {
  const entities: Record<string, unknown> = {};
  for (const name of names) {
    const { value } = await region.reader.read(entityOf(name), { ...wait, ...(session && { session }) });
    const fields = Object.entries(value ?? {}).map(([field, one]) => [field, shownEverywhere(one)]);
    const conflicts: string[] = [];
    for (const state of ['open', 'past'] as const) {
      const page = await region.conflicts.page({ ...entityOf(name), state, limit: 100 });
      conflicts.push(...page.conflicts.map(({ field }) => `${state} ${field}`));
    }
    entities[name] = { value: value ? Object.fromEntries(fields) : null, conflicts: conflicts.sort() };
  }
  return entities;
}

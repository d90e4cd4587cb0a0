import type { Command, FieldOperation } from '@atoll/engine/ports/commands.js';
import { defineAtoll, entity, type Fields } from '@atoll/schema';
import { MemoryWorld, type MemoryWorldOptions } from '../simulation/harness/memory-world.js';
import { postFields, type LargePost } from './large-posts.js';

/** Regions in memory with one shard and the type `post`. The commands go to us. */
export async function startPostWorld(options: Partial<MemoryWorldOptions> = {}, moreFields: Fields = {}) {
  const post = entity({ fields: { ...postFields, ...moreFields }, historyDays: 7 });
  const types = defineAtoll({ entities: { post } }).entityTypes;
  const world = await MemoryWorld.started({ regions: ['us'], types, shards: 1, ...options });
  const send = (id: string, operations: readonly FieldOperation[], kind: Command['kind'] = 'update') =>
    world
      .region('us')
      .commands.handle({ entity: { type: 'post', id }, kind, operations }, { maxWaitMillis: 5_000 });
  return {
    world,
    /** Does not move the clock, so several commands share a batch. */
    send,
    write: (id: string, ...operations: readonly FieldOperation[]) => world.run(send(id, operations)),
    fill: (id: string, { filling }: LargePost) =>
      world.run(Promise.all(filling.map((operations) => send(id, operations)))),
    stateLength: (id: string) => world.databases.get('us')?.entities.get(`post/${id}`)?.state.length ?? 0,
    policyOf: (field: string) => types.get('post')!.fields.get(field)!.policy,
  };
}

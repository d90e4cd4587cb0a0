import { afterAll, beforeAll } from 'vitest';
import { connectAtoll, type AtollClient } from '@atoll/client';
import { liveSchema, type LiveSchema } from '../live/live-schema.js';
import { MemoryApiServers } from '../memory-api-servers.js';

/** Runs the regions us and eu for the tests of a file. Their services use us. */
export function likeRegions(deployment = 'default') {
  const regions = { us: '', eu: '' };
  const options = { regions, nearest: 'us', connectMillis: 60_000, timeoutMillis: 60_000, direct: false };
  let servers: MemoryApiServers;
  let us: AtollClient<LiveSchema>;
  let eu: AtollClient<LiveSchema>;
  beforeAll(async () => {
    servers = await MemoryApiServers.ofDeployment(deployment, liveSchema);
    for (const region of ['us', 'eu'] as const) regions[region] = (await servers.listen(region)).base;
    us = connectAtoll(options);
    eu = connectAtoll({ ...options, nearest: 'eu' });
  });
  afterAll(async () => {
    us?.close();
    eu?.close();
    await servers?.stop();
  });
  return {
    options,
    /** The user of each write of an item. */
    async writersOf(id: string) {
      const { item } = us.session();
      if ((await item.read(id)).value === null) return [];
      return (await item.history(id)).entries.map(({ user }) => user);
    },
    /** Writes in eu, over a slow link. @returns the token, without which a read in us misses the write */
    async likeFarAway(id: string): Promise<string> {
      servers.links.delay('eu', 'us', 250);
      const session = eu.session();
      await session.item.update(id, { likes: { increment: 1 } });
      return session.token!;
    },
  };
}

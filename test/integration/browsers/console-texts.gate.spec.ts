import { afterAll, beforeAll, expect, it } from 'vitest';
import { serveConsole, type ConsoleServer } from '@atoll/cli/console/console-server.js';
import { newMutationId } from '@atoll/client';
import { awaitConvergence, createRegionClient, type RegionClient } from '@atoll/client/admin';
import { defineAtoll, entity, text } from '@atoll/schema';
import { apiServerStartMillisMax, MemoryApiServers } from '../../api/memory-api-servers.js';
import { ConsoleBrowser, violations } from './console-browser.js';

const schema = defineAtoll({ entities: { note: entity({ fields: { body: text() } }) } });
const saved = { us: 'Take 25 mg\ndaily', eu: 'Take 10 g\ndaily' };

let memory: MemoryApiServers;
let server: ConsoleServer;
let clients: readonly RegionClient[];
const browser = new ConsoleBrowser();
beforeAll(async () => {
  memory = await MemoryApiServers.started([], { us: schema, eu: schema });
  const regions = await Promise.all(
    ['us', 'eu'].map(async (region) => ({ region, url: (await memory.listen(region)).base })),
  );
  clients = regions.map((region) => createRegionClient(region));
  server = await serveConsole({ port: 0, regions });
}, apiServerStartMillisMax);
afterAll(async () => {
  await browser.close();
  for (const client of clients) client.close();
  await server?.close();
  await memory?.stop();
});

it.for(['us', 'eu'] as const)(
  'shows both saved texts, restores that of %s, and then the other',
  async (first, context) => {
    const note = { type: 'note', id: first };
    const save = (client: RegionClient, value: string, observed?: string) =>
      client.change(
        note,
        { operations: [{ field: 'body', op: 'set', value }], observed },
        { mutationId: newMutationId(client.region), ...(observed === undefined && { ifNoneMatch: '*' }) },
      );
    const { version } = await save(clients[0]!, 'Take 10 mg\ndaily');
    await awaitConvergence(clients, 30_000);
    memory.cut();
    for (const client of clients) await save(client, saved[client.region as typeof first], version);
    memory.heal();
    await awaitConvergence(clients, 30_000);

    const page = await browser.open(context);
    await page.goto(`${server.url.replace(/\/$/, '')}/conflicts?type=note&id=${first}&field=body`);
    await page.getByText('readers get a merge of these texts').waitFor();
    await page
      .getByRole('region', { name: /Take 25 g/ })
      .getByRole('button', { name: 'Keep the merge' })
      .waitFor();
    expect(await violations(page)).toEqual([]);
    for (const region of first === 'us' ? (['us', 'eu'] as const) : (['eu', 'us'] as const)) {
      await page.getByRole('button', { name: new RegExp(`^Keep .*${saved[region].split('\n')[0]}`) }).click();
      await page.getByText(new RegExp(`^Decided: .*${saved[region].split('\n')[0]}`)).waitFor();
      await awaitConvergence(clients, 30_000);
      for (const client of clients)
        expect(await client.read(note)).toMatchObject({ value: { body: saved[region] }, conflicts: [] });
    }
    expect(browser.errors).toEqual([]);
  },
);

import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { parse } from 'yaml';
import { createRegionClient } from '@atoll/client/admin';
import { tokenList } from '@atoll/region/config/access-settings.js';
import { repositoryRoot } from '../../paths.js';
import { sendRequest } from '../http-client.js';
import { MemoryApiServers } from '../memory-api-servers.js';

const ofBoard = (path: string): string => join(repositoryRoot, 'examples', 'board', path);

it('the service of the board works with the permissions of its README, and the history names its users', async ({
  onTestFinished,
}) => {
  const [, entry = ''] = /`(\{ name: board.*?)`/.exec(await readFile(ofBoard('README.md'), 'utf8')) ?? [];
  const token = 'the-token-of-the-board-service';
  const tokens = tokenList.parse([{ ...parse(entry), token }]);
  expect(tokens).toMatchObject([{ role: 'write' }]);
  // The example is not part of this project of the compiler.
  const { default: schema } = await import(ofBoard('atoll.config.ts'));
  const { startService } = await import(ofBoard('service/start-service.ts'));
  const servers = await MemoryApiServers.started(tokens, { us: schema, eu: schema });
  onTestFinished(() => servers.stop());
  const { base } = await servers.listen('us');
  const region = createRegionClient({ region: 'us', url: base, token });
  onTestFinished(() => region.close());
  const service = await startService(0, { nearest: 'us', regions: { us: base }, token });
  onTestFinished(() => service.close());
  const post = async (url: string, user: string, body = {}, status = 201): Promise<void> => {
    const headers = { authorization: `Bearer ${user}` };
    const response = await sendRequest(await service.getUrl(), { url, headers, body: JSON.stringify(body) });
    expect(response).toMatchObject({ status });
  };
  const card = { type: 'card', id: 'acme:1' };
  const writers = async () =>
    (await region.history(card, {})).entries.map(({ caller, user }) => `${caller} for ${user}`);

  const operations = [{ field: 'cardsLeft', op: 'increment', by: 10 }];
  await region.change({ type: 'team', id: 'acme' }, { operations }, { mutationId: 'quota' });
  const newCard = { id: card.id, board: 'acme:launch', column: 'To do', rank: 1, title: 'A' };
  await post('/cards', 'bob', newCard);
  await post('/cards', 'bob', newCard, 412);
  await post('/cards', 'bob', { ...newCard, id: 'acme:2', title: 'A'.repeat(101) }, 422);
  await post('/cards', 'bob', { ...newCard, id: 'acme:'.padEnd(2_000, 'a') }, 400);
  await post('/cards', 'bob', { ...newCard, id: 'acme:\0' }, 422);
  const team = await region.read({ type: 'team', id: 'acme' });
  expect(team.value, 'a rejected card uses no quota').toMatchObject({ cardsLeft: { value: 9 } });
  await post('/cards/acme:1/delete', 'cleo');
  await post('/cards/acme:1/restore', 'ada');
  expect(await writers()).toEqual(['board for ada', 'board for cleo', 'board for bob']);
  await post('/cards/acme:1/delete', 'bob');
  await post('/cards/acme:1/erase', 'ada');
  expect((await writers())[0]).toBe('board for ada');
  expect((await region.read(card)).value).toBeNull();
});

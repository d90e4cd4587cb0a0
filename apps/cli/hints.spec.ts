import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { defineAtoll, entity, lastWriterWins } from '@atoll/schema';
import { apiServerStartMillisMax, MemoryApiServers } from '@atoll/test/api/memory-api-servers.js';
import { buildCli } from './cli.js';

let servers: MemoryApiServers;
let endpoint: readonly string[];

beforeAll(async () => {
  const note = entity({ fields: { text: lastWriterWins(z.string()) } });
  const schema = defineAtoll({ entities: { note } });
  servers = await MemoryApiServers.started([], { us: schema, eu: schema });
  endpoint = ['--endpoint', `us=${(await servers.listen('us')).base}`];
}, apiServerStartMillisMax);
afterAll(() => servers?.stop(), apiServerStartMillisMax);

async function atoll(...args: readonly string[]): Promise<string> {
  let printed = '';
  const write = (text: string): void => void (printed += text);
  const context = {
    streams: { out: write, err: write },
    signalExitCode: () => undefined,
    onExit: () => undefined,
  };
  await buildCli(context, { name: 'pnpm exec atoll' }).parseAsync(args, { from: 'user' });
  return printed;
}

it("spells the commands in errors and in a region's status as the CLI was called", async () => {
  expect(await atoll('clear', 'note', 'typo', ...endpoint)).toMatch(/^error: .*; pnpm exec atoll clear note/);
  expect(await atoll('escrow', 'drain', '--region', 'us', '--to', 'eu', '--apply', ...endpoint)).toContain(
    'pnpm exec atoll escrow resume',
  );
  const status = await atoll('status', ...endpoint);
  expect(status).toContain('pnpm exec atoll escrow resume');
  expect(status).not.toMatch(/(?<!pnpm exec )atoll /);
});

it('prints data that looks like a command unchanged', async () => {
  await atoll('change', 'note', '1', '--set', 'text=run atoll status', ...endpoint);
  expect(await atoll('get', 'note', '1', ...endpoint)).toContain('"run atoll status"');
  expect(await atoll('export', 'note', ...endpoint)).toContain('"run atoll status"');
});

it('quotes each path in the commands that `init` prints', async () => {
  const dir = mkdtempSync(join(tmpdir(), 'my atoll dev '));
  onTestFinished(() => rmSync(dir, { recursive: true }));
  const printed = (await atoll('init', '--dir', dir, '--regions', 'us,eu')).replaceAll(dir, 'DIR');
  expect(printed).toMatch(/ pnpm exec atoll status --settings ['"]DIR.operator\.yaml['"]/);
  expect(printed).not.toMatch(/--(dir|out|settings) (?!['"]DIR)/);
});

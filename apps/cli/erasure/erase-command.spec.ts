import { expect, it, onTestFinished } from 'vitest';
import { defineAtoll, entity, lastWriterWins } from '@atoll/schema';
import { MemoryApiServers, apiServerStartMillisMax } from '@atoll/test/api/memory-api-servers.js';
import { buildCli } from '../cli.js';
import { exitCodes } from '../terminal/exit.js';

const types = defineAtoll({ entities: { customer: entity({ fields: { name: lastWriterWins() } }) } });

it(
  'erases only with --apply, and shows the erasure in each region',
  { timeout: 2 * apiServerStartMillisMax },
  async () => {
    const servers = await MemoryApiServers.started([], { us: types, eu: types });
    onTestFinished(() => servers.stop());
    const target = [
      '--endpoint',
      `us=${(await servers.listen('us')).base}`,
      `eu=${(await servers.listen('eu')).base}`,
    ];
    const atoll = async (command: string, ...flags: string[]) => {
      const result = { code: -1, out: '' };
      const print = (text: string): void => void (result.out += text);
      const cli = buildCli({
        streams: { out: print, err: print },
        signalExitCode: () => undefined,
        onExit: (code) => (result.code = code),
      });
      await cli.parseAsync([command, 'customer', '42', ...flags, ...target], { from: 'user' });
      return result;
    };
    const erase = (...flags: string[]) => atoll('erase', ...flags);
    await atoll('change', '--set', 'name=Maria', '--region', 'us');
    expect((await atoll('history')).out).not.toContain('compacted');
    expect((await erase('--apply')).out).toContain('give --reason');
    expect((await erase('--reason', 'ticket 17')).code).toBe(exitCodes.ok);
    expect((await erase('--status')).code).toBe(exitCodes.notConverged);
    expect((await erase('--reason', 'ticket 17', '--apply')).out).toContain('erased as us');
    await expect.poll(async () => (await erase('--status')).code).toBe(exitCodes.ok);
    expect((await erase('--status')).out).toMatch(
      /ticket 17\n +us: applied at \S+ the events are still stored\n +eu: applied/,
    );
    const [, erasedAt] = / at (\S+): ticket 17/.exec((await erase('--status')).out) ?? [];
    expect((await atoll('history')).out).toContain(`events up to ${erasedAt} may be missing`);
    target.pop();
    const withoutEu = { code: exitCodes.notConverged, out: expect.stringContaining('eu: not asked') };
    expect(await erase('--status')).toEqual(withoutEu);
  },
);

import { fileURLToPath } from 'node:url';
import { describe, expect, it } from 'vitest';
import { portBaseDefault as portBaseOfDevstack } from '@atoll/devstack/ports.js';
import { portBaseDefault } from './commands/running-stack.js';
import { buildCli } from './cli.js';
import { renderCliReference } from './cli-reference.js';
import { commandNames } from './terminal/spelling.js';

const printed = { out: '', err: '' };
const cli = buildCli({
  streams: { out: (text) => (printed.out += text), err: (text) => (printed.err += text) },
  signalExitCode: () => undefined,
  onExit: () => undefined,
});

describe('the atoll CLI', () => {
  it('is described command by command in docs/reference/cli.md', async () => {
    const path = fileURLToPath(new URL('../../docs/reference/cli.md', import.meta.url));
    await expect(renderCliReference(cli)).toMatchFileSnapshot(path);
  });

  it('recognises each of its commands in a hint', () => {
    expect(commandNames).toEqual(cli.commands.map((command) => command.name()));
  });

  it('looks for a development stack where the package devstack starts it', () => {
    expect(portBaseDefault).toBe(portBaseOfDevstack);
  });
});

describe('a command that fails', () => {
  it.each([
    [undefined, 2, /an endpoint must be region=url/],
    [130, 130, /^$/],
  ])('after the signal exit code %s ends with %i', async (signalExitCode, wanted, message) => {
    let code: number | undefined;
    let err = '';
    const atoll = buildCli({
      streams: { out: () => undefined, err: (text) => (err += text) },
      signalExitCode: () => signalExitCode,
      onExit: (exitCode) => (code = exitCode),
    });
    await atoll.parseAsync(['status', '--endpoint', 'nowhere'], { from: 'user' });
    expect([code, err]).toEqual([wanted, expect.stringMatching(message)]);
  });
});

describe('a command line that is wrong', () => {
  it.each([['fly'], ['status', '--loud'], ['get', 'cart'], ['handover', 'x', '--to', 'eu']])(
    'is reported on standard error: %s %s',
    async (...args) => {
      printed.err = '';
      await expect(cli.parseAsync(args, { from: 'user' })).rejects.toMatchObject({ exitCode: 1 });
      expect(printed.err).toMatch(/^error: /);
    },
  );
});

import { existsSync, mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { beforeEach, expect, it, onTestFinished, vi } from 'vitest';
import { call, serveCalls } from './control-calls.js';
import { findStack, writeDescriptor } from './control.js';
import { reservePorts, type Reservation } from './reserve-ports.js';
import { makeStackDirectory } from './stack-directories.js';

beforeEach(() => {
  const temporary = mkdtempSync(join(tmpdir(), 'atoll ports '));
  for (const name of ['TMPDIR', 'LOCALAPPDATA']) vi.stubEnv(name, temporary);
  return () => {
    vi.unstubAllEnvs();
    rmSync(temporary, { recursive: true });
  };
});

async function reserve(portBase = 0): Promise<Reservation> {
  const reservation = await reservePorts({ regions: ['us'], portBase });
  onTestFinished(reservation.release);
  return reservation;
}

it.each([-299, 0, 299])('rejects a block that begins %i ports from a reserved one', async (distance) => {
  const { base } = (await reserve()).ports;
  await expect(reserve(base + distance)).rejects.toThrow(
    `another development stack uses the ports ${base} to`,
  );
});

it('rejects the block of a stack whose directory it cannot see, as that of another user', async () => {
  const { ports, directory } = await reserve();
  rmSync(directory, { recursive: true });
  await expect(reserve(ports.base)).rejects.toMatchObject({ code: 'port_in_use' });
});

it('does not find a killed stack, and the next one removes its files', async () => {
  const { ports, directory, controlToken } = await reserve();
  const logDirectory = join(directory, 'logs');
  mkdirSync(logDirectory);
  const descriptor = {
    hasServers: false,
    portBase: ports.base,
    controlToken,
    runDirectory: directory,
    logDirectory,
    regions: [],
  };
  writeDescriptor(directory, { ...descriptor, pid: process.pid });
  expect((await findStack(ports.base)).descriptor).toMatchObject(descriptor);
  writeDescriptor(directory, { ...descriptor, pid: 2 ** 30 });
  await expect(findStack(ports.base)).rejects.toThrow('no development stack is running');
  await makeStackDirectory(ports.base);
  expect(existsSync(directory)).toBe(false);
});

it("executes a call only with the stack's own token", async () => {
  const [own, other] = [await reserve(), await reserve()];
  const access = { portBase: own.ports.base, controlToken: own.controlToken };
  const executed: string[] = [];
  const close = await serveCalls(access, 'regions', async ({ method }) => executed.push(method));
  onTestFinished(close);
  for (const controlToken of ['', own.controlToken.slice(0, -1), other.controlToken]) {
    await expect(call({ ...access, controlToken }, 'regions', { method: 'wrong', args: [] })).rejects.toThrow(
      'token',
    );
  }
  await call(access, 'regions', { method: 'right', args: [] });
  expect(executed).toEqual(['right']);
});

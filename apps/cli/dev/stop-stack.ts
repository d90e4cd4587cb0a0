import { setTimeout as sleep } from 'node:timers/promises';
import { stopOwner } from '@atoll/devstack/control.js';
import { findRunningStack } from '../commands/running-stack.js';
import { CommandFailed, exitCodes } from '../terminal/exit.js';
import type { Output } from '../terminal/output.js';

const stopMillisMax = 30_000;

/**
 * `atoll dev stop`: ends the process that runs the development stack, and with it all servers.
 *
 * @throws CommandFailed `unreachable` if there is no stack, `notConverged` if it does not end in time
 */
export async function stopStack(portBase: number, output: Output): Promise<number> {
  const stack = await findRunningStack(portBase);
  const { pid } = stack.descriptor;
  const outcome = await Promise.race([stopOwner(stack), sleep(stopMillisMax, 'late', { ref: false })]);
  if (outcome === 'late') {
    const message = `process ${pid} is still running after ${stopMillisMax / 1000} s; kill it, which also ends its regions and servers`;
    throw new CommandFailed(exitCodes.notConverged, message);
  }
  output.answer({ stopped: pid }, () => output.say(`process ${pid} and its servers have stopped`));
  return exitCodes.ok;
}

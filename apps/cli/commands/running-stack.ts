import type { RunningStack } from '@atoll/devstack/dev-stack.js';
import { CommandFailed, exitCodes } from '../terminal/exit.js';

/** The first port of a development stack where none is given. The package devstack has the same default. */
export const portBaseDefault = 7400;

/**
 * The development stack that runs on this machine.
 *
 * @throws CommandFailed `unreachable` if there is none
 */
export async function findRunningStack(portBase = portBaseDefault): Promise<RunningStack> {
  // Loaded on demand: commands for deployed regions do not need it.
  const [{ findStack }, { DevStackError }] = await Promise.all([
    import('@atoll/devstack/control.js'),
    import('@atoll/devstack/errors.js'),
  ]);
  try {
    return await findStack(portBase);
  } catch (error) {
    if (!(error instanceof DevStackError) || error.code !== 'not_found') throw error;
    throw new CommandFailed(
      exitCodes.unreachable,
      `no development stack is running on this machine with port base ${portBase}. ` +
        'Start one with `atoll dev`, or name deployed regions with --endpoint',
      { cause: error },
    );
  }
}

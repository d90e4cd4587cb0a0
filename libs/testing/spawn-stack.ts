import { spawn } from 'node:child_process';
import { once } from 'node:events';
import type { Socket } from 'node:net';
import { createInterface } from 'node:readline';
import type { Readable } from 'node:stream';
import { parseJson } from '@atoll/core/encoding/parse-json.js';
import { findStack } from '@atoll/devstack/control.js';
import type { RunningStack } from '@atoll/devstack/dev-stack.js';
import type { Program } from './programs.js';
import { RecentLines, StartFailed } from './regions.js';

/**
 * Starts a program that runs a development stack until its standard input ends. So it ends with this process,
 * even after SIGKILL.
 *
 * @throws StartFailed
 */
export async function spawnStack(
  { file, args, env }: Program,
  onProgress: (line: string) => void,
): Promise<{ readonly stack: RunningStack; readonly stop: () => Promise<void> }> {
  const child = spawn(file, args, { env, stdio: ['pipe', 'pipe', 'pipe'], windowsHide: true });
  const exited = once(child, 'exit');
  const lines = new RecentLines();
  createInterface({ input: child.stderr }).on('line', (line) => {
    onProgress(line);
    lines.add(line);
  });
  const stack = await findStack(await readPortBase(child.stdout, lines));
  let isStopping = false;
  // The test itself sees only that the regions do not respond.
  child.once('close', () => {
    if (!isStopping) process.stderr.write(`the regions of the test have ended:\n${String(lines)}\n`);
  });
  // Until `stop`, the program does not keep this process running.
  child.unref();
  for (const stream of [child.stdin, child.stderr] as unknown as Socket[]) stream.unref();
  return {
    stack,
    async stop() {
      isStopping = true;
      child.ref();
      child.stdin.end();
      await exited;
    },
  };
}

/** The program prints one document: the addresses when all is ready, or the error before it exits. */
async function readPortBase(output: Readable, lines: RecentLines): Promise<number> {
  let text = '';
  for await (const chunk of output.setEncoding('utf8')) {
    text += chunk as string;
    if (text.endsWith('\n}\n')) break;
  }
  const { portBase, error } = (text === '' ? {} : parseJson(text)) as {
    readonly portBase?: number;
    readonly error?: { readonly message: string };
  };
  if (portBase !== undefined) return portBase;
  throw new StartFailed(error?.message ?? String(lines));
}

import { readdirSync, readFileSync } from 'node:fs';
import { cpus, loadavg, release, totalmem, type } from 'node:os';

export interface Machine {
  readonly processor: string;
  readonly cores: number;
  readonly memoryGib: number;
  readonly system: string;
  readonly distribution: string;
  readonly node: string;
}

export function describeMachine(): Machine {
  const processors = cpus();
  return {
    processor: processors[0]?.model.trim() ?? 'unknown',
    cores: processors.length,
    memoryGib: Math.round(totalmem() / 2 ** 30),
    // Without the suffix of the release, which can name the host.
    system: `${type()} ${/^\d+(\.\d+)*/.exec(release())?.[0] ?? ''}`.trim(),
    distribution: /^PRETTY_NAME="?([^"\n]*)/m.exec(readText('/etc/os-release'))?.[1] ?? 'unknown',
    node: process.version,
  };
}

/** Average number of runnable processes over the last minute. */
export function loadAverage(): number {
  return Math.round((loadavg()[0] ?? 0) * 100) / 100;
}

/** Microseconds per tick in `/proc`. Linux fixes it for programs at 100 ticks per second. */
const tickMicros = 10_000;

/** The times of all cores together, in ticks; empty without `/proc`. */
function machineTicks(): readonly string[] {
  return (readText('/proc/stat').split('\n')[0] ?? '').split(/\s+/).slice(1);
}

/** CPU time in microseconds that the machine has used since it started; `undefined` without `/proc`. */
export function machineCpuMicros(): number | undefined {
  const [user, nice, system, , , irq, softIrq] = machineTicks();
  if (user === undefined) return undefined;
  return [user, nice, system, irq, softIrq].reduce((sum, ticks) => sum + Number(ticks ?? 0), 0) * tickMicros;
}

/**
 * Starts to measure steal time: the time in which a virtual machine waits for a core of its host.
 *
 * @returns a function that gives the share of all cores' time since then, from 0 to 1; NaN without `/proc`
 */
export function watchStealTime(): () => number {
  const stolenMicros = (): number => Number(machineTicks()[7]) * tickMicros;
  const [began, before] = [performance.now(), stolenMicros()];
  return () => (stolenMicros() - before) / ((performance.now() - began) * 1000 * cpus().length);
}

/**
 * CPU time in microseconds that the processes and all their descendants have used; `undefined` if none of
 * them is known.
 */
export function treeCpuMicros(roots: readonly (number | undefined)[]): number | undefined {
  const processes = new Map<number, { readonly parent: number; readonly micros: number }>();
  for (const name of processNames()) {
    const text = readText(`/proc/${name}/stat`);
    // The command in parentheses can contain anything. Behind it: state, parent, and from the 12th field on
    // four times.
    const fields = text.slice(text.lastIndexOf(')') + 2).split(' ');
    const ticks = fields.slice(11, 15).reduce((sum, field) => sum + Number(field), 0);
    if (text !== '') processes.set(Number(name), { parent: Number(fields[1]), micros: ticks * tickMicros });
  }
  const belongs = (pid: number): boolean => {
    for (let at: number | undefined = pid; at !== undefined; at = processes.get(at)?.parent)
      if (roots.includes(at)) return true;
    return false;
  };
  if (!roots.some((pid) => pid !== undefined && processes.has(pid))) return undefined;
  return [...processes].reduce((sum, [pid, { micros }]) => sum + (belongs(pid) ? micros : 0), 0);
}

/** Bytes that a process has read and written, also on sockets; NaN without `/proc`. */
export function ioBytes(pid: number): number {
  const [, read, written] = /rchar: (\d+)\nwchar: (\d+)/.exec(readText(`/proc/${pid}/io`)) ?? [];
  return Number(read) + Number(written);
}

function processNames(): readonly string[] {
  try {
    return readdirSync('/proc').filter((name) => /^\d+$/.test(name));
  } catch {
    return [];
  }
}

/** The text of a file, or '' if it cannot be read: other systems have no `/proc`, and processes end. */
function readText(path: string): string {
  try {
    return readFileSync(path, 'utf8');
  } catch {
    return '';
  }
}

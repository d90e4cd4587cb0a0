import { availableParallelism, cpus } from 'node:os';

/** How busy the machine was, with all its programs. */
export interface CpuUse {
  readonly cores: number;
  /** Fewer than `cores` in a container with a CPU limit. */
  readonly usableCores: number;
  readonly busyPercent: number;
}

/** Returns a function that gives the use since this call, or `null` if the system reports no CPU times. */
export function measureCpuUse(): () => CpuUse | null {
  const before = readCpuTimes();
  return () => {
    const { cores, busyMillis, idleMillis } = readCpuTimes();
    const busy = busyMillis - before.busyMillis;
    const total = busy + idleMillis - before.idleMillis;
    return total > 0
      ? { cores, usableCores: availableParallelism(), busyPercent: Math.round((100 * busy) / total) }
      : null;
  };
}

function readCpuTimes() {
  const times = cpus().map((core) => core.times);
  return {
    cores: times.length,
    busyMillis: times.reduce((sum, { user, nice, sys }) => sum + user + nice + sys, 0),
    idleMillis: times.reduce((sum, { idle }) => sum + idle, 0),
  };
}

export function describeCpuUse({ cores, usableCores, busyPercent }: CpuUse): string {
  const limit = usableCores < cores ? `, and the tour may use only ${usableCores}` : '';
  return `the machine's ${cores === 1 ? 'core was' : `${cores} cores were`} ${busyPercent}% busy${limit}`;
}

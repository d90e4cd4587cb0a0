import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, createWriteStream, openSync, readFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { createInterface } from 'node:readline';
import { parseJson } from '@atoll/core/encoding/parse-json.js';
import { DevStackError } from '../errors.js';
import { regionEnvironment, type ProcessPorts, type RegionProcessSettings } from './region-environment.js';

/** The addresses of a region process. They stay the same when it is started again. */
export interface RegionAddress {
  readonly region: string;
  /** Region and number of the process in it, from 1: `us-1`. */
  readonly name: string;
  readonly httpUrl: string;
  readonly grpcAddress: string;
  /** `host:port` at which a debugger can attach, if the region is inspected. */
  readonly inspector?: string | undefined;
}

/** A running region process, a child of this process. */
export interface RegionProcess extends RegionAddress, ServiceProcess {}

/** A child of this process that runs the region service. */
export interface ServiceProcess {
  readonly pid: number;
  readonly logFile: string;
  isRunning(): boolean;
  /** The exit code or signal and the end of the log, if the process has exited with an error or has crashed. */
  failure(): string | undefined;
  signal(name: NodeJS.Signals): void;
  /** Sends SIGKILL, and waits until the process has ended. */
  kill(): Promise<void>;
  /** Resolves when the process has exited. */
  readonly ended: Promise<void>;
  /** Sends SIGTERM, and SIGKILL if the process still runs after `graceMillis`. */
  stop(graceMillis: number): Promise<void>;
}

export function regionAddress(region: string, name: string, ports: ProcessPorts): RegionAddress {
  const host = '127.0.0.1';
  return { region, name, httpUrl: `http://${host}:${ports.http}`, grpcAddress: `${host}:${ports.grpc}` };
}

export interface RegionProcessOptions extends RegionProcessSettings, ProgramOptions {}

interface ServiceProcessOptions extends ProgramOptions {
  /** The run directory of the stack. By that, the clean-up finds the process if this process is killed. */
  readonly cwd: string;
  readonly environment: Readonly<Record<string, string>>;
  readonly nodeOptions?: readonly string[];
  /** Gives the process a standard input, which ends with this process. */
  readonly hasInput?: boolean;
}

interface ProgramOptions {
  readonly name: string;
  /** Path of the compiled region service. */
  readonly program: string;
  /**
   * Whether `program` runs the region as its child. It then gets `--inspect` as an argument, signals go to its whole process
   * group, and its output also goes to the standard error of this process.
   */
  readonly isSupervisor?: boolean;
  readonly logFile: string;
  /** The time in which the process must become ready, or `undefined` for no limit. */
  readonly readyMillisMax: number | undefined;
  /** `host:port` at which the process listens for a debugger. */
  readonly inspector?: string | undefined;
  /** Does not wait until the process is ready. For a process that may never become ready. */
  readonly returnsAtOnce?: boolean;
}

/**
 * Starts a region process and waits until it reports that it is ready.
 *
 * @throws DevStackError `start_failed`
 */
export async function startRegionProcess(options: RegionProcessOptions): Promise<RegionProcess> {
  const cwd = dirname(options.stack.descriptor.controlSocket);
  const started = await startServiceProcess({ ...options, cwd, environment: regionEnvironment(options) });
  return { ...regionAddress(options.region, options.name, options.ports), ...started };
}

/**
 * Starts a program of the region service, and waits until it reports that it is ready.
 *
 * @throws DevStackError `start_failed` with the end of the process's log
 */
export async function startServiceProcess(options: ServiceProcessOptions): Promise<ServiceProcess> {
  const inspection = options.inspector === undefined ? [] : [`--inspect=${options.inspector}`];
  const nodeOptions = [...(options.nodeOptions ?? []), ...inspection];
  const log = openSync(options.logFile, 'a', 0o600);
  const { program, isSupervisor = false } = options;
  const args = isSupervisor ? [program, ...nodeOptions] : [...nodeOptions, program];
  const child = spawn(process.execPath, args, {
    cwd: options.cwd,
    detached: true, // Ctrl-C in the terminal reaches only the parent, which stops its children in order
    stdio: [options.hasInput === true ? 'pipe' : 'ignore', 'pipe', isSupervisor ? 'pipe' : log],
    env: { ...inheritedEnvironment(), ...options.environment },
  });
  closeSync(log);
  child.stderr?.pipe(createWriteStream(options.logFile, { flags: 'a' }));
  child.stderr?.pipe(process.stderr);
  const signal = (name: NodeJS.Signals): void =>
    void (isSupervisor ? signalGroup(child, name) : child.kill(name));
  const ended = once(child, 'exit').then(
    () => undefined,
    () => undefined,
  );
  if (options.returnsAtOnce !== true) await waitUntilReady(child, ended, options);
  const isRunning = (): boolean => child.exitCode === null && child.signalCode === null;
  return {
    pid: child.pid ?? 0,
    logFile: options.logFile,
    isRunning,
    failure() {
      const cause = causeOfFailure(child);
      return cause && `${cause}. The end of its log:\n${endOfLog(options.logFile)}`;
    },
    ended,
    signal,
    async kill() {
      signal('SIGKILL');
      await ended;
    },
    async stop(graceMillis) {
      if (!isRunning()) return;
      signal('SIGTERM');
      signal('SIGCONT'); // a paused process handles no signal
      const timer = setTimeout(() => signal('SIGKILL'), graceMillis);
      await ended;
      clearTimeout(timer);
    },
  };
}

function signalGroup({ pid, exitCode, signalCode }: ChildProcess, name: NodeJS.Signals): void {
  // After the exit, the id can belong to another group.
  if (pid === undefined || exitCode !== null || signalCode !== null) return;
  try {
    process.kill(-pid, name);
  } catch {
    // The group has just ended.
  }
}

/** A stack sends these itself. Any other signal is a crash: Node ends with SIGABRT when its heap is full. */
const stopSignals: readonly NodeJS.Signals[] = ['SIGTERM', 'SIGKILL'];

function causeOfFailure({ exitCode, signalCode }: ChildProcess): string | undefined {
  if (signalCode !== null) return stopSignals.includes(signalCode) ? undefined : `signal ${signalCode}`;
  return exitCode === null || exitCode === 0 ? undefined : `exit code ${exitCode}`;
}

/**
 * The environment for a region process. It leaves out Atoll's own variables, and NODE_OPTIONS: two processes cannot share
 * an inspector port.
 */
function inheritedEnvironment(): NodeJS.ProcessEnv {
  const entries = Object.entries(process.env).filter(
    ([name]) => !name.startsWith('ATOLL_') && name !== 'NODE_OPTIONS' && !name.startsWith('VITEST'),
  );
  return { ...Object.fromEntries(entries), NODE_ENV: 'production' };
}

async function waitUntilReady(
  child: ChildProcess,
  ended: Promise<void>,
  options: ProgramOptions,
): Promise<void> {
  const { promise: ready, resolve } = Promise.withResolvers<'ready'>();
  if (child.stdout) {
    createInterface({ input: child.stdout }).on('line', (line) => {
      if (isReadyLine(line)) resolve('ready');
      if (options.isSupervisor === true) process.stderr.write(`${line}\n`);
    });
  }
  const { readyMillisMax } = options;
  const { promise: late, resolve: giveUp } = Promise.withResolvers<string>();
  if (readyMillisMax !== undefined) {
    setTimeout(giveUp, readyMillisMax, `was not ready after ${Math.round(readyMillisMax / 1000)} s`).unref();
  }
  const outcome = await Promise.race([ready, late, ended.then(() => 'exited while starting')]);
  if (outcome === 'ready') return;
  child.kill('SIGKILL');
  await ended;
  throw new DevStackError(
    'start_failed',
    `region process ${options.name} ${outcome}. The end of its log:\n${endOfLog(options.logFile)}`,
  );
}

function endOfLog(logFile: string): string {
  return readFileSync(logFile, 'utf8').trim().split('\n').slice(-15).join('\n');
}

function isReadyLine(line: string): boolean {
  if (!line.startsWith('{')) return false;
  try {
    return (parseJson(line) as { ready?: unknown }).ready === true;
  } catch {
    return false;
  }
}

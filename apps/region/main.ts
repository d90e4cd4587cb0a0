import { enableCompileCache, flushCompileCache } from 'node:module';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { createJsonLog, type Log } from '@atoll/adapters/metrics/json-log.js';
import { missingCollectorOptions } from './config/collector-options.js';
import { givenNodeOptions, heapOptions, memoryBounds } from './config/process-memory.js';
import { readSettings } from './config/read-settings.js';
import { SettingsError, type Settings } from './config/settings.js';
import { threadPoolSize, threadPoolSizeMin } from './config/thread-pool.js';
import { exitNow, exitWhenWritten } from './exit-when-written.js';
import { replaceLookups } from './host-lookups.js';
import { nameSourcesInStacks } from './name-sources-in-stacks.js';
import { exitOnUnexpectedError, packageVersion } from './program.js';
import type { RunningRegion } from './start-region.js';

/** With the default delay before it, a stop ends within the 10 s after which Docker kills a process. */
const stopMillisMax = 4_500;
const readyPollMillis = 25;
const reloadMillis = 10_000;
/** Enough for responses that are being sent. */
const restartMillisMax = 500;

/**
 * Errors that an operator can correct. They are shown without a stack. Names, because their modules are
 * loaded later.
 */
const operatorErrors: ReadonlySet<string> = new Set([
  SettingsError.name,
  'DatabaseRejected',
  'PartitionMismatch',
  'LogUnavailable',
]);

function exitWith(message: string): Promise<never> {
  process.stderr.write(`${message}\n`);
  return exitWhenWritten(1);
}

/** @throws SettingsError for other arguments than `--settings FILE` */
function settingsFile(): string | undefined {
  try {
    return parseArgs({ options: { settings: { type: 'string' } } }).values.settings;
  } catch (error) {
    throw new SettingsError(`${(error as Error).message}; the only option is --settings FILE`);
  }
}

async function run(): Promise<void> {
  const settings = await readSettings(process.env, settingsFile());
  tuneProcess(settings);
  replaceLookups();
  const log = createJsonLog({
    level: settings.logLevel,
    common: { region: settings.region, pid: process.pid },
    write: (line) => void process.stderr.write(line),
    now: () => new Date(),
  });
  exitOnUnexpectedError(log);
  const { stopped, hurried } = stopSignals();
  // Beside the code, not in the shared temporary directory: a user who can write to the cache can change the
  // program.
  enableCompileCache(join(import.meta.dirname, 'compile-cache'));
  // Loading takes half a second, so the settings are checked first.
  const { startRegion } = await import('./start-region.js');
  const starting = startRegion(settings, log, packageVersion());
  keepSecretsCurrent(starting);
  const region = await Promise.race([starting, stopped]);
  if (region === undefined) return exitWhenWritten(0);
  let wasReady = false;
  void announceWhenReady(region, settings, log).then(() => (wasReady = true));
  const restartReason = await Promise.race([region.restartReason, stopped]);
  if (restartReason !== undefined) await startAgain(region, restartReason, log);
  region.health.announceStop();
  const delaySeconds = wasReady ? settings.stopDelaySeconds : 0;
  log('info', 'stopping', { delaySeconds });
  // Load balancers send requests until they notice that the process is not ready.
  await Promise.race([pause(delaySeconds * 1000), hurried]);
  await stopInTime(region, log);
}

/** `stopped` resolves at SIGTERM or SIGINT. `hurried` resolves at SIGINT, which users send with Ctrl-C. */
function stopSignals(): Readonly<Record<'stopped' | 'hurried', Promise<void>>> {
  const [stop, hurry] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  process.once('SIGINT', () => hurry.resolve());
  process.on('SIGTERM', () => stop.resolve());
  return { stopped: Promise.race([stop.promise, hurry.promise]), hurried: hurry.promise };
}

/**
 * Replaces this process by a new one with the same id. Work in progress for the earlier database can never
 * end, so nothing of this process is kept.
 */
async function startAgain(region: RunningRegion, reason: string, log: Log): Promise<void> {
  log('warn', `${reason}: the process is restarting`);
  const stopping = region.stop().catch((error: unknown) => log('warn', 'shutdown failed', { error }));
  await Promise.race([stopping, pause(restartMillisMax)]);
  replaceProcess([]);
}

/**
 * Starts the process again if options of Node or threads are missing, because both are fixed at the start.
 *
 * Windows cannot replace a process, and a new process would lose the IPC channel of a process manager. In
 * both cases, the process runs without the options for the collector and with the threads that it has.
 */
function tuneProcess(settings: Settings): void {
  const isReplaceable = process.platform !== 'win32' && !process.connected;
  const collectorOptions = isReplaceable ? missingCollectorOptions(givenNodeOptions()) : [];
  const nodeOptions = [...collectorOptions, ...heapOptions(settings, memoryBounds())];
  if (nodeOptions.length > 0 || (isReplaceable && threadPoolSize() < threadPoolSizeMin))
    replaceProcess(nodeOptions);
}

/** Runs this program again, with the same process id, enough threads and further options of Node. */
function replaceProcess(nodeOptions: readonly string[]): void {
  const { execPath, execArgv, argv } = process;
  const env = { ...process.env, UV_THREADPOOL_SIZE: String(Math.max(threadPoolSize(), threadPoolSizeMin)) };
  process.execve?.(execPath, [execPath, ...execArgv, ...nodeOptions, ...argv.slice(1)], env);
}

/**
 * Reads the settings again on SIGHUP, and regularly: Kubernetes replaces the files of a Secret without a
 * signal.
 */
function keepSecretsCurrent(starting: Promise<RunningRegion>): void {
  const read = (): Promise<Settings> => readSettings(process.env, settingsFile());
  let previous = starting.catch(() => undefined);
  const reload = (isRequested: boolean): Promise<unknown> =>
    (previous = previous.then(async (region) => {
      await region?.secrets.reload(read, isRequested);
      return region;
    }));
  process.on('SIGHUP', () => void reload(true));
  const timer = setTimeout(() => void reload(false).then(() => timer.refresh()), reloadMillis).unref();
}

async function announceWhenReady(region: RunningRegion, settings: Settings, log: Log): Promise<void> {
  while (!(await region.health.isReady())) await pause(readyPollMillis);
  process.stdout.write(`${JSON.stringify({ ready: true, http: region.http, grpc: region.grpc })}\n`);
  log('info', 'ready', { http: region.http, grpc: region.grpc, advertise: settings.advertise });
  // Node would write it at the exit, which a killed process does not reach.
  flushCompileCache();
}

async function stopInTime(region: RunningRegion, log: Log): Promise<void> {
  setTimeout(() => {
    log('warn', 'stopping took too long; the process exits now');
    exitNow(1);
  }, stopMillisMax);
  await region.stop();
  await exitWhenWritten(0);
}

nameSourcesInStacks(import.meta.dirname);
try {
  await run();
} catch (error) {
  const { name, message, stack = message } = error instanceof Error ? error : new Error(String(error));
  await exitWith(operatorErrors.has(name) ? message : stack);
}

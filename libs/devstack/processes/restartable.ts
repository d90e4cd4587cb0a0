/** The methods that a process must have so that it can be started again. */
export interface Endable {
  isRunning(): boolean;
  /** Kills the process at once, like a power failure, and waits until it is gone. */
  kill(): Promise<void>;
  /** Resolves when the process has ended. */
  readonly ended: Promise<void>;
}

/** A process that can be killed and started again. */
export interface Restartable<P extends Endable> {
  /** The running process; `undefined` if it has ended or was never started. */
  running(): P | undefined;
  /** Waits until the process is ready. Ignored if it runs. */
  start(): Promise<void>;
  kill(): Promise<void>;
}

/** @param launch starts the process, each time with the same data and addresses */
export function restartable<P extends Endable>(launch: () => Promise<P>): Restartable<P> {
  let latest: P | undefined;
  let starting: Promise<void> | undefined;
  const running = (): P | undefined => (latest?.isRunning() === true ? latest : undefined);
  const startAgain = async (): Promise<void> => {
    await latest?.ended;
    latest = await launch();
  };
  return {
    running,
    async start() {
      if (running() !== undefined) return;
      starting ??= startAgain().finally(() => (starting = undefined));
      await starting;
    },
    async kill() {
      await starting;
      await latest?.kill();
    },
  };
}

export interface PooledConnection {
  /** Connects and logs in, within its own time limits. */
  open(): Promise<unknown>;
  /** If false, the pool closes the connection instead of lending it. */
  isOpen(): boolean;
  close(): Promise<void>;
}

/**
 * Logins at the same time. They cost a broker CPU time, and a short burst of requests does not need a
 * connection each.
 */
const openingMax = 4;
/** Time after a failed login in which the pool uses its working connections, instead of opening more. */
const loginPauseMillis = 5_000;

/**
 * A broker handles one request of a connection at a time, so a slow partition would delay all requests behind
 * it. This pool lends each connection to one caller, and opens another if all are busy. The caller takes the
 * first that becomes free, because a login takes several round trips. There are never more connections than
 * there have been concurrent callers.
 */
export class ConnectionPool<Connection extends PooledConnection> {
  private readonly idle: Connection[] = [];
  private readonly busy = new Set<Connection>();
  private readonly waiting: PromiseWithResolvers<Connection>[] = [];
  private opening = 0;
  private loginFailedMillis = -Infinity;
  private isClosed = false;

  constructor(
    private readonly create: () => Connection,
    private readonly connectionsMax = Infinity,
  ) {}

  /** @param work rejects only if the connection has failed */
  async use<T>(work: (connection: Connection) => Promise<T>): Promise<T> {
    const caller = Promise.withResolvers<Connection>();
    this.waiting.push(caller);
    this.lend();
    const connection = await caller.promise;
    try {
      const result = await work(connection);
      this.idle.push(connection);
      return result;
    } catch (error) {
      // The idle connections use the same network path. Trying them would cost one timeout each.
      void closeAll([connection, ...this.idle.splice(0)]);
      this.rejectWaiting(error);
      throw error;
    } finally {
      this.busy.delete(connection);
      this.lend();
    }
  }

  /** A login in progress is closed when it ends, because a broker logs an aborted one as a failure. */
  async close(): Promise<void> {
    this.isClosed = true;
    this.rejectWaiting(new Error('the client is closed'));
    await closeAll([...this.idle.splice(0), ...this.busy]);
  }

  private lend(): void {
    if (this.isClosed) return void this.close();
    const { waiting, idle, busy } = this;
    while (waiting.length > 0) {
      const connection = idle.pop();
      if (!connection) break;
      if (connection.isOpen()) {
        busy.add(connection);
        waiting.shift()?.resolve(connection);
      } else void closeAll([connection]);
    }
    if (busy.size > 0 && performance.now() - this.loginFailedMillis < loginPauseMillis) return;
    const wanted = Math.min(waiting.length, openingMax, this.connectionsMax - busy.size);
    for (let count = this.opening; count < wanted; count += 1) void this.open();
  }

  private async open(): Promise<void> {
    let connection: Connection | undefined;
    this.opening += 1;
    try {
      connection = this.create();
      await connection.open();
      if (!connection.isOpen()) throw new Error('the broker closed a new connection');
      this.idle.push(connection);
    } catch (error) {
      if (connection) void closeAll([connection]);
      // A broker may reject further connections while the present ones work.
      if (this.busy.size === 0) this.rejectWaiting(error);
      else this.loginFailedMillis = performance.now();
      return;
    } finally {
      this.opening -= 1;
    }
    this.lend();
  }

  private rejectWaiting(error: unknown): void {
    for (const caller of this.waiting.splice(0)) caller.reject(error);
  }
}

function closeAll(connections: readonly PooledConnection[]): Promise<unknown> {
  return Promise.allSettled(connections.map((connection) => connection.close()));
}

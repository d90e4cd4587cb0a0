import { once } from 'node:events';
import { connect, createServer, type AddressInfo, type Server, type Socket } from 'node:net';

/**
 * A TCP proxy in front of a server. It can stop to respond, as a lost host does, or refuse connections, as a
 * stopped process does.
 */
export class Door {
  private readonly sockets = new Set<Socket>();
  private isStalled = false;
  private server: Server | undefined;
  private port = 0;
  /** In both directions, with headers. */
  bytes = 0;
  /** Receives the socket of each new client. */
  onConnection: ((socket: Socket) => void) | undefined;

  constructor(private readonly target: number) {}

  get url(): string {
    return `http://127.0.0.1:${this.port}`;
  }

  async open(): Promise<void> {
    this.isStalled = false;
    if (this.server) return;
    // Nagle's algorithm would hold a small write for up to 40 ms of real time, while the fast clock runs on.
    this.server = createServer({ noDelay: true }, (inbound) => {
      this.onConnection?.(inbound);
      const outbound = connect({ port: this.target, host: '127.0.0.1', noDelay: true });
      for (const [from, to] of [
        [inbound, outbound],
        [outbound, inbound],
      ] as const) {
        this.sockets.add(from);
        from.on('data', (data) => void (this.isStalled || to.write(data)));
        from.on('data', (data) => (this.bytes += data.length));
        from.on('error', () => to.destroy());
        from.on('close', () => {
          this.sockets.delete(from);
          to.destroy();
        });
      }
    });
    this.server.listen(this.port, '127.0.0.1');
    await once(this.server, 'listening');
    this.port = (this.server.address() as AddressInfo).port;
  }

  stall(): void {
    this.isStalled = true;
  }

  /** New connections work, as at a load balancer with one process that hangs. */
  stallOpenConnections(onDropped?: (bytes: number) => void): void {
    for (const socket of this.sockets)
      socket.removeAllListeners('data').on('data', (data) => onDropped?.(data.length));
  }

  /** As a NAT that has forgotten the open connections: the client notices nothing until it sends. */
  resetOpenConnectionsOnUse(): void {
    this.stallOpenConnections();
    for (const socket of this.sockets) socket.once('data', () => socket.resetAndDestroy());
  }

  /** Until `open`. */
  refuseNewConnections(): void {
    this.server?.close();
    this.server = undefined;
  }

  breakConnections(): void {
    for (const socket of this.sockets) socket.destroy();
  }

  async close(): Promise<void> {
    this.breakConnections();
    const { server } = this;
    this.server = undefined;
    if (server === undefined) return;
    server.close();
    await once(server, 'close');
  }
}

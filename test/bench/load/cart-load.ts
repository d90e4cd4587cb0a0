import { get, type ClientRequest } from 'node:http';
import { setTimeout as sleep } from 'node:timers/promises';
import { newMutationId } from '@atoll/client';
import { openBatchClient, type BatchClient, type ChangeMessage } from './batch-client.js';
import { closedLoop } from './loops.js';

export interface CartWrites {
  /** The regions that clients write to. `grpc` is `host:port`. */
  readonly regions: readonly { readonly region: string; readonly grpc: string }[];
  readonly carts: number;
  /** Numbers of the changes, from 0. `to` is not included. */
  readonly from: number;
  readonly to: number;
}

export interface CartResult {
  readonly seconds: number;
  /** Attempts that failed, by error code. Each change is retried until it is acknowledged. */
  readonly refused: Readonly<Record<string, number>>;
  /** Changes that were also sent to a second region, with the same mutation id. */
  readonly repeated: number;
}

const sessions = 4;
const requestChanges = 250;
const linesPerCart = 3;
/** Of every so many requests, the first changes are also sent to another region, as after a failover. */
const repeatInterval = 10;
const repeatedChanges = 10;
const retryMillis = 200;
/** A change that is refused for this long ends the load. */
const refusedMillisMax = 120_000;

/**
 * Adds 1 to a line of each cart in turn. Each session moves between the regions. After six rounds each region has written each line,
 * so the carts stop growing.
 *
 * @throws Error if a change is refused for two minutes
 */
export async function writeCarts({ regions, carts, from, to }: CartWrites): Promise<CartResult> {
  const targets = regions.map(({ region, grpc }) => ({ region, client: openBatchClient(grpc) }));
  const targetAt = (index: number) => targets[index % targets.length] as (typeof targets)[number];
  const tokens: (string | undefined)[] = [];
  const refused: Record<string, number> = {};
  let repeated = 0;
  let next = from;

  const write = async (client: BatchClient, changes: readonly ChangeMessage[], token?: string) => {
    const deadline = performance.now() + refusedMillisMax;
    for (let left = changes; ; await sleep(retryMillis)) {
      const { errors, session } = await client.write(left, token);
      token = session ?? token;
      for (const error of errors) if (error !== undefined) refused[error] = (refused[error] ?? 0) + 1;
      left = left.filter((_, at) => errors[at] !== undefined);
      if (left.length === 0) return token;
      if (performance.now() > deadline) throw new Error(`changes are refused: ${JSON.stringify(refused)}`);
    }
  };
  const sendRequest = async (session: number): Promise<void> => {
    const first = next;
    next = Math.min(to, first + requestChanges);
    const turn = Math.floor(first / carts) + Math.floor((first % carts) / requestChanges);
    const { region, client } = targetAt(turn);
    const changes = Array.from({ length: next - first }, (_, at) => changeOf(first + at, carts, region));
    const isRepeated = Math.floor(first / requestChanges) % repeatInterval === 0;
    const again = isRepeated ? changes.slice(0, repeatedChanges) : [];
    repeated += again.length;
    [tokens[session]] = await Promise.all([
      write(client, changes, tokens[session]),
      isRepeated ? write(targetAt(turn + 1).client, again, tokens[session]) : undefined,
    ]);
  };

  try {
    const countMax = Math.ceil((to - from) / requestChanges);
    const { seconds } = await closedLoop({ inFlight: sessions, seconds: Infinity, countMax }, sendRequest);
    return { seconds, refused, repeated };
  } finally {
    for (const { client } of targets) client.close();
  }
}

export const cartId = (index: number): string => `cart-${index}`;

function changeOf(number: number, carts: number, region: string): ChangeMessage {
  const key = `line-${Math.floor(number / carts) % linesPerCart}`;
  const argumentsJson = JSON.stringify({ key, then: { op: 'increment', by: 1 } });
  return {
    type: 'cart',
    id: cartId(number % carts),
    operations: [{ field: 'lines', op: 'at', argumentsJson }],
    mutationId: newMutationId(region),
  };
}

export interface FeedSettings {
  /** URL of the change feed, with its filter. */
  readonly url: string;
  /** A client that does not read. The region closes its connection after a while. */
  readonly isStalled?: boolean;
}

const noticeMark = '\nevent: change\n';

/** A client of a change feed that counts the notices. */
export class FeedClient {
  notices = 0;
  private readonly request: ClientRequest;
  /** Resolves when the feed has all later changes. */
  readonly started: Promise<void>;

  constructor({ url, isStalled = false }: FeedSettings) {
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    this.started = promise;
    this.request = get(url, { agent: false }, (response) => {
      if (response.statusCode === 200) resolve();
      else reject(new Error(`the change feed returned status ${response.statusCode}`));
      if (isStalled) return;
      let rest = '';
      response.setEncoding('latin1').on('data', (chunk: string) => {
        const parts = (rest + chunk).split(noticeMark);
        this.notices += parts.length - 1;
        rest = parts.at(-1)?.slice(-noticeMark.length) ?? '';
      });
    }).on('error', reject);
  }

  close(): void {
    this.request.destroy();
  }
}

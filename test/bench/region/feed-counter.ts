import { get, type ClientRequest } from 'node:http';

export interface FeedSettings {
  /** URL of the change feed, with its filter. */
  readonly url: string;
  /** A client that does not read. The region closes its connection after a while. */
  readonly isStalled?: boolean;
}

const notificationHeader = '\nevent: change\n';

/** A client of a change feed that counts the change notifications. */
export class FeedCounter {
  notifications = 0;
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
        const parts = (rest + chunk).split(notificationHeader);
        this.notifications += parts.length - 1;
        rest = parts.at(-1)?.slice(-notificationHeader.length) ?? '';
      });
    }).on('error', reject);
  }

  close(): void {
    this.request.destroy();
  }
}

import { OperatingError } from '@atoll/core/errors.js';
import { PeerUnavailable, type Peers } from '../ports/peers.js';
import type { Hashing } from '../ports/record-auth.js';
import { decodeResponse, encodeRequest, type Response, type Request } from './messages.js';

function isOfKind<K extends Response['kind']>(
  response: Response,
  kind: K,
): response is Extract<Response, { readonly kind: K }> {
  return response.kind === kind;
}

/** Sends requests to other regions. */
export class PeerRequests {
  private readonly handlers: ((region: string, response: Response) => void)[] = [];

  constructor(private readonly parts: { readonly peers: Peers; readonly hashing: Hashing }) {}

  /** The handler sees each response before the sender of the request does. */
  onResponse(handler: (region: string, response: Response) => void): void {
    this.handlers.push(handler);
  }

  /**
   * Sends a request to one region, and returns the response of the expected kind.
   *
   * @throws PeerUnavailable if there is none in `millisMax`
   * @throws OperatingError the error that the region responded with
   */
  async one<K extends Response['kind']>(
    region: string,
    request: Request,
    expected: { readonly kind: K; readonly millisMax: number },
  ): Promise<Extract<Response, { readonly kind: K }>> {
    const { peers, hashing } = this.parts;
    const payload = await peers.request(region, encodeRequest(request, hashing), expected.millisMax);
    const response = decodeResponse(payload, hashing);
    if (!isOfKind(response, expected.kind))
      throw new PeerUnavailable(`${region} responded with '${response.kind}', expected '${expected.kind}'`);
    for (const handler of this.handlers) handler(region, response);
    return response;
  }

  /**
   * Sends a request to all other regions at once. Resolves when `onResponse` returns true, or when every region has
   * responded or failed.
   */
  all<K extends Response['kind']>(
    request: Request,
    expected: { readonly kind: K; readonly millisMax: number },
    onResponse: (region: string, response: Extract<Response, { readonly kind: K }>) => boolean,
  ): Promise<void> {
    const { regions } = this.parts.peers;
    return new Promise((resolve, reject) => {
      let pending = regions.length;
      if (pending === 0) resolve();
      const send = async (region: string): Promise<void> => {
        try {
          if (onResponse(region, await this.one(region, request, expected))) resolve();
        } catch (error) {
          if (!(error instanceof PeerUnavailable) && !(error instanceof OperatingError)) throw error;
        }
        pending -= 1;
        if (pending === 0) resolve();
      };
      for (const region of regions) send(region).catch(reject);
    });
  }
}

import type { ApiCall } from '../api-call.js';
import { RequestRejected } from '../errors.js';

/**
 * The client has no schema, and an operator can move a type. So it learns from the responses to writes which
 * types are strong. Their writes wait for other regions, and must not hold up local ones.
 */
export class StrongTypes {
  private readonly names = new Set<string>();

  /** @param send returns the body of the response */
  async write(call: ApiCall, send: (call: ApiCall) => Promise<unknown>): Promise<unknown> {
    const { names } = this;
    const type = call.entity?.type ?? '';
    try {
      const body = await send(names.has(type) ? { ...call, waitsForRegions: true } : call);
      if ('epoch' in Object(body)) names.add(type);
      else names.delete(type);
      return body;
    } catch (error) {
      if (error instanceof RequestRejected && ['no_majority', 'not_leader'].includes(error.code))
        names.add(type);
      throw error;
    }
  }
}

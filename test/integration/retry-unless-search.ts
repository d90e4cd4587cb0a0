import { retryCall } from '@atoll/client/internal';
import { isSearch } from '../search.js';

const retryMillisMax = 60_000;

/**
 * Sends a request, and retries it after a retryable error. A busy machine can delay a lease or a heartbeat.
 * In a search, the first attempt must succeed.
 *
 * @param send must use the same mutation id each time
 */
export function retryUnlessSearch<T>(send: () => Promise<T>): Promise<T> {
  return isSearch ? send() : retryCall(send, { timeoutMillis: retryMillisMax });
}

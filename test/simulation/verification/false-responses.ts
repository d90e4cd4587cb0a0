import { OperatingError } from '@atoll/core/errors.js';
import { decodeResponse, encodeResponse, type Response } from '@atoll/engine/protocol/messages.js';
import { testHashing } from '../harness/memory-auth.js';
import { raiseCounter, raiseIncrement } from './damage.js';

/**
 * The response of a region that sends false digests, events and base snapshots.
 *
 * @param field the counter that it changes in base snapshots
 * @param liesAboutReplays if not, only its events and base snapshots can give it away
 */
export function falseResponse(
  payload: Uint8Array,
  { field, liesAboutReplays }: { readonly field: string; readonly liesAboutReplays: boolean },
): Uint8Array {
  const change = (response: Response): Response | undefined => {
    if (response.kind === 'stored' && response.text !== undefined)
      return { ...response, text: raiseIncrement(raiseCounter(response.text, field)) };
    if (response.kind === 'digests')
      return { ...response, digests: response.digests.map(([name]) => [name, 'false'] as const) };
    if (response.kind === 'examined' && liesAboutReplays)
      return { ...response, entities: response.entities.map(() => ({ replay: 'false' })) };
    return undefined;
  };
  try {
    const changed = change(decodeResponse(payload, testHashing));
    return changed ? encodeResponse(changed, testHashing) : payload;
  } catch (error) {
    if (error instanceof OperatingError) return payload;
    throw error;
  }
}

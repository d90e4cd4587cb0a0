import { OperatingError } from '@atoll/core/errors.js';
import { plainStatus, type ServiceRules } from './call-guard.js';

/** Calls without a token that one connection may have in progress. */
export const publicCallsMax = 4;
/** The largest request without a token. Health checks and reflection send only names. */
const publicMessageBytesMax = 4 * 1024;

/**
 * Rules of methods that need no token. Each connection has limits of its own, so strangers take no place from
 * others.
 */
export function publicRules(): ServiceRules {
  const callsOf = new WeakMap<object, number>();
  return {
    accept: ({ connection }) => {
      const calls = callsOf.get(connection) ?? 0;
      if (calls >= publicCallsMax) {
        const detail = `A connection must not exceed ${publicCallsMax} concurrent calls without a token.`;
        throw new OperatingError('overloaded', detail);
      }
      callsOf.set(connection, calls + 1);
      const end = (): void => void callsOf.set(connection, (callsOf.get(connection) ?? 1) - 1);
      const ticket = { addBytes: () => undefined, end };
      return { ticket, messageBytesMax: publicMessageBytesMax, isAnonymous: true };
    },
    statusOf: plainStatus,
  };
}

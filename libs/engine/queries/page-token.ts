import { canonicalText } from '@atoll/core/encoding/canonical-json.js';
import { isWellFormed } from '@atoll/core/encoding/text-limits.js';
import type { Hashing } from '../ports/record-auth.js';
import { sortKeyBytesMax, type IndexPosition } from '../ports/stores/index-store.js';
import { invalid, type Selection } from './check-query.js';

/**
 * Characters of the query's hash (96 bits). The hash detects a token of another query. It need not be secure,
 * because a caller may read every position.
 */
const hashLength = 16;

const hexOfByte = Array.from({ length: 256 }, (_, byte) => byte.toString(16).padStart(2, '0'));

/**
 * Returns a function that formats a position in the index as a page token:
 * `<hash of the query>.<sort key>.<id>`, the last two in hex. A token contains nothing specific to a region,
 * so any region can continue from it. The tokens of a query compare as strings in the order of their
 * positions, so a client can merge pages.
 */
export function pageTokenFormat(selection: Selection, hashing: Hashing): (position: IndexPosition) => string {
  const hexOf = (bytes: Uint8Array): string => bytes.reduce((hex, byte) => hex + hexOfByte[byte], '');
  let hash: string | undefined;
  return ({ sortKey, id }) =>
    `${(hash ??= hashOf(selection, hashing))}.${hexOf(sortKey)}.${hexOf(hashing.utf8(id))}`;
}

/**
 * Decodes a page token, and checks that it belongs to this query.
 *
 * @throws OperatingError invalid_request
 */
export function parsePageToken(selection: Selection, token: string, hashing: Hashing): IndexPosition {
  const [, hash, ...digits] = /^([\w-]+)\.((?:[\da-f]{2})*)\.((?:[\da-f]{2})+)$/.exec(token) ?? [];
  const [sortKey, idBytes] = digits.map((hex) => hashing.fromHex(hex));
  const id = idBytes && hashing.fromUtf8(idBytes);
  if (!sortKey || sortKey.length > sortKeyBytesMax || id === undefined || !isWellFormed(id))
    throw invalid('invalid_request', '/after', '`after` must be the `next` of a page of this query.');
  if (hash !== hashOf(selection, hashing))
    throw invalid(
      'invalid_request',
      '/after',
      '`after` belongs to a query with a different index, `where` or `order`. Begin with the first page.',
    );
  return { sortKey, id };
}

/**
 * Identifies a query. The values of `in` are left out: they often come from a list that changes between two
 * pages, and they do not affect the order.
 */
function hashOf({ index, where, in: anyOf, order }: Selection, hashing: Hashing): string {
  return hashing
    .sha256OfText(canonicalText([index, where, anyOf?.place ?? null, order]))
    .slice(0, hashLength);
}

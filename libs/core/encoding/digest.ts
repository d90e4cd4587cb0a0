/** Length of a digest in base64url characters, which is 132 bits. */
const digestCharacters = 22;

/**
 * The short hash that clients and regions compare.
 *
 * @param sha256 as base64url; each platform computes it in its own way
 */
export function digestOfHash(sha256: string): string {
  return sha256.slice(0, digestCharacters);
}

/**
 * Whether the text is a write number: the digest of a keyed request, a colon, and the place of one write
 * among the writes of that request (PROTOCOL §5). A number has only one spelling.
 */
export function isWriteNumber(text: unknown): text is string {
  return typeof text === 'string' && /^[\w-]{22}:(?:0|[1-9]\d{0,14})$/.test(text);
}

declare const TextDecoder: new (label: string) => { decode(bytes: Uint8Array): string };

/** Whether the bytes begin with the byte order mark of UTF-16, as `>` of Windows PowerShell writes it. */
export function isUtf16(bytes: Uint8Array): boolean {
  return bytes[0] === 0xff && bytes[1] === 0xfe;
}

/** The text of a file that a user has written, in UTF-8 or UTF-16, without its byte order mark. */
export function decodeTextFile(bytes: Uint8Array): string {
  return new TextDecoder(isUtf16(bytes) ? 'utf-16le' : 'utf-8').decode(bytes);
}

import type { ProtocolRange } from './peers.js';

/**
 * The version of everything that this build stores and sends, and the oldest one that it works with. "Frozen
 * formats" in CONTRIBUTING.md says when to raise them. `docs/operating/compatibility.md` has both numbers.
 */
export const ownProtocol: ProtocolRange = { version: 3, oldest: 2 };

/**
 * The corrections that wait for the switch to `ownProtocol.version`, because an earlier version would misread
 * their events. The status lists them, each as a clause.
 */
export const awaitedCorrections: readonly string[] = [
  'concurrent saves of one line in a text count once, or have a conflict',
  'a delete that met an edit is purged, and a duration, a deadline or `purge` frees its entities',
];

export function areCompatible(one: ProtocolRange, other: ProtocolRange): boolean {
  return one.version >= other.oldest && other.version >= one.oldest;
}

/**
 * Describes a range of versions for an error message.
 *
 * @param subject a region or a process
 */
export function describeProtocol(subject: string, { version, oldest }: ProtocolRange): string {
  return `${subject} has protocol version ${version} and needs at least ${oldest}`;
}

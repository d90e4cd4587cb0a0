import { v7 } from 'uuid';

/**
 * A new mutation id, `<region>.<uuid version 7>`. Create one per command and send it with every attempt, in any region: the
 * command is then executed at most once.
 */
export function newMutationId(region: string): string {
  return `${region}.${v7()}`;
}

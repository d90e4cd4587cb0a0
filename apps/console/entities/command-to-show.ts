import type { EntityRef } from '@atoll/api/types.js';

/**
 * The command that shows an entity in every region, for a shell.
 *
 * Clients choose ids. One that contains a quote or begins with `--` must not do anything else on the machine of the person who
 * pastes the command.
 */
export function commandToShow({ type, id }: EntityRef): string {
  return `npx --no -- atoll get --everywhere -- ${type} '${id.replaceAll("'", String.raw`'\''`)}'`;
}

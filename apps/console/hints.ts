import { signal } from '@preact/signals';
import type { ConsoleInfo } from '@atoll/cli/console/console-api.js';
import { quoted, spellCommands } from '@atoll/cli/terminal/spelling.js';

/** The terminal in which the user has started the console. */
export const terminal = signal<ConsoleInfo['terminal']>({ cliName: 'atoll', platform: 'linux' });

const commands =
  'dev stop|status|verify|console|get|change|delete|history|import|export|clear|undo|erase|erase-all|publish|query|handover|trace|watch|wait';
const commandGroups = 'conflicts|region|escrow|type|upgrade|link';
/** A quoted value, or the name of a command that addresses regions. */
const addressing = new RegExp(
  String.raw`${quoted}|(?<![\w@/\\.-])atoll (?:${commands}|(?:${commandGroups}) [a-z]+)(?![\w/\\-]|\.\w)`,
  'g',
);

/** Makes the commands in a text ready to paste: they start the CLI as the user does, for the same regions. */
export function hint(text: string): string {
  const { cliName, commandOptions } = terminal.value;
  if (!commandOptions) return spellCommands(text, { cliName });
  const addressed = text.replace(addressing, (found) =>
    found.startsWith('atoll') ? `${found} ${commandOptions}` : found,
  );
  return spellCommands(addressed, { cliName, inputs: [commandOptions] });
}

import { signal } from '@preact/signals';
import type { ConsoleInfo } from '@atoll/cli/console/console-api.js';
import { spellCommands } from '@atoll/cli/terminal/spelling.js';

/** The terminal in which the user has started the console. */
export const terminal = signal<ConsoleInfo['terminal']>({ cliName: 'atoll', platform: 'linux' });

/** Spells the commands in a text as the user starts the CLI. */
export const hint = (text: string): string => spellCommands(text, terminal.value);

/**
 * Makes printed commands ready to paste. All texts, also those of a region, write a command as
 * `atoll status`. The CLI and its console replace the first word when they show the text. The console imports
 * this file, so it must run in a browser.
 */

/** The words after which `atoll` is a command, and not the name of a database or a role. */
export const commandNames =
  `dev doctor init schema build status verify console get change delete history import export clear undo
  erase erase-all publish asyncapi query conflicts handover region escrow type upgrade link trace watch wait
  drill`.split(/\s+/);

const command = String.raw`(?<![\w@/\\.-])atoll(?= (?:${commandNames.join('|')})(?![\w/\\-]|\.\w))`;

/** Quotes enclose a user's value, and never a command. An ellipsis ends the excerpt of a long value. */
export const quoted = String.raw`(?<!\w)(?:"(?:[^\\\n]|\\.){0,2000}?"(?!\w)|"[^\n]{0,80}…|'[^\n]{0,2000}?'(?!\w))`;

export interface Spelling {
  /** How the user starts the CLI, such as `pnpm exec atoll`. */
  readonly cliName: string;
  /** The user's paths and values. They stay as they are, also a folder `my atoll dev`. */
  readonly inputs?: readonly string[];
}

/** Replaces `atoll` in each command of a text. */
export function spellCommands(text: string, { cliName, inputs = [] }: Spelling): string {
  const kept = [`${cliName} `, ...inputs]
    .filter((input) => input.includes('atoll '))
    .map((input) => input.replace(/[.*+?^${}()|[\]\\]/g, '\\$&'));
  const pattern = new RegExp([...kept, quoted, command].join('|'), 'g');
  return text.replace(pattern, (found) => (found === 'atoll' ? cliName : found));
}

/**
 * Makes a text one argument for the shells of a platform. cmd and PowerShell have only double quotes in
 * common, in which they still expand variables.
 */
export function quoteArgument(text: string, platform: string = process.platform): string {
  if (/^[\w./-][\w./:=@+~-]*$/.test(text)) return text;
  if (platform !== 'win32') return `'${text.replaceAll("'", String.raw`'\''`)}'`;
  // A backslash before a quote would escape it.
  return `"${text.replace(/\\+(?="|$)/g, '$&$&').replaceAll('"', '""')}"`;
}

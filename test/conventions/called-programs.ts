/**
 * Finds the programs that code calls by name. It reads text, so it misses a name that is computed, and shell
 * code that reaches a shell through a variable.
 */

/** Words that can stand before the name of a program. */
const prefix = /^(?:(?:if|then|elif|else|while|until|do|exec|env|nice|sudo|!|\{|\w+\+?=\S*)(?:\s+|$))+/;

/** A comment, an escaped character, a here-document, or a quoted string. */
const notCode = /(?<=^|\s)#.*|\\[^]|<<-?\s*'?(\w+)'?[^]*?\n\s*\1\b|'[^']*'|"(?:\\[^]|[^"\\])*"/g;

/** The first word of each command of a shell script, except the functions that the script defines. */
export function programsOfShell(script: string): string[] {
  const substitutions: string[] = [];
  const code = script
    .replaceAll(notCode, (text) => {
      if (text.startsWith('"')) substitutions.push(...(text.match(/(?<=\$\()[\w-]+/g) ?? []));
      return text.startsWith('#') ? '' : '_';
    })
    // Arrays, arithmetic, conditions, variables and redirections.
    .replaceAll(/(?<==)\([^)]*\)|\(\(.*?\)\)|\[\[.*?\]\]|\$\{[^}]*\}|>&/g, '_');
  const functions = new Set(code.match(/[\w-]+(?=\(\) \{)/g));
  return [...code.split(/[\n|;&(]/), ...substitutions]
    .flatMap((command) => /^[a-z][\w.-]*(?=[\s)]|$)/.exec(command.trim().replace(prefix, '')) ?? [])
    .filter((name) => !functions.has(name));
}

const string = String.raw`(?:'((?:\\.|[^'\\\n])*)'|\x60([^\x60]*)\x60)`;
/** The first argument of `spawn` or `execFile`, or of a function of ours with the same parameters. */
const programCall =
  /(?:\b(?:spawn|execFile)(?:Sync)?\)?\(\s*|\b(?:run|runChild|outputOf)\(\s*(?='[^']*',\s*\[))'([a-z][\w.-]*)'/g;
/** `shell('…')`, `startServer(name, '…')`, or the argument after `-c` of a shell. */
const shellCall = new RegExp(
  String.raw`(?:\b(?:shell|execSync)\(|\bstartServer\([^,]*,|'(?:ba)?sh',[^\n]*?'-e?c',)\s*${string}`,
  'g',
);

export function programsOfSource(source: string): string[] {
  const scripts = [...source.matchAll(shellCall)].map(([, quoted, template]) => quoted ?? template ?? '');
  return [
    ...[...source.matchAll(programCall)].map(([, name = '']) => name),
    ...scripts.flatMap((script) => programsOfShell(script.replaceAll('\\n', '\n'))),
  ];
}

import { isRoot } from './cache-directory.js';
import { findCondaTool, installFromCondaForge } from './conda-forge.js';
import { findPrograms, settingOf } from './find-programs.js';
import { programs } from './programs.js';

/** @import { FoundProgram, MissingProgram } from './find-programs.js' */
/** @import { ProgramName } from './programs.js' */

/**
 * Finds programs, and installs those that are missing or too old from conda-forge, if one of its tools is
 * there.
 *
 * @template {ProgramName} T
 * @param {readonly T[]} names
 * @param {(text: string) => void} say
 * @returns {Promise<{ found: Record<T, FoundProgram>, missing: readonly MissingProgram[] }>}
 */
export async function findOrInstall(names, say) {
  const first = await findPrograms(names);
  const packages = first.missing.flatMap(({ name }) =>
    process.env[settingOf(name)] ? [] : (programs[name].packages.condaForge ?? []),
  );
  const tool = findCondaTool();
  if (tool === undefined || packages.length === 0) return first;
  try {
    await installFromCondaForge(tool, packages, say);
  } catch (error) {
    say(/** @type {Error} */ (error).message);
    return first;
  }
  return findPrograms(names);
}

/**
 * The same, for programs without which nothing works.
 *
 * @template {ProgramName} T
 * @param {readonly T[]} names
 * @param {(text: string) => void} [say]
 * @throws an error that names all missing programs, and the commands that install them
 */
export async function providePrograms(names, say = sayOnStandardError) {
  const { found, missing } = await findOrInstall(names, say);
  if (missing.length > 0) throw new Error(describeMissing(missing));
  return found;
}

/** @param {string} text */
export function sayOnStandardError(text) {
  process.stderr.write(`${text}\n`);
}

/** Of the first column. */
const columnWidth = 26;

/**
 * One line for each program, then one command for each operating system.
 *
 * @param {readonly MissingProgram[]} missing
 */
export function describeMissing(missing) {
  const rows = missing.map(({ name, reason }) => {
    const { title, oldest, tooNew, usedFor } = programs[name];
    const what = oldest === undefined || tooNew !== undefined ? title : `${title} ${oldest} or newer`;
    return `  ${what.padEnd(columnWidth)}${usedFor} (${reason})`;
  });
  const settings = missing.map(({ name }) => settingOf(name)).filter((setting) => process.env[setting]);
  return [
    'Missing programs:',
    ...rows,
    'To install them, run one of these commands:',
    ...commands(missing),
    ...(settings.length === 0
      ? []
      : [`Correct or remove ${settings.join(', ')}: a setting hides all other installations.`]),
  ].join('\n');
}

/** @param {readonly MissingProgram[]} missing */
function commands(missing) {
  const packages = missing.map(({ name }) => programs[name].packages);
  /** @type {(title: string, command: string, names: readonly (string | undefined)[]) => readonly string[]} */
  const line = (title, command, names) => {
    const known = new Set(names.filter((name) => name !== undefined));
    return known.size === 0 ? [] : [`  ${title.padEnd(columnWidth)}${command} ${[...known].join(' ')}`];
  };
  const sudo = isRoot ? '' : 'sudo ';
  const areInCondaForge = packages.some(({ condaForge }) => condaForge !== undefined);
  return [
    ...line(
      'Debian, Ubuntu',
      // A fresh container has no list of packages.
      `${sudo}apt-get update && ${sudo}apt-get install`,
      packages.map(({ debian }) => debian),
    ),
    ...line(
      'macOS',
      'brew install',
      packages.map(({ homebrew }) => homebrew),
    ),
    ...(areInCondaForge && findCondaTool() === undefined
      ? [`  ${'any system, no root'.padEnd(columnWidth)}${installMicromamba}`]
      : []),
  ];
}

/** The command that its documentation recommends. */
const installMicromamba =
  '"${SHELL}" <(curl -L micro.mamba.pm/install.sh)   then Atoll installs what conda-forge has';

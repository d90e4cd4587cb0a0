/** The commands in this folder run in a clone, and in a project that has installed Atoll from a Git URL. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { root } from '../scripts/node.mjs';

/** An installation has only the `files` of package.json, so it cannot build. */
export const isClone = existsSync(join(root, 'scripts', 'build.mjs'));

/**
 * Without scripts, none of our code runs during the install. So only a command can report that
 * `scripts/prepare.mjs` did not run.
 */
export const installError =
  isClone || existsSync(join(root, 'dist', 'installed'))
    ? undefined
    : `Atoll is not built in ${root}, because its script "prepare" did not run. ` +
      'Remove node_modules, and install again with --ignore-scripts=false';

/**
 * `node scripts/launch.mjs [NAME=VALUE...] PROGRAM ARGUMENTS...` runs a program of this repository with a Node that is new enough.
 *
 * npm runs its scripts with cmd.exe on Windows, which does not know `NAME=VALUE`. Under npm, the program ends with its parent.
 */
import { endWithParent, runInThisProcess, useRecentNode } from './node.mjs';

if (process.env.npm_lifecycle_event !== undefined) endWithParent();
await useRecentNode();

const args = process.argv.slice(2);
while (/^\w+=/.test(args[0])) {
  const [name, ...value] = args.shift().split('=');
  process.env[name] = value.join('=');
}
await runInThisProcess(args[0], args.slice(1));

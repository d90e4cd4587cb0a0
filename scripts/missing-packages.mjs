/**
 * Prints the Debian packages of the programs that are missing on this machine. The arguments are those of
 * `.ci/run`.
 */
import { findPrograms } from '../libs/devstack/programs/find-programs.js';
import { programs } from '../libs/devstack/programs/programs.js';

// Wine is large, and only one part of `test:long` needs it.
const needsWine = /\bwindows\b|test:long( -\S+)*$/.test(process.argv.slice(2).join(' '));
const names = /** @type {(keyof typeof programs)[]} */ (Object.keys(programs));
const { missing } = await findPrograms(names.filter((name) => name !== 'wine' || needsWine));
const packages = missing.flatMap(({ name }) => programs[name].packages.debian ?? []);
process.stdout.write(`${[...new Set(packages)].join(' ')}\n`);

import { createHash } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { userInfo } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { findCacheDirectory } from './cache-directory.js';
import { describeMissing, findOrInstall } from './provide-programs.js';

/** @import { FoundProgram } from './find-programs.js' */
/** @typedef {Partial<Record<'postgres' | 'java' | 'maven', FoundProgram>>} StackPrograms */

/** The Maven project that downloads Kafka. The build copies it beside the compiled files. */
export const kafkaProject = fileURLToPath(new URL('../servers/kafka/pom.xml', import.meta.url));

/**
 * Changes with the version of Kafka.
 *
 * @param {string} project
 */
export function kafkaKeyOf(project) {
  return createHash('sha256').update(readFileSync(project)).digest('hex').slice(0, 12);
}

/**
 * The directory of the cache with Kafka's jar files. It is a function, because the CommonJS bundle of the
 * test kit loads this module, and does not have the project.
 */
export const kafkaJarsName = () => `kafka-${kafkaKeyOf(kafkaProject)}-jars`;

export const serversNeedWsl =
  'On Windows, Postgres and Kafka need WSL: run the command there. Regions in memory work without it.';

/**
 * Finds or installs the programs of a development stack. Both `npm start` and `npm test` ask this function
 * whether the servers can run on this machine.
 *
 * @param {{ postgres: boolean, kafka: boolean }} servers those that the stack starts
 * @param {(text: string) => void} say reports the progress of an installation
 * @returns {Promise<{ found: StackPrograms, problem?: string }>} a `problem` says why the servers cannot run,
 *   and what to do
 */
export async function findStackPrograms(servers, say) {
  if (process.platform === 'win32') return { found: {}, problem: serversNeedWsl };
  if (servers.postgres && !hasUserName()) {
    const remedy = `add the user ${process.getuid?.()} to /etc/passwd, or run as another user`;
    return { found: {}, problem: `Postgres needs a user with a name: ${remedy}.` };
  }
  const { found, missing } = await findOrInstall(programsOf(servers), say);
  return missing.length === 0 ? { found } : { found, problem: describeMissing(missing) };
}

/** `initdb` fails for a user without a name, as under `docker run -u 1234`. */
function hasUserName() {
  try {
    userInfo();
    return true;
  } catch {
    return false;
  }
}

/** @param {{ postgres: boolean, kafka: boolean }} servers */
function programsOf({ postgres, kafka }) {
  const { found, wanted } = findCacheDirectory();
  // Maven is slow to start, and needed only once.
  const isKafkaDownloaded = existsSync(join(found ?? wanted, kafkaJarsName()));
  return [
    ...(postgres ? /** @type {const} */ (['postgres']) : []),
    ...(kafka ? /** @type {const} */ (['java']) : []),
    ...(kafka && !isKafkaDownloaded ? /** @type {const} */ (['maven']) : []),
  ];
}

import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { parseJson } from '@atoll/core/encoding/parse-json.js';
import { publicTopicOf } from '@atoll/core/lifecycle/deployment-name.js';
import { programOf } from './programs.js';

const readMillisMax = 60_000;

/** The records of a type's public topic in Kafka. */
export async function readPublicTopic(
  brokers: readonly string[],
  type: string,
  deployment?: string,
): Promise<readonly unknown[]> {
  const { file, args, env } = programOf('@atoll/devstack', 'dist/servers/read-topic-process.js', [
    brokers.join(),
    publicTopicOf(type, deployment),
  ]);
  const { stdout } = await promisify(execFile)(file, args, {
    env,
    maxBuffer: Infinity,
    timeout: readMillisMax,
  });
  return parseJson(stdout) as unknown[];
}
